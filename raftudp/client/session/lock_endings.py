"""Continues lock writes after their caller has given up, so that no lock is left without an owner.

A write that tries to take a lock may still succeed after its caller has given up. So the session
continues to ask for its outcome, and deletes the lock's key if the write succeeded. The deletion is
conditional on the revision of that write. It is sent only in the same recovery epoch, because after
a recovery the revision may belong to another client's lock.

A write that releases a lock also continues after its caller has given up.
"""

from typing import Final, TypeGuard

from raftudp.client.requests import Release
from raftudp.client.results import Swapped, Value
from raftudp.core.store.commands import PutWithTtl, Transaction
from raftudp.errors import ClientError

ENDING_US: Final = 600_000_000
"""How long the session continues a write that takes or releases a lock after the caller's deadline.
If no answer comes, the lock expires with its time to live.
"""


def wants_lock(operation: object) -> TypeGuard[PutWithTtl]:
    """Whether this write takes a lock if it is free."""
    return isinstance(operation, PutWithTtl) and operation.token_minimum is not None


class LockEndings:
    """Tracks the writes that take or release a lock and must continue after their callers have
    given up.
    """

    def __init__(self) -> None:
        self.releases: dict[int, int] = {}
        """The lock releases whose callers still wait. Maps each operation's handle to the
        microseconds for which the release continues after its timeout; 0 if it ends at the timeout.
        """
        self.detached: dict[int, PutWithTtl | None] = {}
        """The unfinished lock writes whose callers have given up, by handle. The value is the write
        if it tries to take a lock, and None if it releases one.
        """
        self._next: list[Transaction] = []
        """The transactions, not yet submitted, that release locks which were acquired after their
        callers had given up.
        """

    def __bool__(self) -> bool:
        """Whether a release, or an attempt to take a lock whose caller has given up, is
        unfinished.
        """
        return bool(self.detached or self._next or self.releases)

    def note_release(self, handle: int, release: Release) -> None:
        """Track a release whose caller waits for it."""
        self.releases[handle] = ENDING_US if release.outlives_timeout else 0

    def forget_release(self, handle: int) -> None:
        """Stop tracking a release, because its caller gets the outcome now."""
        del self.releases[handle]

    def add(self, handle: int, write: object) -> None:
        """Track a lock write that continues after its caller has given up."""
        self.detached[handle] = write if wants_lock(write) else None

    def take_next(self) -> list[Transaction]:
        """Remove and return the queued transactions that release locks, for the session to
        submit.
        """
        transactions = self._next
        self._next = []
        return transactions

    def take_answer(self, handle: int, value: Value | ClientError) -> None:
        """Process the result of a write whose caller has given up. If the write took a lock, queue
        the release of that lock.
        """
        write = self.detached.pop(handle)
        if write is not None and isinstance(value, Swapped) and value.swapped:
            self._next.append(Transaction(((write.key, value.revision),), (), (write.key,)))

    def epoch_changed(self) -> None:
        """Discard the queued lock releases after a recovery, because their revisions may now
        identify other clients' locks.
        """
        self._next.clear()
