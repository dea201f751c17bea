"""The shell at a terminal: keys and output."""

import re
import stat
from collections.abc import Iterator
from pathlib import Path

import pexpect
import pytest

from tests.suites.integration.up_process import (
    DEADLINE_S,
    command,
    environment,
    files_left,
    replicas_of,
    wait_until_gone,
)
from tests.suites.terminal_process import TerminalProcess

PROMPT = "raftudp> "
MORE = "...> "
CTRL_C = "\x03"
CTRL_D = "\x04"
UP = "\x1b[A"
EXPORTED = {"LINES": "24", "COLUMNS": "80"}
"""The size of the terminal at the start. Programs with GNU readline export it to all programs that
they start.
"""
TIMEOUT_S = 3.0
"""The time to wait for a completion before Tab is pressed again."""
one_replica = pytest.mark.parametrize("terminal", [1], indirect=True)
_STEERING = re.compile(r"\x1b\[[0-9;?]*[a-zA-Z]|\r")


class Terminal:
    """A terminal of 80 columns that runs `raftudp up`."""

    def __init__(self, directory: Path, replicas: int = 3) -> None:
        program, *arguments = command(f"--replicas={replicas}")
        self.process = TerminalProcess(
            program,
            arguments,
            env={**environment(directory), **EXPORTED},
            dimensions=(24, 80),
            encoding="utf-8",
            timeout=DEADLINE_S,
        )
        self.process.delaybeforesend = None
        self.process.expect_exact(PROMPT)
        self.replicas = replicas_of(self.process.pid)

    def type(self, text: str) -> None:
        """Press keys."""
        self.process.send(text)

    def run(self, line: str) -> str:
        """Type a line, and return the output up to the next prompt."""
        self.type(f"{line}\r")
        self.process.expect_exact("\n")
        return self.shown()

    def shown(self) -> str:
        """The output up to the next prompt, without control sequences."""
        self.process.expect_exact(PROMPT)
        return _STEERING.sub("", self.process.before)

    def press_until(self, keys: str, text: str) -> None:
        """Press keys, and wait for a text."""
        self.type(keys)
        self.process.expect_exact(text)

    def end(self) -> int:
        """Wait for the end, and return the exit status."""
        self.process.expect(pexpect.EOF)
        self.process.close()
        assert wait_until_gone(self.replicas) == []
        assert self.process.exitstatus is not None, "ended by a signal"
        return int(self.process.exitstatus)

    def complete(self, keys: str, text: str) -> None:
        """Press keys, then Tab until a text appears. A busy machine may read the keys late."""
        self.type(keys)
        while True:
            self.type("\t")
            if self.process.expect_exact([text, pexpect.TIMEOUT], timeout=TIMEOUT_S) == 0:
                return


@pytest.fixture
def terminal(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Terminal]:
    """A terminal at the first prompt of the shell."""
    terminal = Terminal(tmp_path, getattr(request, "param", 3))
    try:
        yield terminal
    finally:
        terminal.process.close(force=True)
        assert wait_until_gone(terminal.replicas) == []


def test_a_session(terminal: Terminal, tmp_path: Path) -> None:
    """Abbreviations, quotes, help, wrong input, an empty line, and Ctrl-D at the end.

    After wrong input the exit status is not 0, as with commands from a pipe.
    """
    assert terminal.run('sub w "two words" "a value"').startswith("done: two words = a value")
    assert terminal.run("sub r 'two words'").startswith("two words = a value  (revision ")
    assert terminal.run("") == ""
    assert "submit compare KEY OLD NEW" in terminal.run("?")
    assert "read a key" in terminal.run("submit ?")
    assert terminal.run("sub ? k v") == terminal.run("submit ?")
    assert "KEY            a key" in terminal.run("sub w ?")
    assert "ss-1     a server" in terminal.run("status ?")
    assert "is ambiguous: status, start, store or stop" in terminal.run("st")
    assert "'nonsense' is unknown" in terminal.run("nonsense")
    assert "KEY is missing" in terminal.run("sub r")
    assert "known are ss-0, ss-1, ss-2" in terminal.run("stop ss-7")
    assert "recovery epoch" in terminal.run("sta ss-1")
    terminal.type(CTRL_D)
    assert terminal.end() == 2
    assert files_left(tmp_path) == []


@one_replica
def test_a_value_in_quotes_goes_on_in_the_next_line(terminal: Terminal) -> None:
    """Pasted lines are not run as commands. Ctrl-C and Ctrl-D end only this command."""
    terminal.run("put precious 1")
    terminal.type("put notes 'to clean up:\rdel precious\rthat is all'\r")
    assert r"done: notes = to clean up:\ndel precious\nthat is all" in terminal.shown()
    for key in (CTRL_C, CTRL_D):
        terminal.press_until("put notes 'to clean up:\r", MORE)
        terminal.press_until("del precious\r", MORE)
        terminal.type(key)
        assert ("the quote ' is not closed" in terminal.shown()) is (key == CTRL_D)
    assert "precious = 1" in terminal.run("get precious")
    terminal.type(f"{UP}{UP}\r")  # the lines of a value are one entry of the history
    terminal.press_until("", MORE)
    terminal.type("'\r")
    assert r"done: notes = to clean up:\n" in terminal.shown()


