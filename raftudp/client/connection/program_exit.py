"""What happens to the threads of blocking clients when the program ends."""

from __future__ import annotations

import atexit
import threading
import time
from typing import Final, Protocol
from weakref import WeakSet

from raftudp.common.clock import monotonic_us

BLOCKS_END_US: Final = 2_000_000
"""How long an exiting program waits for daemon threads to leave the `with` blocks in which they
hold a lock.
"""
LOCKS_POLL_S: Final = 0.01
"""Seconds between two checks, at program exit, whether threads still hold locks."""


class RunningThread(Protocol):
    """The part of `SessionThread` that the exit needs."""

    @property
    def is_forked(self) -> bool: ...
    @property
    def has_locks(self) -> bool: ...
    def tell_blocks(self) -> None: ...
    def freeze(self) -> None: ...


RUNNING: Final[WeakSet[RunningThread]] = WeakSet()


@atexit.register
def _release_locks_at_exit() -> None:
    """At program exit, ask the threads that hold locks to leave their `with` blocks, and wait up to
    `BLOCKS_END_US` for that. Otherwise other clients would have to wait until the locks expire.
    """
    threads = [thread for thread in RUNNING if not thread.is_forked and thread.has_locks]
    end_us = monotonic_us() + BLOCKS_END_US
    for thread in threads:
        thread.tell_blocks()
    while monotonic_us() < end_us and any(thread.has_locks for thread in threads):
        time.sleep(LOCKS_POLL_S)


class _FreezeAtExit:
    """Freezes the session threads when the program ends. Before version 3.14, Python ends daemon
    threads wherever they are. Within cbor2, that aborts the process. So the threads are frozen
    first.

    Other `atexit` functions may still use clients. Python drops this object after the last of them.
    """

    def __del__(self) -> None:
        if not threading.main_thread().is_alive():
            for thread in list(RUNNING):
                thread.freeze()


atexit.register(lambda _kept: None, _FreezeAtExit())
