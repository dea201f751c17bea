"""Signals and the garbage collector at the start and at the end of the programs."""

import signal
import socket
import subprocess
import sys

import pytest

from tests.child_programs import run_program
from tests.marks import thorough

PROGRAM = """
import atexit, os, signal, sys

class Interrupting:
    def find_spec(self, name, *_):
        if name == {at_import!r}:
            os.kill(os.getpid(), signal.SIGINT)

sys.meta_path.insert(0, Interrupting())
if {at_end}:
    atexit.register(os.kill, os.getpid(), signal.SIGINT)
sys.argv = ["", *{arguments}]
from {package}.__main__ import program
program()
"""

packages = pytest.mark.parametrize("package", ["raftudp_shell", *thorough("raftudp")])


def run(
    package: str,
    *arguments: str,
    at_import: str = "",
    at_end: bool = False,
    is_ignored: bool = False,
) -> subprocess.CompletedProcess[str]:
    """Run the program, by default with `--help`, and send Ctrl-C at the chosen moment."""
    arguments = arguments or ("--help",)
    text = PROGRAM.format(package=package, at_import=at_import, at_end=at_end, arguments=arguments)
    before = signal.signal(signal.SIGINT, signal.SIG_IGN if is_ignored else signal.SIG_DFL)
    try:
        return run_program([sys.executable, "-c", text], timeout=60)
    finally:
        signal.signal(signal.SIGINT, before)


@packages
def test_an_interruption_while_it_loads_has_no_traceback(package: str) -> None:
    """The program ends like one that does not handle Ctrl-C."""
    done = run(package, at_import="click")
    assert (done.returncode, done.stderr, done.stdout) == (-signal.SIGINT, "", "")


def test_an_interruption_while_a_subcommand_loads_has_no_traceback() -> None:
    """Loading the modules of a subcommand takes most of the time until it starts."""
    done = run("raftudp", "serve", "--help", at_import="raftudp.cli.serve")
    assert (done.returncode, done.stderr, done.stdout) == (-signal.SIGINT, "", "")


@packages
def test_an_interruption_at_its_very_end_has_no_traceback(package: str) -> None:
    """The output is complete at that time."""
    done = run(package, at_end=True)
    assert (done.returncode, done.stderr) == (-signal.SIGINT, "")
    assert done.stdout.startswith("Usage: ")


@packages
def test_interruptions_that_are_ignored_stay_so(package: str) -> None:
    """A background job of a script ignores Ctrl-C, and must continue to do so."""
    done = run(package, at_import="click", at_end=True, is_ignored=True)
    assert (done.returncode, done.stderr) == (0, "")


AGAIN = """
import os, signal, sys
from raftudp.common.start import start, start_again

if "RAFTUDP_TEST_AGAIN" not in os.environ:
    os.environ["RAFTUDP_TEST_AGAIN"] = "1"
    told = {is_told}
    start_again(lambda: told or {is_late} and os.kill(os.getpid(), signal.SIGTERM))
    print("went on")
else:
    print("again", flush=True)
    sys.argv = ["", "--help"]
    start("raftudp.cli.main")
"""


@pytest.mark.parametrize(
    ("is_told", "is_late", "status", "output"),
    [
        (True, False, 0, "went on\n"),
        (False, True, -signal.SIGTERM, "again\n"),
        *thorough((False, False, 0, "again\nUsage: ")),
    ],
)
def test_a_program_starts_again_unless_it_is_told_to_stop(
    is_told: bool, is_late: bool, status: int, output: str
) -> None:
    """The restart uses the same process. A SIGTERM in between ends the new program."""
    text = AGAIN.format(is_told=is_told, is_late=is_late)
    done = run_program([sys.executable, "-c", text], timeout=60)
    assert (done.returncode, done.stderr) == (status, "")
    assert done.stdout.startswith(output)


COLLECTING = """
import atexit, gc
atexit.register(lambda: print("collects:", gc.isenabled()))
from raftudp.__main__ import program
program()
"""


@pytest.mark.parametrize("arguments", ["completion bash", "shell --servers 127.0.0.1:{port}"])
def test_the_garbage_collector_is_on_after_loading(arguments: str) -> None:
    """Otherwise the memory of a subcommand or a shell would grow without a limit."""
    with socket.socket(type=socket.SOCK_DGRAM) as silent:
        silent.bind(("127.0.0.1", 0))
        words = arguments.format(port=silent.getsockname()[1]).split()
        printed = subprocess.check_output([sys.executable, "-c", COLLECTING, *words], input=b"")
    assert printed.endswith(b"collects: True\n")
