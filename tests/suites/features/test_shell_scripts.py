"""The shell as a process, with signals, pipes and a terminal."""

from __future__ import annotations

import sys
from subprocess import PIPE, Popen

import pexpect
import pytest

from raftudp import Client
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
