"""`lease` and `keep_lease_alive`: leases that are renewed during a `with` block.

As for a lock, the time to live is counted from before the request was sent. So the holder knows
that its lease may have ended before the leader deletes the keys.
"""

import threading
from collections.abc import Callable, Generator
from datetime import timedelta
from math import inf
from typing import TYPE_CHECKING, Any, Final

from raftudp.client import calls
from raftudp.client.calls import CLOSED, value_or_raise
from raftudp.client.keys.failures import error_of
from raftudp.client.keys.keyspace import new_lease_id
from raftudp.client.locks.keeper_job import (
    GIVEN_UP_S,
    RELEASE_TIMEOUT_S,
    AskCluster,
    JobStep,
    JobSteps,
    KeeperJob,
    Pause,
    Renew,
)
from raftudp.client.locks.lock_progress import RENEWALS_PER_TTL, RETRY_US
from raftudp.client.locks.own_locks import OwnLocks
from raftudp.client.locks.thread_keeper import LostEvent
from raftudp.client.not_copied import NotCopied
from raftudp.client.requests import Question, Release
from raftudp.client.results import Executed
from raftudp.common.clock import boot_us
from raftudp.core.store.keys.commands import Failure, GrantLease, KeepLease, Receipt, RevokeLease
from raftudp.core.store.keys.leases import lease_name
from raftudp.errors import ClientError, InvalidRequest, LeaseNotFound, NotDone
from raftudp.formats.wire.client_messages import RenewalAnswer, renewal_of
from raftudp.formats.wire.forks import fork_count

if TYPE_CHECKING:  # a blocking program does not load asyncio
    import asyncio

REQUEST_TIMEOUT_S_MAXIMUM: Final = 60.0
EXISTING_INTERVAL_US_MAXIMUM: Final = 60_000_000
"""The longest time between two renewals by `keep_lease_alive`. Only a renewal shows that a lease
was revoked, so long leases are renewed this often too.
"""
_GONE: Final = "it was revoked, or has expired"
_LATE: Final = (
    "no renewal was confirmed within its `ttl`. The cluster did not answer, or this process or its"
    " event loop stood still"
)
_ENDED: Final = "its block has ended"
_FORKED: Final = "it belongs to the parent process"


class Validity:
    """The state of a lease that the client changes, and that is hidden from the lease's user."""

    def __init__(self, on_loss: Callable[[], None]) -> None:
        self._on_loss = on_loss
        self.until_us = 0
        """When the latest confirmed grant or renewal ends, on the boot clock."""
        self.why_lost: str | None = None
        self.is_relied_on = False
        """Whether a queue's job is running under this lease. If the program ends meanwhile, the
        lease is left to expire.
        """
        self._fork_count = fork_count()

    @property
    def is_forked(self) -> bool:
        """Whether this is a copy in a forked process. Only the parent process has the lease."""
        return self._fork_count != fork_count()

    def confirm(self, until_us: int) -> None:
        """Record that a grant or renewal was confirmed, which ends at `until_us`."""
        self.until_us = until_us

    def check_clock(self) -> float:
        """Return the seconds that the lease has left. If it has none, record the loss."""
        left_us = self.until_us - boot_us()
        if self.is_forked:
            self.why_lost = _FORKED
        elif left_us <= 0 and self.why_lost is None:
            self.why_lost = _LATE
        return left_us / 1_000_000 if self.why_lost is None else 0.0

    def lose(self, why: str) -> None:
        """Report the loss. The first reason stays."""
        self.why_lost = self.why_lost or why
        self._on_loss()

    def begin_job(self) -> None:
        """Record that a queue's job runs under this lease, so that the lease is not revoked."""
        self.is_relied_on = True

    def end_job(self) -> None:
        self.is_relied_on = False


class _Kept(NotCopied):
    """The state that `Lease` and `AsyncLease` share. Expiry is read from the clock, so it is
    noticed even if the thread or task that renews the lease is stalled.
    """

    lost: threading.Event | asyncio.Event

    def __init__(self, ttl_s: int, lease_id: int) -> None:
        self.id: Final[int] = lease_id
        """The ID of the lease, as in etcd's API. The shell and `etcdctl` show it in hexadecimal."""
        self.ttl: int = ttl_s
        """The time to live, in seconds."""
        self._validity = Validity(lambda: self.lost.set())  # noqa: PLW0108 (`lost` is set later)

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.id:016x} ttl={self.ttl}>"

    @property
    def _is_forked(self) -> bool:
        return self._validity.is_forked

    @property
    def left_s(self) -> float:
        """For how many seconds the lease lives at least, unless it is revoked. 0 if it is lost.
        Reading 0 makes the loss final: a late answer to a renewal does not bring the lease back.
        """
        return self._validity.check_clock()

    def _learn_ttl(self, ttl_ms: int) -> None:
        """Take the time to live of an existing lease from its first renewal."""
        self.ttl = ttl_ms // 1_000

    def check(self) -> None:
        """Raise `LeaseNotFound`, with the reason, if the lease is lost. Nothing is sent."""
        if not self.left_s:
            raise LeaseNotFound(f"the lease {self.id:016x} is lost: {self._validity.why_lost}")


