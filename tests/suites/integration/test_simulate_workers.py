"""No process of `raftudp simulate` outlives the command."""

import os
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import pytest

from tests.suites.integration.replicas import clean_environment, wait_until
from tests.suites.integration.up_process import replicas_of, wait_until_gone

MACHINE = """
import multiprocessing, pathlib, signal

class Stuck:
    version = 1
    def apply(self, command):
        if {condition}:
            pathlib.Path("stuck").touch()
            signal.pause()
        return b""
    def read(self, query): return b""
    def save(self): return b""
    def load(self, data): pass
    @staticmethod
    def random_command(random): return b"1"
"""


@pytest.mark.parametrize(
    ("condition", "number"),
    [
        pytest.param("multiprocessing.parent_process()", signal.SIGTERM, id="workers"),
        pytest.param("True", signal.SIGKILL, id="check of the hash order"),
    ],
)
def test_children_end_with_the_command(tmp_path: Path, condition: str, number: int) -> None:
    """Also if they are stuck in the user's code."""
    (tmp_path / "machine.py").write_text(MACHINE.format(condition=condition))
    with subprocess.Popen(
        [sys.executable, "-m", "raftudp", "simulate", "--jobs=2", "--machine=machine:Stuck"],
        cwd=tmp_path,
        env=clean_environment(),
        start_new_session=True,
    ) as command:
        try:
            wait_until((tmp_path / "stuck").exists)
            children = replicas_of(command.pid)
            command.send_signal(number)
            assert children and not wait_until_gone(children)
        finally:
            with suppress(ProcessLookupError):
                os.killpg(command.pid, signal.SIGKILL)
