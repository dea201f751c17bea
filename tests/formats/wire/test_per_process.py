"""Objects of which each process has its own."""

import threading

import pytest

from raftudp.formats.wire import forks
from raftudp.formats.wire.forks import PerProcess


def test_a_process_always_gets_the_same_object() -> None:
    locks = PerProcess(threading.Lock)

    assert locks.get() is locks.get()


def test_a_child_does_not_get_the_lock_that_its_parent_holds(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    locks = PerProcess(threading.Lock)
    count_in_child = forks.fork_count() + 1

    with locks.get():
        monkeypatch.setattr(forks, "fork_count", lambda: count_in_child)

        assert not locks.get().locked()
