"""Programs with closed, full or limited standard streams must end with the right status, at most
one line of error, and no traceback.
"""

import os
import signal
import subprocess
import sys
from itertools import pairwise
from pathlib import Path

import pytest

from tests.child_programs import run_program
from tests.suites.integration.up_process import DEADLINE_S, environment, files_left, free_base_port

FULL = "standard output can't be written (No space left on device)"
CLOSED = "standard output can't be written (Bad file descriptor)"

UP = "raftudp up --base-port {port} --replicas 1 -c 'submit write k v' -c 'submit read k'"
NOBODY = (
    "raftudp_shell --servers 127.0.0.1:{port} --timeout 0.1 --keep-going"
    " -c 'submit read k' -c servers"
)
SIMULATE = "raftudp simulate --seeds 1 --seconds 1 --jobs 1"
LARGE = """
import os, sys
import click
from raftudp.common.program import run

@click.command()
def large():
    print("x" * 1_000_000, file=getattr(sys, os.environ["STREAM"]))

run(large, "large")
"""
INTERRUPTED = """
import os, sys, threading, time
import click
from raftudp.common.program import run

def compute():
    while True:
        pass

def wait():
    while True:
        time.sleep(0.01)  # a long sleep would miss a signal that comes just before it

@click.command()
def count():
    threading.Thread(target=compute, daemon=True).start()
    for number in range(30):
        try:
            print(number, file=getattr(sys, os.environ["STREAM"]), flush=True)
            wait()
        except KeyboardInterrupt:
            pass

run(count, "count")
"""
"""Prints a number and waits for Ctrl-C, 30 times. Because of the other thread, Python processes the
interrupt just after the write.
"""


def run(directory: Path, line: str, **settings: str) -> subprocess.CompletedProcess[str]:
    """Run one of our modules in a POSIX shell, which redirects the streams."""
    line = line.format(port=free_base_port(1))
    return run_program(
        ["/bin/sh", "-c", f'"{sys.executable}" -m {line}'],
        env={**environment(directory), **settings},
        timeout=DEADLINE_S,
    )


@pytest.mark.parametrize(
    "line", ["raftudp keygen", "raftudp --help", "raftudp_shell --help", SIMULATE, UP]
)
@pytest.mark.parametrize(("end", "text"), [(">/dev/full", FULL), (">&-", CLOSED)])
def test_output_that_cannot_be_written_is_told(
    tmp_path: Path, line: str, end: str, text: str
) -> None:
    """The error is one line, and the exit status is 1. No process or file is left behind."""
    done = run(tmp_path, f"{line} {end}")
    assert done.returncode == 1
    assert done.stderr.splitlines()[-1].endswith(text)
    assert "Traceback" not in done.stderr
    assert files_left(tmp_path) == []


@pytest.mark.parametrize(("stream", "end", "status"), [("stdout", ">", 1), ("stderr", "2>", 0)])
def test_a_text_that_is_larger_than_the_buffer(
    tmp_path: Path, stream: str, end: str, status: int
) -> None:
    """Its write fails at once, and not at the flush. A lost warning is no failure."""
    (tmp_path / "large.py").write_text(LARGE)
    done = run(tmp_path, f"large {end}/dev/full", STREAM=stream, PYTHONPATH=str(tmp_path))
    assert done.returncode == status
    assert [line.endswith(FULL) for line in done.stderr.splitlines()] == [True] * status


@pytest.mark.parametrize("line", ["raftudp keygen", UP])
def test_a_reader_that_went_away_is_no_news(tmp_path: Path, line: str) -> None:
    """Like `| head -1`, but the reader has certainly ended before the first answer."""
    done = run(tmp_path, f"{line} | true; echo end")
    assert done.stdout == "end\n"
    assert "Traceback" not in done.stderr
    assert "can't be written" not in done.stderr
    assert files_left(tmp_path) == []


@pytest.mark.parametrize(
    "end", [pytest.param("2>&-", marks=pytest.mark.release), "2>/dev/full", "<&- 2>&-"]
)
@pytest.mark.parametrize(
    ("line", "status"), [("raftudp keygen", 0), (SIMULATE, 0), (UP, 0), (NOBODY, 1)]
)
def test_errors_that_cannot_be_written_change_nothing(
    tmp_path: Path, line: str, status: int, end: str
) -> None:
    """The answers and the exit status are the same as with a working standard error."""
    done = run(tmp_path, f"{line} {end}")
    assert done.returncode == status
    assert done.stdout
    assert done.stderr == ""


@pytest.mark.parametrize("command", [UP.partition(" -c")[0], NOBODY.partition(" -c")[0]])
def test_a_closed_or_unreadable_input_has_no_commands(tmp_path: Path, command: str) -> None:
    """A closed input is an empty one. An unreadable input is an error."""
    done = run(tmp_path, f"{command} <&-")
    assert (done.returncode, done.stdout) == (0, "")
    done = run(tmp_path, f"{command} </proc/self/mem")
    assert (done.returncode, done.stdout) == (1, "")
    assert done.stderr.splitlines()[-1].startswith("Error: standard input can't be read (")


def test_a_locale_without_letters_shows_them_escaped(tmp_path: Path) -> None:
    """Commands are still read as UTF-8. Characters that the locale cannot show are escaped."""
    settings = {
        "LC_ALL": "C",
        "PYTHONUTF8": "0",
        "PYTHONCOERCECLOCALE": "0",
        "PYTHONIOENCODING": "",  # tox sets this variable
    }
    line = "raftudp up --base-port {port} --replicas 1"
    done = run(tmp_path, f"{line} <<'END'\nsubmit write é ü\nnonsensé\nEND\n", **settings)
    assert done.returncode == 2
    assert done.stdout.startswith("done: \\xe9 = \\xfc  (revision ")
    assert "'nonsens\\xe9' is unknown" in done.stderr
    done = run(tmp_path, f"{line} -c 'submit read é'", **settings)
    assert (done.returncode, done.stdout) == (0, "\\xe9 is absent\n")


def test_a_key_that_a_full_disk_did_not_take_is_no_key(tmp_path: Path) -> None:
    """The error names the file. An existing file is not overwritten."""
    done = run(tmp_path, f"raftudp keygen {tmp_path}/nowhere/key")
    assert done.returncode == 1
    assert done.stderr == (
        f"raftudp keygen: no key was written to {tmp_path}/nowhere/key (No such file or directory);"
        " name a new file in a directory that exists\n"
    )


@pytest.mark.parametrize("stream", ["stdout", "stderr"])
def test_an_interrupt_does_not_repeat_output(stream: str) -> None:
    """Ctrl-C comes as soon as the reader has a line."""
    program = subprocess.Popen(
        [sys.executable, "-c", INTERRUPTED],
        env={**os.environ, "STREAM": stream},
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )
    with program:
        lines = program.stdout if stream == "stdout" else program.stderr
        assert lines is not None
        numbers = []
        for line in lines:
            numbers.append(int(line))
            if numbers[-2:-1] == numbers[-1:]:
                program.kill()
                break
            program.send_signal(signal.SIGINT)
    assert all(after == before + 1 for before, after in pairwise(numbers))
    assert len(numbers) == 30
