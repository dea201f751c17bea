"""Signals end a program that waits, also if they do not interrupt its system call."""

import signal
import sys

import pexpect
import pytest

from raftudp_shell.running.signals import Ended, ending_by_signals, postponed
from tests.suites.integration.up_process import DEADLINE_S
from tests.suites.terminal_process import TerminalProcess

PROGRAM = """
import _thread, select, signal, sys, time
from raftudp_shell.running.signals import ending_by_signals

def send():
    time.sleep(0.1)
    signal.raise_signal(signal.Signals[sys.argv[1]])

with ending_by_signals():
    try:
        _thread.start_new_thread(send, ())
        select.select([0], [], [])  # as the prompt does; input() can replace the exception
    except BaseException as error:
        print("got", type(error).__name__)
"""


@pytest.mark.parametrize(("name", "error"), [("SIGINT", "KeyboardInterrupt"), ("SIGTERM", "Ended")])
def test_a_signal_for_another_thread_ends_the_prompt(name: str, error: str) -> None:
    """It has the same effect as a signal that comes just before the prompt waits for a key."""
    with TerminalProcess(sys.executable, ["-c", PROGRAM, name], timeout=DEADLINE_S) as terminal:
        terminal.expect_exact(f"got {error}")
        terminal.expect(pexpect.EOF)
        terminal.wait()


def test_postponed_signals_take_effect_after_the_block() -> None:
    """SIGTERM is not lost if Ctrl-C comes too."""
    steps = []

    def work() -> None:
        with postponed():
            signal.raise_signal(signal.SIGINT)
            signal.raise_signal(signal.SIGTERM)
            steps.append("finished")

    with ending_by_signals(), pytest.raises(Ended):
        work()
    assert steps == ["finished"]


def test_sighup_stays_ignored_under_nohup() -> None:
    before = signal.signal(signal.SIGHUP, signal.SIG_IGN)
    try:
        with ending_by_signals():
            assert signal.getsignal(signal.SIGHUP) is signal.SIG_IGN
    finally:
        signal.signal(signal.SIGHUP, before)