class Lease(_Kept):
    """A lease that this client keeps alive. Pass it to `put`.

    See raftudp/docs/reference/keys.md#leases.
    """

    def __init__(self, ttl_s: int, lease_id: int) -> None:
        super().__init__(ttl_s, lease_id)
        self.lost: threading.Event = LostEvent(lambda: self.left_s)
        """An event that is set when the lease is lost: when no renewal was confirmed in time, which
        is before the keys expire, or when the client is closed or the `with` block ends. If another
        client revokes the lease, it is set at the next renewal. A lost lease is not renewed any
        more.
        """


class AsyncLease(_Kept):
    """As `Lease`, for asyncio."""

    def __init__(self, ttl_s: int, lease_id: int) -> None:
        from raftudp.client.locks.task_keeper import AsyncLostEvent

        super().__init__(ttl_s, lease_id)
        self.lost: asyncio.Event = AsyncLostEvent(lambda: self.left_s)
        """An event that is set when the lease is lost. See `Lease.lost`."""


def validity_of(lease: _Kept) -> Validity:
    """The state of `lease`, for the code that renews it or relies on it."""
    return lease._validity


class _LeaseJob(KeeperJob):
    """Grants, renews and revokes the lease of one `with` block."""

    def __init__(self, lease: _Kept, timeout_s: float, own_locks: OwnLocks) -> None:
        super().__init__(timeout_s)
        self._lease = lease
        self._validity = validity_of(lease)
        self._own_locks = own_locks
        self._due_us = 0
        """When the lease must be renewed."""
        self._must_revoke = False

    @property
    def is_ending(self) -> bool:
        # `close` revokes the lease, also if its block still runs.
        return True

    @property
    def end_s(self) -> float:
        # There is no use in waiting for longer than the lease lives.
        return min(max(self._confirmed_s, GIVEN_UP_S), RELEASE_TIMEOUT_S)

    @property
    def _confirmed_s(self) -> float:
        return (self._validity.until_us - boot_us()) / 1_000_000

    @property
    def _interval_us(self) -> int:
        return self._lease.ttl * 1_000_000 // RENEWALS_PER_TTL

    def client_closed(self) -> None:
        """Tell the block that its lease is lost, because the client was closed."""
        self._validity.lose("the client was closed")
        super().client_closed()

    def begin(self) -> JobSteps:
        """Grant the lease, or renew it if this job keeps an existing lease."""
        if not self._own_locks.is_closed:
            yield from self._obtain()
        if self._own_locks.is_closed:
            raise ClientError(CLOSED)

    def _obtain(self) -> JobSteps:
        lease = self._lease
        sent_us = boot_us()
        self._must_revoke = True
        try:
            yield from self._execute(GrantLease(lease.id, lease.ttl * 1_000))
        except NotDone, InvalidRequest:
            self._must_revoke = False
            raise
        yield from self._confirm_first(sent_us)

    def _confirm_first(self, sent_us: int) -> JobSteps:
        """Record the first grant or renewal, which was sent at `sent_us`. If its answer was so slow
        that a renewal is due, renew the lease before the `with` block begins.
        """
        self._confirm(sent_us)
        now_us = boot_us()
        if now_us > self._due_us and self.is_wanted:  # for example in an election
            yield from self._execute(KeepLease(self._lease.id))
            self._confirm(sent_us=now_us)

    def _execute(
        self, command: GrantLease | KeepLease, *, is_cancellable: bool = True
    ) -> Generator[JobStep, Any, Receipt]:
        """Send a command, and return its result. Raises its error."""
        answer = yield AskCluster(command, self.timeout_s, is_cancellable)
        receipt = value_or_raise(answer, Executed).receipt
        if receipt.failure:
            raise error_of(receipt.failure)
        return receipt

    def _confirm(self, sent_us: int) -> None:
        """Record that a request sent at `sent_us` has granted or renewed the lease."""
        self._validity.confirm(sent_us + self._lease.ttl * 1_000_000)
        self._due_us = sent_us + self._interval_us

    def keep(self) -> JobSteps:
        """Renew the lease periodically. A renewal may be sent up to half an interval early, to
        share a request with other leases.
        """
        lease = self._lease
        renewal = Renew(lease.id, min(lease.ttl / 2, REQUEST_TIMEOUT_S_MAXIMUM))

        while self.is_wanted:
            yield Pause(self._due_us, self._interval_us // 2)
            if not (lease.left_s and self.is_wanted):
                break

            sent_us = boot_us()
            ttl_ms = yield renewal
            if ttl_ms is None or isinstance(ttl_ms, ClientError):
                self._due_us = boot_us() + RETRY_US
                continue

            has_ended = ttl_ms == 0
            is_another_lease = ttl_ms // 1_000 != lease.ttl  # its ID was granted again
            if has_ended or is_another_lease:
                self._must_revoke = False
                self._validity.lose(_GONE)
                return
            if lease.left_s:
                self._confirm(sent_us)

        while self.is_wanted:  # the keys may still exist, and the block may still use them
            self._validity.lose(_LATE)
            yield Pause(inf)

    def end(self) -> JobSteps:
        """Revoke the lease. Without an answer, the revocation goes on in the background."""
        self._validity.lose(_ENDED)
        if self._must_revoke and not self._validity.is_relied_on:
            yield from self._revoke()

    def _revoke(self) -> JobSteps:
        yield AskCluster(
            Release(RevokeLease(self._lease.id), None), self.end_s, is_cancellable=False
        )


class _ChosenLeaseJob(_LeaseJob):
    """Keeps a lease alive whose ID the caller has chosen.

    Another client may use the same ID before this lease is granted, or after it expires. So this
    job uses the ID only from the confirmed grant until the confirmed time to live ends.
    """

    def _obtain(self) -> JobSteps:
        lease = self._lease
        sent_us = boot_us()
        yield from self._execute(GrantLease(lease.id, lease.ttl * 1_000), is_cancellable=False)
        self._must_revoke = True
        self._confirm(sent_us)
        lease.check()

    def _revoke(self) -> JobSteps:
        if (left_s := self._confirmed_s) > 0:
            release = Release(RevokeLease(self._lease.id), None, outlives_timeout=False)
            yield AskCluster(release, min(left_s, REQUEST_TIMEOUT_S_MAXIMUM), is_cancellable=False)


class _ExistingLeaseJob(_LeaseJob):
    """Renews a lease that it did not grant, and never revokes it."""

    @property
    def _interval_us(self) -> int:
        return min(super()._interval_us, EXISTING_INTERVAL_US_MAXIMUM)

    def _obtain(self) -> JobSteps:
        lease = self._lease
        sent_us = boot_us()
        renewal = renewal_of(lease_name(lease.id))
        answer = yield AskCluster(Question(renewal), self.timeout_s)
        ttl_ms = value_or_raise(answer, RenewalAnswer).ttls_ms[0]

        if ttl_ms is None:  # the leader has not applied its grant or its end yet
            receipt = yield from self._execute(KeepLease(lease.id))
            ttl_ms = receipt.numbers[0]
        if not ttl_ms:
            raise error_of(Failure.LEASE_NOT_FOUND)

        lease._learn_ttl(ttl_ms)
        yield from self._confirm_first(sent_us)


def new_lease[LeaseT: (Lease, AsyncLease)](
    kind: type[LeaseT], ttl: int | timedelta, lease_id: int, timeout_s: float, own_locks: OwnLocks
) -> tuple[KeeperJob, LeaseT]:
    """Create the keeper's job for `Client.lease`, and the lease object that the `with` block gets.
    Raises InvalidRequest.
    """
    chosen = calls.lease_id(lease_id)
    lease = kind(calls.lease_seconds(ttl), chosen or new_lease_id())
    job_class = _ChosenLeaseJob if chosen else _LeaseJob
    return job_class(lease, timeout_s, own_locks), lease


def existing_lease[LeaseT: (Lease, AsyncLease)](
    kind: type[LeaseT], existing: calls.LeaseOrId, timeout_s: float, own_locks: OwnLocks
) -> tuple[KeeperJob, LeaseT]:
    """Like `new_lease`, for `Client.keep_lease_alive`. The first renewal tells the time to live."""
    lease = kind(0, calls.lease_id(existing))
    return _ExistingLeaseJob(lease, timeout_s, own_locks), lease