def test_the_tab_key(terminal: Terminal) -> None:
    """Commands, subcommands, servers and keys are completed. A key with a space gets quotes."""
    terminal.run("submit write alpha 1")
    terminal.run("submit write 'beta two' 2")
    terminal.complete("sub", "submit ")
    terminal.complete("r", "read ")
    terminal.complete("al", "alpha ")
    terminal.type("\r")
    assert "alpha = 1" in terminal.shown()
    terminal.complete("submit read b", "'beta two' ")
    terminal.type("\r")
    assert "beta two = 2" in terminal.shown()
    terminal.complete("status \t\t", "ss-0")
    terminal.process.expect_exact("ss-2")
    terminal.shown()
    terminal.type("1\r")
    assert "127.0.0.1" in terminal.shown()
    terminal.press_until("nonsense \t", "nonsense ")
    terminal.type("\r")
    assert "unknown" in terminal.shown()


def test_ctrl_c_clears_the_line_and_breaks_off_a_command(terminal: Terminal) -> None:
    """Ctrl-C does not reach the replicas.

    The outcome of an interrupted write is unknown, and the shell continues.
    """
    terminal.run("submit write a 1")
    terminal.press_until("submit wri", "submit wri")
    terminal.type(CTRL_C)
    assert "leaves the shell" not in terminal.shown()
    assert terminal.run("submit read a").startswith("a = 1")
    terminal.run("stop ss-0")
    terminal.press_until("stop ss-1\r", "type yes to continue: ")
    terminal.type("no\r")
    assert "nothing was changed" in terminal.shown()
    terminal.press_until("stop ss-1\r", "type yes to continue: ")
    terminal.type(CTRL_C)
    assert "nothing was changed" in terminal.shown()
    terminal.press_until("stop ss-1\r", "type yes to continue: ")
    terminal.type("yes\r")
    assert "ss-1 is stopped" in terminal.shown()
    terminal.press_until("submit write a 2\r", "waiting for an answer to 'submit write'")
    terminal.type(CTRL_C)
    assert "its outcome is unknown" in terminal.shown()
    terminal.press_until("submit read a\r", "waiting for an answer to 'submit read'")
    terminal.type(CTRL_C)
    assert "it changes nothing" in terminal.shown()
    terminal.type("exit\r")
    assert terminal.end() == 3


@one_replica
def test_ctrl_c_twice_on_an_empty_line_leaves(terminal: Terminal) -> None:
    """The first Ctrl-C prints a hint. A command in between resets the count."""
    terminal.type(CTRL_C)
    assert "Ctrl-C again, Ctrl-D or 'exit' leaves the shell" in terminal.shown()
    terminal.run("servers")
    terminal.type(CTRL_C)
    assert "Ctrl-C again" in terminal.shown()
    terminal.type(CTRL_C)
    assert terminal.end() == 0


def test_history_is_kept_across_runs_for_its_user_alone(tmp_path: Path) -> None:
    """The up arrow shows a line of the previous run. Other users cannot read the file."""
    first = Terminal(tmp_path)
    first.press_until("stop ss-0 ss-1\r", "type yes to continue: ")
    first.type("no\r")
    assert "nothing was changed" in first.shown()
    first.run("submit read remembered")
    first.type(CTRL_D)
    first.end()
    history = tmp_path / "raftudp" / "history"
    assert stat.S_IMODE(history.stat().st_mode) == 0o600
    assert "no" not in history.read_text().splitlines()  # an answer is no command
    second = Terminal(tmp_path, 1)
    second.press_until(UP, "submit read remembered")
    second.type("\r")
    assert "remembered is absent" in second.shown()
    second.type("exit\r")
    assert second.end() == 0


@one_replica
def test_a_long_dump_is_paged(terminal: Terminal) -> None:
    """A list of keys that is longer than the screen is shown page by page.

    Other answers are not.
    """
    terminal.process.setwinsize(5, 80)
    assert "exit" in terminal.run("help")
    for number in range(5):
        terminal.run(f"submit write key-{number} x")
    terminal.type("store\r")
    terminal.process.expect(r":\x1b\[K|--More--")
    terminal.type("q")
    terminal.shown()
    terminal.type(CTRL_D)
    assert terminal.end() == 0


def test_a_closed_terminal_leaves_nothing(terminal: Terminal, tmp_path: Path) -> None:
    """The kernel sends SIGHUP, which ends everything."""
    terminal.process.close(force=False)
    assert wait_until_gone([terminal.process.pid, *terminal.replicas]) == []
    assert files_left(tmp_path) == []
