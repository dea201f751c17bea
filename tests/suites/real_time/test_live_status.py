"""`status --live` at a terminal."""

import signal
import sys
from pathlib import Path

import pexpect
import pytest

from tests.marks import thorough
from tests.suites.integration.up_process import DEADLINE_S, environment
from tests.suites.terminal_process import TerminalProcess

PROGRAM = """
import sys, termios
from unittest.mock import Mock
from raftudp.errors import ClientError
from raftudp_shell.running.commands import status_live
from raftudp_shell.program.session import run_shell
from raftudp_shell.running.signals import Ended, ending_by_signals
from tests.in_memory_blocking_client import connect
from tests.shell.clusters import three_replicas

client = connect(three_replicas())
if sys.argv[1] == "fails":
    reports = client.status()
    client.status = Mock(side_effect=[reports, reports, ClientError("the client was closed")])

status_live.INTERVAL_S = 0.2
before = termios.tcgetattr(0)
with client, ending_by_signals():
    status = run_shell(client, named={}, commands=["status --live"], as_json=False)
print("restored" if termios.tcgetattr(0) == before else "changed", "status", int(status))
"""
BEGIN = "\x1b[?1049h\x1b[?25l"
END = "\x1b[?25h\x1b[?1049l"


@pytest.mark.parametrize(
    ("end", "status"), [("\x03", 0), *thorough(("q", 0), ("\x04", 0), ("fails", 1), ("signal", 1))]
)
def test_the_terminal_is_restored(tmp_path: Path, end: str, status: int) -> None:
    """After a key, Ctrl-C, Ctrl-D, an error and SIGTERM. Until then it is redrawn in place."""
    terminal = TerminalProcess(
        sys.executable,
        ["-c", PROGRAM, end],
        env=environment(tmp_path),
        dimensions=(24, 80),
        encoding="utf-8",
        timeout=DEADLINE_S,
    )
    terminal.expect_exact(BEGIN)
    terminal.expect_exact("\x1b[H")
    terminal.expect_exact("ss-1  follower")
    terminal.expect_exact("\x1b[H")
    if end == "signal":
        terminal.kill(signal.SIGTERM)
    elif end != "fails":
        terminal.send(end)
    terminal.expect_exact(END)
    if end == "fails":
        terminal.expect_exact("the client was closed")
    terminal.expect_exact(f"restored status {status}")
    terminal.expect(pexpect.EOF)
    terminal.close()
