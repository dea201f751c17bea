"""If raftudp can't start another program, it says which one and why, without a traceback."""

import errno
import os
import signal
import subprocess
import sys
from pathlib import Path
from unittest.mock import Mock

import pytest
from click.testing import CliRunner

from raftudp.cli.main import main
from raftudp.common.start import start_again
from raftudp.errors import RaftudpError
from raftudp.operations.local.replica_processes import ReplicaProcesses

NO_PROCESSES = os.strerror(errno.EAGAIN)
LOCK_WITH_FAILING_FORK = """
import errno, os, sys
from raftudp.cli import lock
from raftudp.common.clock import boot_us

forks = [os.fork] * int(sys.argv.pop(1))

def fork():
    if not forks:
        raise OSError(errno.EAGAIN, os.strerror(errno.EAGAIN))
    return forks.pop()()

os.fork = fork
job = lock.SupervisedCommand(("true",), "holder", "the lock", 600, lambda _: {}, True)
try:
    sys.exit(lock.Supervisor(job).run(1, lambda: boot_us() + 600_000_000).status)
except lock.RaftudpError as error:
    sys.exit(f"holder: {error}")
"""


def failing_start() -> Mock:
    return Mock(side_effect=OSError(errno.EAGAIN, NO_PROCESSES))


def test_a_replica(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The shell's `start` would report any other exception as a bug in raftudp."""
    monkeypatch.setattr("raftudp.operations.local.replica_processes.start_process", failing_start())
    processes = ReplicaProcesses(tmp_path, [0], has_disks=False)
    try:
        with pytest.raises(RaftudpError, match=f"ss-0 can't be started .*{NO_PROCESSES}") as raised:
            processes.start("ss-0")
        assert isinstance(raised.value, OSError)
    finally:
        processes.end()


def test_the_restart_of_a_replica(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "execv", failing_start())
    monkeypatch.setattr(signal, "pthread_sigmask", Mock())
    with pytest.raises(SystemExit, match=f"can't restart .*{NO_PROCESSES}"):
        start_again(lambda: False)


def test_the_workers_of_a_simulation(monkeypatch: pytest.MonkeyPatch) -> None:
    """Status 1 would mean that a safety rule was broken."""
    monkeypatch.setenv("PYTHONSAFEPATH", "1")  # the command sets it
    monkeypatch.setattr("raftudp.simulation.runner.ProcessPoolExecutor", failing_start())
    done = CliRunner().invoke(main, ["simulate", "--jobs=2", "--seeds=2"])
    assert done.exit_code == 3 and NO_PROCESSES in done.stderr and "--jobs 1" in done.stderr


def test_the_check_of_a_state_machine(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("raftudp.cli.simulate.find_tested_machine", Mock())
    monkeypatch.setattr(subprocess, "run", failing_start())
    done = CliRunner().invoke(main, ["simulate", "--machine=bank:Bank"])
    assert done.exit_code == 3 and NO_PROCESSES in done.stderr


@pytest.mark.skipif(sys.platform != "linux", reason="the supervisor needs Linux")
@pytest.mark.parametrize(("forks", "status"), [(0, 1), (1, 125)], ids=["supervisor", "command"])
def test_a_supervised_command(forks: int, status: int) -> None:
    command = [sys.executable, "-c", LOCK_WITH_FAILING_FORK, str(forks)]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr) == (status, f"holder: can't run 'true': {NO_PROCESSES}\n")
