"""The shell shares its terminal with the user's own shell, and with a pager."""

import os
import shlex
import shutil
import sys
import termios
from contextlib import closing
from pathlib import Path

import pytest

from raftudp_shell.printing.terminal_settings import foreground_settings
from tests.suites.integration.up_process import DEADLINE_S, environment
from tests.suites.terminal_process import TerminalProcess

PROGRAMS = {
    "prompt": "from raftudp_shell.reading.prompt.terminal import PromptTerminal\n"
    "with PromptTerminal().taken(): pass",
    "screen": "from raftudp_shell.printing.screen import whole_screen\nwith whole_screen(): pass",
}
PAGED = r"""
from contextlib import nullcontext
from raftudp_shell.printing.command_results import LongResult
from raftudp_shell.printing.output import Output

output = Output()
with output.with_pager(nullcontext):
    output.show(LongResult(lambda _: (f"{number}\n" for number in range(500)), []))
"""


@pytest.mark.skipif(not shutil.which("bash"), reason="bash is not installed")
@pytest.mark.parametrize("name", PROGRAMS)
def test_a_background_job_reads_the_settings_after_fg(name: str, tmp_path: Path) -> None:
    """Until then, the line editor of the user's shell has turned the echo off."""
    stop_at_wait = "import signal, time; time.sleep = lambda _: signal.raise_signal(signal.SIGSTOP)"
    report = "import termios; print('echo:', bool(termios.tcgetattr(0)[3] & termios.ECHO))"
    job = shlex.join([sys.executable, "-c", f"{stop_at_wait}\n{PROGRAMS[name]}\n{report}"])
    # `wait` returns when the job stops, and its status names the signal.
    script = f"set -m; stty -echo; {job} & wait $!; echo by $(kill -l $?); stty echo; fg"
    bash = TerminalProcess("bash", ["-c", script], env=environment(tmp_path), timeout=DEADLINE_S)
    with closing(bash):
        shown = bash.read()
    assert b"echo: True" in shown
    assert b"by STOP" in shown, "the terminal has stopped the job, and with it any gateway"


def paged_lines(pager: str, directory: Path) -> list[str]:
    variables = environment(directory) | {
        "PATH": f"{directory}:{os.environ['PATH']}",
        "PAGER": pager,
    }
    process = TerminalProcess(sys.executable, ["-c", PAGED], env=variables, timeout=DEADLINE_S)
    with closing(process):
        return process.read().decode().splitlines()


def test_a_result_is_printed_once_by_a_working_pager(tmp_path: Path) -> None:
    assert list(filter(None, paged_lines("cat", tmp_path))) == [
        str(number) for number in range(500)
    ]


@pytest.mark.parametrize("pager", ["broken", "'unclosed"])
def test_a_result_is_printed_if_the_pager_cannot_start(pager: str, tmp_path: Path) -> None:
    (tmp_path / "broken").touch(0o700)
    lines = paged_lines(pager, tmp_path)
    assert lines[-500:] == [str(number) for number in range(500)]


def test_a_terminal_that_controls_no_job_is_read_at_once() -> None:
    outer, inner = os.openpty()
    with os.fdopen(outer), os.fdopen(inner):
        assert foreground_settings(inner) == termios.tcgetattr(inner)
