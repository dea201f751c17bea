"""Tracks the locks that a client uses, and decides when it must let other clients go first.

A client that releases a lock could retake it before the waiting clients hear of the release. So it
first joins the leader's queue of waiters, unless the leader has said that nobody waits. If the
leader has no such queue, a client that has held or retaken the lock for `TURN_US` pauses once, for
longer than a watch needs to report the release.
"""

import threading
from collections.abc import Callable
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from raftudp.client.locks.keeper_job import KeeperJob
    from raftudp.client.locks.lock_progress import LockProgress

TURN_US: Final = 200_000
"""How long a client may hold a lock, or keep retaking it, before it must pause after a release to
give other clients a chance. The pause applies only if the leader does not queue the waiters.
"""
PAUSE_US: Final = 100_000
"""How long a client that has had a lock for `TURN_US` waits between releasing and retaking it. A
shorter gap does not interrupt the count towards `TURN_US`.
"""


class _Turn(NamedTuple):
    """A period in which the client held the same lock repeatedly, with gaps shorter than
    `PAUSE_US`.
    """

    began_us: int
    ended_us: int
    progress: LockProgress
    """The state of the last acquisition of the lock in this period."""


class _Held(NamedTuple):
    """A lock that the client holds, with the time since which it has held or kept retaking it."""

    turn_began_us: int
    progress: LockProgress


class OwnLocks:
    """The locks of one client, by their keys. Any number of threads can use it."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._held: dict[bytes, _Held] = {}
        self._ended: dict[bytes, _Turn] = {}
        """The latest holding period of each recently released lock, by key, in order of release."""
        self._jobs: dict[KeeperJob, Callable[[], None]] = {}
        """The keeper's jobs, each with the function to call when the client closes. The dict is
        used without `_lock`, which may be locked for ever in a forked process.
        """
        self.is_closed = False
        self.on_end: Callable[[], None] = lambda: None
        """The callback that is called when a keeper job for a lock, lease or `present` key has
        ended.
        """

    def add(self, job: KeeperJob, on_close: Callable[[], None]) -> None:
        self._jobs[job] = on_close

    def remove(self, job: KeeperJob) -> None:
        del self._jobs[job]
        self.on_end()

    def close(self) -> None:
        """Tell all running `with` blocks that the client was closed. Their locks are no longer
        renewed.
        """
        self.is_closed = True
        for on_close in self._jobs.copy().values():
            on_close()

    @property
    def has_blocks(self) -> bool:
        """Whether any `with` block of a lock, lease or `present` key has begun and is unfinished,
        even if it has lost its lock. An attempt to enter a block does not count.
        """
        return any(job.has_begun and not job.has_left for job in self._jobs.copy())

    @property
    def has_callers(self) -> bool:
        """Whether any caller is in a `with` block of a lock, lease or `present` key, or waits to
        enter one.
        """
        return any(not job.has_left for job in self._jobs.copy())

    @property
    def are_held(self) -> bool:
        """Whether any running `with` block of this client holds a lock."""
        return any(job.is_held for job in self._jobs.copy())

    @property
    def are_ending(self) -> bool:
        """Whether closing the client must wait for the job of any lock or lease to end. See
        `KeeperJob.is_ending`.
        """
        return any(job.is_ending for job in self._jobs.copy())

    @property
    def are_in_use(self) -> bool:
        """Whether any lock is wanted, held or being released.

        A job that has lost its lock, and whose block still runs, does not count.
        """
        # Other threads move a job from wanted to held to being released while this runs. Checking
        # in the same order finds it in one of the three. With only two checks, it could be held
        # during the first one, and be released during the second.
        is_wanted = self.are_ending
        is_held = self.are_held
        is_being_released = self.are_ending
        return is_wanted or is_held or is_being_released

    def holds(self, key: bytes, now_us: int) -> bool:
        """Whether this client itself holds the lock."""
        held = self._held.get(key)
        return held is not None and held.progress.is_held and now_us < held.progress.until_us

    def pause_us(self, key: bytes, now_us: int) -> int:
        """How long to wait before the first attempt to get a lock."""
        turn = self._ended.get(key)
        if turn is None or turn.ended_us - turn.began_us < TURN_US:
            return 0
        return max(turn.ended_us + PAUSE_US - now_us, 0)

    def line_up(self, progress: LockProgress, now_us: int, timeout_us: int) -> None:
        """Make a new attempt wait behind other clients if this client released the same lock within
        the last `PAUSE_US`.
        """
        turn = self._ended.get(progress.key)
        if turn is not None and now_us < turn.ended_us + PAUSE_US:
            pause_us = min(self.pause_us(progress.key, now_us), timeout_us // 2)
            progress.wait_behind(turn.progress, pause_us, timeout_us)

    def begin(self, progress: LockProgress, now_us: int) -> None:
        """Record that the client has acquired a lock."""
        with self._lock:
            turn = self._ended.pop(progress.key, None)
            continues = turn is not None and now_us < turn.ended_us + PAUSE_US
            began_us = turn.began_us if turn is not None and continues else now_us
            self._held[progress.key] = _Held(began_us, progress)

    def end(self, progress: LockProgress, now_us: int) -> None:
        """Record that the client has released or lost a lock."""
        key = progress.key
        with self._lock:
            held = self._held.get(key)
            if held is None or held.progress is not progress:
                return  # lost, and another thread got it since
            del self._held[key]
            self._ended[key] = _Turn(held.turn_began_us, now_us, progress)
            while self._ended[first := next(iter(self._ended))].ended_us + PAUSE_US <= now_us:
                del self._ended[first]
