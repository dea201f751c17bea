"""A second thread runs the event loop only while the loop's own thread is blocked."""

import threading
from contextlib import closing

import pytest

from raftudp.server.runtime.stand_in import CHECK_INTERVAL_S, StandIn

WAIT_S = 60


def test_iterations_run_during_a_blocked_call_and_end_before_it_returns() -> None:
    """The iteration in progress is woken and waited for."""
    began = threading.Event()
    woken = threading.Event()
    ended = threading.Event()

    def iterate() -> None:
        began.set()
        assert woken.wait(WAIT_S)
        ended.set()

    def block() -> None:
        assert began.wait(WAIT_S)

    with closing(StandIn(iterate, woken.set)) as stand_in:
        assert not began.wait(4 * CHECK_INTERVAL_S)
        stand_in.cover(block)
        assert ended.is_set()
        began.clear()
        assert not began.wait(4 * CHECK_INTERVAL_S)


def test_a_failure_of_an_iteration_reaches_the_loop() -> None:
    """So the process ends, as if its own thread had failed."""
    began = threading.Event()

    def fail() -> None:
        began.set()
        raise ValueError("a bug")

    def block() -> None:
        assert began.wait(WAIT_S)

    with closing(StandIn(fail, lambda: None)) as stand_in, pytest.raises(ValueError, match="a bug"):
        stand_in.cover(block)
