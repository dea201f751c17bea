"""Attempts to take a lock in a session with scripted replicas."""

from raftudp.client.locks.lock_attempt import LockAttempt, LockWanted
from raftudp.client.locks.lock_progress import LockProgress
from raftudp.client.locks.new_lock import new_lock
from raftudp.client.locks.own_locks import OwnLocks
from tests.client.world import CLUSTER


def wanted(own_locks: OwnLocks, *, waits: bool, timeout_s: float = 10) -> LockWanted:
    def start() -> LockProgress:
        return new_lock("nightly", 10, None)

    return LockWanted("nightly", start, lambda: CLUSTER, timeout_s, own_locks, waits)


def attempt_at(lock: LockProgress, timeout_s: float = 10) -> LockAttempt:
    return LockAttempt(wanted(OwnLocks(), waits=True, timeout_s=timeout_s), lock)
