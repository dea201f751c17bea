"""What happens to the threads of blocking clients when the program ends."""

import atexit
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
    """The interface of `SessionThread` that the cleanup at program exit uses."""

    @property
    def is_forked(self) -> bool: ...
    @property
    def has_locks(self) -> bool: ...
    def tell_blocks(self) -> None: ...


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
