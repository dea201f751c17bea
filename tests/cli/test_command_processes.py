"""The processes of a command that holds a lock."""

import os
import signal
import subprocess

import pytest

from raftudp.cli import command_processes
from raftudp.cli.command_processes import CommandProcesses


def test_a_command_that_cannot_be_stopped_still_runs(monkeypatch: pytest.MonkeyPatch) -> None:
    """It runs as another user, for example with sudo. Otherwise the lock would be released."""

    def refuse(_process: int, _number: int) -> None:
        raise PermissionError(1, "Operation not permitted")

    # Earlier tests may have left children, such as the resource tracker of multiprocessing.
    every = command_processes._all_processes
    earlier = {process.number for process in every()}
    monkeypatch.setattr(
        command_processes, "_all_processes", lambda: [p for p in every() if p.number not in earlier]
    )
    with subprocess.Popen(["sh", "-c", "read line; exit 7"], stdin=subprocess.PIPE) as command:
        processes = CommandProcesses(command.pid)
        with monkeypatch.context() as patch:
            patch.setattr(os, "kill", refuse)
            assert processes.send(signal.SIGKILL) == [command.pid]
        assert processes.reap_and_check()
        assert command.stdin is not None
        command.stdin.close()
        os.waitid(os.P_PID, command.pid, os.WEXITED | os.WNOWAIT)
        assert not processes.reap_and_check()
        assert processes.status == 7
