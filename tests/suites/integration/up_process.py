"""Runs `raftudp up` as a process, and finds its replicas."""

import contextlib
import os
import shlex
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.child_programs import run_program
from tests.suites.integration.replicas import free_ports

DEADLINE_S = 50.0
"""The time limit for everything that must happen on a busy machine."""


def free_base_port(count: int = 3) -> int:
    """A free UDP port of 127.0.0.1. The following ones are free too."""
    while True:
        ports = free_ports(count)
        if ports == list(range(ports[0], ports[0] + count)):
            return ports[0]


def environment(directory: Path) -> dict[str, str]:
    """This environment without settings of raftudp, and with files under `directory`."""
    kept = {name: value for name, value in os.environ.items() if not name.startswith("RAFTUDP_")}
    kept.pop("COLUMNS", None)
    ours = {"TMPDIR": str(directory), "XDG_STATE_HOME": str(directory), "TERM": "xterm"}
    return {**kept, **ours, "PYTHONFAULTHANDLER": "1"}


def command(*options: str) -> list[str]:
    """The command `raftudp up` with free ports."""
    return [
        *(sys.executable, "-m", "raftudp", "up"),
        *("--base-port", str(free_base_port())),
        *options,
    ]


def run_up(directory: Path, *options: str, commands: str = "") -> subprocess.CompletedProcess[str]:
    """Run the command to its end, with commands from a pipe. If it hangs, fail and show where."""
    with started_up(directory, *options) as process:
        try:
            out, err = process.communicate(commands, timeout=DEADLINE_S)
        except subprocess.TimeoutExpired:
            process.send_signal(signal.SIGABRT)  # faulthandler prints the stack of each thread
            out, err = process.communicate(timeout=DEADLINE_S)
            pytest.fail(f"raftudp up hangs. Its output:\n{out}\n{err}")
    return subprocess.CompletedProcess(process.args, process.returncode, out, err)


@contextlib.contextmanager
def started_up(directory: Path, *options: str) -> Iterator[subprocess.Popen[str]]:
    """Start the command with pipes and in a session of its own. Kill it at the end."""
    with subprocess.Popen(
        command(*options),
        env=environment(directory),
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        start_new_session=True,
    ) as process:
        try:
            yield process
        finally:
            process.kill()


def replicas_of(parent: int) -> list[int]:
    """The child processes of `parent`."""
    found = []
    for stat in Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(OSError):
            fields = stat.read_text().rpartition(")")[2].split()
            if int(fields[1]) == parent:
                found.append(int(stat.parent.name))
    return sorted(found)


def wait_until_gone(processes: list[int]) -> list[int]:
    """Wait until these processes have ended. Returns those that still run after the time limit."""
    deadline = time.monotonic() + DEADLINE_S
    while remaining := [process for process in processes if _is_alive(process)]:
        if time.monotonic() > deadline:
            break
        time.sleep(0.02)
    return remaining


def _is_alive(process: int) -> bool:
    try:
        stat = Path(f"/proc/{process}/stat").read_text()
    except OSError:
        return False
    return stat.rpartition(")")[2].split()[0] not in {"Z", "X"}


def files_left(directory: Path) -> list[str]:
    """The files that `raftudp up` left in its temporary directory."""
    return sorted(path.name for path in directory.glob("raftudp-*"))


def run_command(directory: Path, text: str, *more: str) -> subprocess.CompletedProcess[str]:
    """Run a command as the shell printed it, with more options and without a terminal."""
    return run_program(
        [sys.executable, "-m", *shlex.split(text), *more],
        env=environment(directory),
        stdin=subprocess.DEVNULL,
        timeout=DEADLINE_S,
    )
