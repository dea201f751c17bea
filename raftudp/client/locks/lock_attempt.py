"""What both clients do to get a lock within a timeout. It has no I/O."""

from collections.abc import Callable
from typing import Final, NamedTuple

from raftudp.client.locks.lock_progress import LockProgress
from raftudp.client.locks.own_locks import OwnLocks
from raftudp.client.requests import WAIT_MS, ClientOperation, ReadChanges
from raftudp.client.results import Value
from raftudp.common.clock import boot_us
from raftudp.core.consensus.vocabulary import Cluster
from raftudp.core.store.commands import PutWithTtl
from raftudp.errors import (
    ChangesLost,
    ClientError,
    LockHeld,
    NoAnswer,
    NotDone,
    OutcomeUnknown,
    with_reason,
)

ATTEMPT_S: Final = 0.1
"""The minimum timeout of the write that takes a lock after waiting for it. Otherwise a write just
before the deadline would often be abandoned while it is executed.
"""
CLOCK_TOLERANCE_S: Final = 0.01
"""Seconds by which a call may end before its timeout and still count as timed out."""
OUTDATED_S: Final = 2 * WAIT_MS / 1_000
"""Seconds without an answer after which a timed-out wait reports the state of the lock as unknown.
A leader answers a waiting client within `WAIT_MS`, so a much longer silence is not caused by the
lock being held.
"""
_PASSING: Final = (ChangesLost, OutcomeUnknown)
"""The errors after which a client keeps trying to get a lock, if it has time left."""


class LockWanted(NamedTuple):
    """The arguments of a call of `lock`."""

    name: str
    start: Callable[[], LockProgress]
    cluster: Callable[[], Cluster | None]
    """A function that returns the client's current cluster and recovery epoch, or None if they are
    not known yet.
    """
    timeout_s: float
    own_locks: OwnLocks
    waits: bool
    """Whether to wait while another client has the lock."""


class LockAttempt:
    """One attempt to get a lock."""

    def __init__(self, wanted: LockWanted, progress: LockProgress) -> None:
        now_us = boot_us()
        timeout_us = int(wanted.timeout_s * 1_000_000)
        self.progress: Final = progress
        self._wanted = wanted
        self._deadline_us = now_us + timeout_us
        self._answered_us = now_us
        self._is_writing = False
        """Whether a write that can take the lock has no result yet."""
        self._has_unknown_write = False
        if wanted.waits:
            wanted.own_locks.line_up(progress, now_us, timeout_us)

    @property
    def may_have_lock(self) -> bool:
        """Whether a write of this attempt has taken the lock, or may still take it."""
        return self._is_writing or self._has_unknown_write or bool(self.progress.revision)

    def _left_s(self) -> float:
        return (self._deadline_us - boot_us()) / 1_000_000

    def next(self) -> tuple[float, ClientOperation | None]:
        """Return a timeout in seconds and the next request for the lock. If the request is None,
        the caller pauses for that time.
        """
        progress = self.progress
        now_us = boot_us()
        left_s = self._left_s()

        if left_s <= 0:
            if progress.has_waited:
                raise self.not_free()
            raise self.too_late()
        if progress.due_us > now_us:
            pause_s = (progress.due_us - now_us) / 1_000_000
            return min(pause_s, left_s), None

        request = progress.next_request(now_us, self._wanted.cluster())
        self._is_writing = isinstance(request, PutWithTtl)
        if progress.has_waited and self._is_writing:
            left_s = max(left_s, ATTEMPT_S)
        if isinstance(request, ReadChanges):  # the leader must not wait for a client that gave up
            wait_ms = min(request.wait_ms, int(left_s * 1_000))
            request = request._replace(wait_ms=wait_ms)
        return left_s, request

    def take(self, value: Value | ClientError) -> None:
        """Process the outcome of the latest request for the lock. Raises an error if the attempt to
        get the lock can't continue.
        """
        progress = self.progress
        self._has_unknown_write |= self._is_writing and isinstance(value, OutcomeUnknown)
        self._is_writing = False

        if not isinstance(value, ClientError):
            self._answered_us = boot_us()
            progress.receive(value, self._answered_us, self._wanted.cluster())
            if progress.is_waiting and not self._wanted.waits:
                raise self.not_free()
        elif isinstance(value, _PASSING) and self._left_s() > 0:
            progress.fail(value, boot_us())
        elif (
            progress.has_waited
            and self._left_s() <= CLOCK_TOLERANCE_S
            and not isinstance(value, OutcomeUnknown)
        ):
            raise self._not_free_after(value) from None
        elif isinstance(value, OutcomeUnknown) or (
            # the time ended before the token was read
            isinstance(value, NoAnswer)
            and progress.revision
            and self._left_s() <= CLOCK_TOLERANCE_S
        ):
            raise self.too_late() from value
        else:
            raise value

    def too_late(self) -> NotDone:
        """The error if the servers did not answer in time."""
        wanted = self._wanted
        return NotDone(
            f"not done: the servers did not answer in {wanted.timeout_s:g} s whether this client"
            f" got the lock {wanted.name!r}. If it did, the lock is released in the background"
        )

    def _not_free_after(self, error: ClientError) -> LockHeld:
        """Build the error for a wait for the lock that timed out during a request. That also
        happens in a healthy cluster, so `error` is mentioned only after `OUTDATED_S` without an
        answer.
        """
        unknown_s = (boot_us() - self._answered_us) / 1_000_000
        if unknown_s < OUTDATED_S:
            return self.not_free()

        held = LockHeld(
            f"not done: the lock {self._wanted.name!r} was held {unknown_s:.0f} s ago, and nothing"
            " is known of it since: "
        )
        return with_reason(held, error)

    def not_free(self) -> LockHeld:
        """The error if the lock did not become free."""
        progress = self.progress
        wanted = self._wanted
        lock = f"the lock {wanted.name!r}"

        if wanted.own_locks.holds(progress.key, boot_us()):
            return LockHeld(
                f"not done: this client itself holds {lock}, in another thread, task or `with`"
                " block. A lock has one holder at a time"
            )
        if not wanted.waits:
            return LockHeld(f"not done: another client holds {lock}")
        if not progress.releases_missed:
            return LockHeld(f"not done: another client held {lock} for {wanted.timeout_s:g} s")
        return LockHeld(
            f"not done: other clients held {lock} for {wanted.timeout_s:g} s. After each release"
            f" ({progress.releases_missed}) another one was faster"
        )
