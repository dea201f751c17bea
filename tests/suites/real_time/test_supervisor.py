"""The supervisor of `raftudp lease run` stops all processes of the command if the lease is lost."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="the supervisor needs Linux")

COMMAND = """
exec 3<&0
(trap '' TERM; : > started; exec cat <&3) &
wait
"""
"""A command that ends at SIGTERM. Its child ignores the signal, and reads the standard input."""
HOLDER = """
import sys
from functools import cache
from pathlib import Path

from raftudp.cli.supervisor import TERMINATE_SHARE, SupervisedCommand, Supervisor
from raftudp.common.clock import boot_us

TTL_S = 3

@cache
def end_of_lost_lease_us():
    return boot_us() + int(TTL_S * TERMINATE_SHARE * 1_000_000)

def until_us():
    return end_of_lost_lease_us() if Path("started").exists() else boot_us() + 600_000_000

command = ("sh", "-c", sys.argv[1])
job = SupervisedCommand(
    command, "holder", "the lease", TTL_S, lambda _: {}, waits_for_background=False
)
supervisor = Supervisor(job)
ended = supervisor.run(1, until_us)
assert ended.was_stopped
"""
"""A program that loses its lease once the command's child has started."""


def test_a_child_that_ignores_sigterm_ends_with_a_lost_lease(tmp_path: Path) -> None:
    command = [sys.executable, "-c", HOLDER, COMMAND]
    with subprocess.Popen(command, cwd=tmp_path, stdin=subprocess.PIPE) as holder:
        assert holder.wait() == 0

        # The write fails only if no process is left that has the standard input.
        with pytest.raises(BrokenPipeError):
            os.write(holder.stdin.fileno(), b"The child still runs.")
