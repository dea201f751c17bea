"""A copy of a signal does not interrupt the clean-up of a command."""

import subprocess
import sys

import pytest

PROGRAM = """
import signal
from raftudp.common import stop_signals
from {module} import {block}

stop_signals.SAME_STOP_S = 600
with {block}():
    try:
        signal.raise_signal(signal.SIGTERM)
    except BaseException:
        signal.raise_signal(signal.SIGTERM)
        print("cleaned")
"""


@pytest.mark.parametrize(
    ("module", "block"),
    [
        ("raftudp_shell.running.signals", "ending_by_signals"),
        ("raftudp.cli.restore", "_signals_as_interrupts"),
    ],
)
def test_two_signals_are_one_stop(module: str, block: str) -> None:
    program = PROGRAM.format(module=module, block=block)
    assert subprocess.check_output([sys.executable, "-c", program], text=True) == "cleaned\n"
