"""Pauses or interrupts a client at a chosen point."""

import itertools
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from types import FrameType

import pytest

from raftudp.client.connection.link import Link


@contextmanager
def thread_paused(monkeypatch: pytest.MonkeyPatch) -> Iterator[threading.Event]:
    """Hold the thread of the session in its next turn, as a debugger can. The event is set then."""
    is_held = threading.Event()
    goes_on = threading.Event()
    turn = Link.turn
    monkeypatch.setattr(Link, "turn", lambda link: is_held.set() or (goes_on.wait() and turn(link)))
    monkeypatch.setattr("raftudp.client.connection.session_thread.STANDSTILL_CHECK_S", 0.01)
    try:
        yield is_held
    finally:
        goes_on.set()
        monkeypatch.undo()


FIRST_STEP_OF_EXIT = 2
"""Earlier steps come before the first line of `__exit__`, where no code can handle Ctrl-C."""


def interrupt_at(step: int) -> None:
    """Raise KeyboardInterrupt at one of the next places where Python handles signals."""
    steps = itertools.count()

    def count(_frame: FrameType, event: str, _argument: object) -> None:
        if event in {"call", "c_return"} and next(steps) == step:
            raise KeyboardInterrupt

    sys.setprofile(count)
