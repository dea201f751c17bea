"""The shell as a process, with signals, pipes and a terminal."""

from __future__ import annotations

import os
import select
import sys
import termios
import tty
from subprocess import PIPE, Popen, run

import pexpect
import pytest

from raftudp import Client
from raftudp_shell.printing.answers import read_answer
from raftudp_shell.running.commands.export import CHECKED_KEYS_MAXIMUM
from tests.marks import thorough
from tests.suites.integration.replicas import TIMEOUT_S, RealCluster, clean_environment
from tests.suites.terminal_process import TerminalProcess

OWN_SHELL = """
import sys
from raftudp import Client
from raftudp_shell.shell import Shell
shell = Shell(Client())
shell.cmdloop()
sys.exit(shell.exit_status)
"""


@pytest.fixture
def settings(cluster: RealCluster) -> dict[str, str]:
    found = {"RAFTUDP_SERVERS": cluster.servers, "RAFTUDP_KEY_FILE": str(cluster.key_file)}
    return clean_environment() | found


@pytest.mark.parametrize(
    ("arguments", "script", "status"),
    [
        (["shell"], "watch go\nput a 1\n", 1),
        (["shell"], "watch go\n\n# the end\nexit\n", 0),
        *thorough(
            (["watch", "go", "--count", "1"], "", 1),
            (["watch", "go"], "", 0),
            (["shell", "-c", "watch go", "-c", "put a 1"], "", 1),
        ),
    ],
)
def test_unfinished_work_is_no_success(
    other: Client,
    settings: dict[str, str],
    arguments: list[str],
    script: str,
    status: int,
) -> None:
    """The pipe stays open, and the shell does not wait for it."""
    command = [sys.executable, "-m", "raftudp", *arguments]
    with Popen(command, stdin=PIPE, stderr=PIPE, env=settings, text=True, bufsize=1) as shell:
        shell.stdin.write(script)
        assert "revision" in shell.stderr.readline()
        shell.terminate()
        assert shell.wait(TIMEOUT_S) == status
    assert other.get("a") is None


@pytest.mark.parametrize("arguments", [["-m", "raftudp", "shell"], ["-c", OWN_SHELL]], ids=len)
def test_typed_commands_ask_without_a_screen(
    other: Client, settings: dict[str, str], arguments: list[str]
) -> None:
    other.put("app/a", "1")
    command = ["-c", 'exec "$@" >/dev/null', "sh", sys.executable, *arguments]
    with TerminalProcess("sh", command, env=settings, timeout=4 * TIMEOUT_S) as terminal:
        terminal.sendline("del --prefix app/")
        terminal.expect_exact("type yes")
        assert other.get("app/a")
        terminal.sendline("yes\nexit")
        terminal.expect(pexpect.EOF)
        assert terminal.wait() == 0 and other.get("app/a") is None


def test_json_asks_nothing_at_a_terminal(other: Client, settings: dict[str, str]) -> None:
    other.put("app/a", "1")
    command = ["-m", "raftudp", "shell", "--json"]
    with TerminalProcess(sys.executable, command, env=settings, timeout=4 * TIMEOUT_S) as terminal:
        terminal.sendline("del --prefix app/\nexit")
        terminal.expect(pexpect.EOF)
        assert terminal.wait() == 0 and other.get("app/a") is None


def terminal_with(settings: dict[str, str], *arguments: str) -> TerminalProcess:
    """Run `raftudp` with one terminal for all streams, as `kubectl exec -ti` does."""
    environment = settings | {"TERM": "xterm", "RAFTUDP_HISTORY_FILE": ""}
    return TerminalProcess(
        sys.executable, ["-m", "raftudp", *arguments], env=environment, timeout=4 * TIMEOUT_S
    )


def test_an_export_through_a_terminal_can_be_imported(
    other: Client, settings: dict[str, str]
) -> None:
    for key in ("a", *range(CHECKED_KEYS_MAXIMUM)):
        other.put(f"app/{key}", "1")
    with terminal_with(settings, "export") as terminal:
        saved = terminal.read()
    other.delete("app/a")
    command = [sys.executable, "-m", "raftudp", "import", "-", "--yes"]
    run(command, input=saved, env=settings, check=True)
    assert other.get("app/a").value == b"1"


DELETE, PUTS = "del --prefix app/\r", "put app/a 1\r\rput app/b 2\rput app/c 3\r"
BRACKETED = "\x1b[200~{}\x1b[201~"


@pytest.mark.parametrize("paste", ["{}", BRACKETED], ids=["plain", "bracketed"])
def test_pasted_commands_wait_for_the_answer(
    other: Client, settings: dict[str, str], paste: str
) -> None:
    def keys() -> list[bytes]:
        return [item.key.removeprefix(b"app/") for item in other.list("app/")]

    with terminal_with(settings, "shell") as terminal:
        terminal.expect_exact("raftudp>")
        other.put("app/old", "0")
        terminal.send(paste.format(DELETE + PUTS))
        terminal.expect_exact("type yes")
        terminal.send(paste.format("put app/d 4\r"))  # a late part of the paste
        terminal.expect(r"put app/d 4.*\n.*type yes")
        assert keys() == [b"old"]
        terminal.send("yes\r")
        terminal.expect_exact("done: app/d")
        assert keys() == [b"a", b"b", b"c", b"d"]

        terminal.send(paste.format(f"{DELETE}y\ryes\rput app/e 5\r"))
        terminal.expect_exact("done: app/e")
        assert keys() == [b"e"]

        terminal.send(paste.format(DELETE + PUTS))
        terminal.expect_exact("type yes")
        terminal.sendintr()
        terminal.expect_exact("nothing was changed")
        terminal.send("exit\r")
        terminal.expect(pexpect.EOF)
        assert keys() == [b"e"]


def test_a_single_command_takes_no_pasted_line_for_its_answer(
    other: Client, settings: dict[str, str]
) -> None:
    other.put("app/old", "0")
    with terminal_with(settings, "del", "--prefix", "app/") as terminal:
        for _ in range(2):  # before the question, and after it
            terminal.send(PUTS)
            terminal.expect_exact("were not run")
        terminal.sendline("yes")
        terminal.expect_exact("1 key deleted")


@pytest.mark.parametrize(
    ("paste", "answer"),
    [("y\rls\r", "y\r"), ("0a" * 16 + "\r",) * 2, ("ls\ry\r", None), ("yes", None)],
)
def test_lines_that_were_pasted_into_bash_end_with_a_return(paste: str, answer: str | None) -> None:
    keyboard, terminal = os.openpty()
    with os.fdopen(keyboard, "wb", 0) as keys, os.fdopen(terminal) as answers:
        usual = termios.tcgetattr(terminal)
        tty.setraw(terminal)
        keys.write(paste.encode())
        assert select.select([terminal], [], [], TIMEOUT_S)[0]
        termios.tcsetattr(terminal, termios.TCSANOW, usual)
        assert read_answer(answers) == answer
