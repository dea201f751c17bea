"""What people wait for: a single command, an import, and a new cluster."""

from __future__ import annotations

import os
import pty
import select
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from raftudp import LocalCluster
from tests.suites.integration.replicas import clean_environment
from tests.suites.integration.up_process import free_base_port
from tests.suites.performance.figures import Spread, ratio, table
from tests.suites.performance.measuring import AbsentError, children_s, parser_for
from tests.suites.performance.sides import TIMEOUT_S, output_of

PROGRAMS = Path(sys.executable).parent
PYTHON = "`python -c pass`"
KEY = "benchmark-000000"
CACHED = {"PYTHONDONTWRITEBYTECODE": ""}
FIRST_WRITE = """
from raftudp import LocalCluster
with LocalCluster() as cluster:
    cluster.client().put("a", "1")
    print("written")
"""


def _commands(rounds: int) -> str:
    commands = {
        PYTHON: [sys.executable, "-c", "pass"],
        "`from raftudp import Client`": [sys.executable, "-c", "from raftudp import Client"],
        "`raftudp get KEY`": [str(PROGRAMS / "raftudp"), "get", KEY],
        "`raftudp-shell get KEY`": [str(PROGRAMS / "raftudp-shell"), "get", KEY],
    }
    with LocalCluster() as cluster:
        cluster.client().put(KEY, "v" * 64)
        settings = {
            "RAFTUDP_SERVERS": ",".join(cluster.addresses.values()),
            "RAFTUDP_KEY_FILE": str(cluster.key_file),
            **CACHED,
        }
        runs = {name: partial(_processor_s, words, settings) for name, words in commands.items()}
        times_s = _in_turn(rounds, runs)
    rows = [
        [name, Spread.of(values).text(3), ratio(values, times_s[PYTHON]).text(1)]
        for name, values in times_s.items()
    ]
    method = f"Whole processes with cached byte code, in turn. Rounds: {rounds}."
    return f"{method}\n\n{table(['command', 'processor time, s', 'ratio to Python'], rows)}"


def _clusters(rounds: int) -> str:
    def up() -> float:
        ports = [f"--base-port={free_base_port(3)}", "--gateway-port=0"]
        return _until_s([str(PROGRAMS / "raftudp"), "up", *ports], b"raftudp> ")

    write = partial(_until_s, [sys.executable, "-c", FIRST_WRITE], b"written")
    runs = {"`raftudp up` until the prompt": up, "`LocalCluster` until the first write": write}
    rows = [[name, Spread.of(values).text(2)] for name, values in _in_turn(rounds, runs).items()]
    return table(["from the start of Python", "elapsed time, s"], rows)


def _in_turn(rounds: int, runs: Mapping[str, Callable[[], float]]) -> dict[str, list[float]]:
    """The results of each run. One more round before them fills the caches."""
    _, *results = [{name: run() for name, run in runs.items()} for _ in range(rounds + 1)]
    return {name: [result[name] for result in results] for name in runs}


def _processor_s(words: Sequence[str], settings: Mapping[str, str]) -> float:
    before_s = children_s()
    output_of(words, **settings)
    return children_s() - before_s


def _until_s(words: Sequence[str], text: bytes) -> float:
    """The time until a program prints this text at a terminal. Then it gets `exit`."""
    with tempfile.TemporaryDirectory() as state, ExitStack() as stack:
        ours, theirs = pty.openpty()
        stack.callback(os.close, ours)
        stack.callback(os.close, theirs)
        settings = {**clean_environment(), **CACHED, "TERM": "xterm", "XDG_STATE_HOME": state}
        began = time.monotonic()
        process = subprocess.Popen(words, stdin=theirs, stdout=theirs, stderr=theirs, env=settings)
        stack.enter_context(process)
        stack.callback(process.terminate)
        printed = b""
        while text not in printed:
            if not select.select([ours], [], [], TIMEOUT_S)[0]:
                raise AbsentError(f"{words[0]} did not print {text!r}, but {printed[-300:]!r}")
            printed += os.read(ours, 4096)
        elapsed_s = time.monotonic() - began
        os.write(ours, b"exit\n")
        process.wait(TIMEOUT_S)
    return elapsed_s


if __name__ == "__main__":
    parser = parser_for(__doc__)
    parser.add_argument("--rounds", type=int, default=15)
    if (count := parser.parse_args().rounds) < 1:
        parser.error("--rounds must be at least 1")
    print(_commands(count), _clusters(count), sep="\n\n")
