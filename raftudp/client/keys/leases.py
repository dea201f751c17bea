"""`client.lease`: leases that are renewed during a `with` block, and revoked at its end.

One keeper renews all leases of a client, with one thread or task. As for a lock, the time to live
is counted from before the request was sent. So the holder knows that its lease may have ended
before the leader deletes the keys.
"""

from __future__ import annotations

import _thread
import asyncio
import threading
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from functools import partial
from math import inf
from queue import Empty, SimpleQueue
from typing import Final

from raftudp.client.calls import CLOSED
from raftudp.client.keys.calls import Keyspace, blocking, new_lease_id
from raftudp.client.locks.held_lock import GIVEN_UP_S, RELEASE_TIMEOUT_S
from raftudp.client.locks.lock_progress import RENEWALS_PER_TTL, RETRY_US
from raftudp.client.locks.lost_events import AsyncLostEvent, LostEvent
from raftudp.client.locks.own_locks import OwnLocks
from raftudp.client.not_copied import NotCopied
from raftudp.client.requests import Release
from raftudp.common.clock import boot_us
from raftudp.errors import ClientError, InvalidRequest, LeaseNotFound, NotDone
from raftudp.store.keys.commands import RevokeLease
from raftudp.wire.forks import fork_count

PAUSE_S_MAXIMUM: Final = 60.0
"""The keeper looks at the clock so often, because timers stand still in a suspended machine."""
_GONE: Final = "it was revoked, or has expired"
_LATE: Final = (
    "no renewal was confirmed within its `ttl`. The cluster did not answer, or this process or its"
    " event loop stood still"
)
_ENDED: Final = "its block has ended"
_FORKED: Final = "it belongs to the parent process"


class _Kept(NotCopied):
    """Whether a lease still lives. It depends on the clock, and not on the keeper."""

    lost: threading.Event | asyncio.Event

    def __init__(self, ttl_s: int) -> None:
        self.id: Final[int] = new_lease_id()
        """The ID, as etcd's API has it. The shell and `etcdctl` show it in hexadecimal."""
        self.ttl: Final[int] = ttl_s
        """The time to live, in seconds."""
        self._until_us = 0
        self._due_us = 0
        """When it must be renewed."""
        self._why_lost = ""
        self._fork_count = fork_count()

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.id:016x} ttl={self.ttl}>"

    @property
    def left_s(self) -> float:
        """For how many seconds the lease lives at least, unless it is revoked. 0 if it is lost."""
        left_us = self._until_us - boot_us()
        if self._fork_count != fork_count():
            self._why_lost = _FORKED
        elif left_us <= 0:
            self._why_lost = self._why_lost or _LATE  # a late answer must not bring it back
        return 0.0 if self._why_lost else left_us / 1_000_000

    def check(self) -> None:
        """Raise `LeaseNotFound`, with the reason, if the lease is lost. Nothing is sent."""
        if not self.left_s:
            raise LeaseNotFound(f"the lease {self.id:016x} is lost: {self._why_lost}")

    def _confirm(self, sent_us: int) -> None:
        """A request of this time has granted or renewed the lease."""
        self._until_us = sent_us + self.ttl * 1_000_000
        self._due_us = sent_us + self._interval_us

    @property
    def _interval_us(self) -> int:
        return self.ttl * 1_000_000 // RENEWALS_PER_TTL

    def _lose(self, why: str) -> None:
        self._why_lost = self._why_lost or why
        self.lost.set()


class Lease(_Kept):
    """A lease that this client keeps alive. Pass it to `put`. See raftudp/docs/keys.md#leases."""

    def __init__(self, ttl_s: int) -> None:
        super().__init__(ttl_s)
        self.lost: threading.Event = LostEvent(lambda: self.left_s)
        """Set when no renewal was confirmed in time, which is before the keys expire. If another
        client revokes the lease, it is set at the next renewal. Also set when the client is closed.
        A lost lease is not renewed any more.
        """


class AsyncLease(_Kept):
    """As `Lease`, for asyncio."""

    def __init__(self, ttl_s: int) -> None:
        super().__init__(ttl_s)
        self.lost: asyncio.Event = AsyncLostEvent(lambda: self.left_s)
        """As `Lease.lost`."""


def confirmed_until_us(lease: Lease) -> int:
    """The end of a lease by its latest renewal, on the boot clock."""
    return lease._until_us


class _Use:
    """For the client, a lease is like a lock that is about to end: `close` waits until it has."""

    is_held: Final = False
    is_ending: Final = True

    def __init__(self, on_close: Callable[[], None]) -> None:
        self._on_close = on_close

    def client_closed(self) -> None:
        """Tell the block, and revoke its lease."""
        self._on_close()


class _Keeper(ABC):
    """Renews the leases of one client. It runs while there are any."""

    def __init__(self, keys: Keyspace, own_locks: OwnLocks) -> None:
        self._keys = keys
        self._own_locks = own_locks
        self._lock = threading.RLock()
        self._leases: dict[int, _Kept] = {}
        """Those whose blocks run, also if they are lost."""
        self._uses: dict[int, _Use] = {}
        """The leases that may exist, until someone begins to revoke them."""
        self._is_running = False
        self._due_us: float = inf
        """No lease must be renewed earlier."""

    @abstractmethod
    def _start(self) -> None:
        """Call `_run` in a new thread or task."""

    @abstractmethod
    def _wake(self) -> None:
        """End the current pause, or the next one."""

    @abstractmethod
    async def _pause(self, seconds: float) -> None:
        """Wait for so long, or for `_wake`."""

    async def _begin(self, lease: _Kept, timeout_s: float) -> None:
        """Grant a lease, and renew it from now on."""
        lease._confirm(boot_us())
        if self._own_locks.is_closed:
            raise ClientError(CLOSED)
        use = self._uses[lease.id] = _Use(partial(self._client_closed, lease))
        self._own_locks.add(use)
        try:
            await self._keys.grant(lease.ttl, lease.id, timeout=timeout_s)
        except (NotDone, InvalidRequest):
            self._forget(lease)
            raise
        if (now_us := boot_us()) > lease._due_us:  # for example because of an election
            await self._keys.keep_alive(lease.id, timeout=timeout_s)
            lease._confirm(now_us)
        with self._lock:
            self._leases[lease.id] = lease
            if lease._due_us < self._due_us or not self._is_running:
                self._due_us = min(self._due_us, lease._due_us)
                self._notify()
        if self._own_locks.is_closed:  # perhaps before the keeper knew this lease
            raise ClientError(CLOSED)

    async def _end(self, lease: _Kept) -> None:
        """The block has ended, or was not entered. Without an answer, the revocation goes on in the
        background.
        """
        if lease._fork_count != fork_count():
            return
        with self._lock:
            was_kept = self._leases.pop(lease.id, None) is not None
            if not self._leases:
                self._wake()
        wait_s = min(lease.left_s, RELEASE_TIMEOUT_S) if was_kept else 0
        lease._lose(_ENDED)
        await self._revoke([lease], max(wait_s, GIVEN_UP_S))

    async def _revoke(self, leases: Iterable[_Kept], timeout_s: float) -> None:
        uses = {one.id: use for one in leases if (use := self._uses.pop(one.id, None))}
        try:
            with suppress(ClientError):  # the client has ended, and the leases expire
                releases = [Release(RevokeLease(lease_id), None) for lease_id in uses]
                await self._keys.results_of(releases, timeout_s)
        finally:
            for use in uses.values():
                self._own_locks.remove(use)

    def _forget(self, lease: _Kept) -> None:
        """The lease does not exist, so it needs no revocation."""
        if use := self._uses.pop(lease.id, None):
            self._own_locks.remove(use)

    def _client_closed(self, lease: _Kept) -> None:
        lease._lose("the client was closed")
        with self._lock, suppress(ClientError):
            self._notify()

    def _notify(self) -> None:
        if self._is_running:
            self._wake()
        else:
            self._start()
            self._is_running = True

    async def _run(self) -> None:
        while True:
            with self._lock:
                if not self._leases:
                    self._is_running = False
                    return
            if self._own_locks.is_closed:
                with self._lock:
                    leases, self._leases = [*self._leases.values()], {}
                await self._revoke(leases, RELEASE_TIMEOUT_S)
            elif (wait_us := self._due_us - boot_us()) > 0:
                await self._pause(min(wait_us / 1_000_000, PAUSE_S_MAXIMUM))
            else:
                await self._renew()

    async def _renew(self) -> None:
        """Renew the leases that are due, and those that are due soon. So they share requests."""
        with self._lock:
            alive = [lease for lease in self._leases.values() if lease.left_s]
            self._due_us = inf
        sent_us = boot_us()
        due = {one.id: one for one in alive if one._due_us - one._interval_us // 2 <= sent_us}
        # A request that hangs must not keep the other leases from their next renewal.
        timeout_s = min([lease.ttl / 2 for lease in alive] + [PAUSE_S_MAXIMUM])
        try:
            results = await self._keys.renew([*due], timeout=timeout_s)
        except ClientError as error:  # the client is closed
            results = dict.fromkeys(due, error)
        for lease_id, lease in due.items():
            result = results.get(lease_id)
            if result is None or isinstance(result, ClientError):
                lease._due_us = boot_us() + RETRY_US
            elif not result.ttl:
                self._forget(lease)
                lease._lose(_GONE)
            elif lease.left_s:
                lease._confirm(sent_us)
        with self._lock:
            self._due_us = min([self._due_us, *(one._due_us for one in alive if one.left_s)])


class ThreadKeeper(_Keeper):
    """The keeper of a `Client`."""

    def __init__(self, keys: Keyspace, own_locks: OwnLocks) -> None:
        super().__init__(keys, own_locks)
        self._woken: SimpleQueue[None] = SimpleQueue()

    @contextmanager
    def keep(self, ttl_s: int, timeout_s: float) -> Iterator[Lease]:
        """See `Client.lease`."""
        lease = Lease(ttl_s)
        try:
            blocking(self._begin(lease, timeout_s))
            yield lease
        finally:
            blocking(self._end(lease))

    def _start(self) -> None:
        try:
            # Ctrl-C in `Thread.start` can become a RuntimeError, or block the new thread for ever.
            _thread.start_new_thread(lambda: blocking(self._run()), ())
        except RuntimeError as error:  # for example while Python shuts down
            raise ClientError(f"not done: a lease needs a thread: {error}") from None

    def _wake(self) -> None:
        if self._woken.empty():
            self._woken.put(None)

    async def _pause(self, seconds: float) -> None:
        with suppress(Empty):
            self._woken.get(timeout=seconds)


class TaskKeeper(_Keeper):
    """The keeper of an `AsyncClient`."""

    def __init__(self, keys: Keyspace, own_locks: OwnLocks) -> None:
        super().__init__(keys, own_locks)
        self._woken = asyncio.Event()

    @asynccontextmanager
    async def keep(self, ttl_s: int, timeout_s: float) -> AsyncIterator[AsyncLease]:
        """See `AsyncClient.lease`."""
        lease = AsyncLease(ttl_s)
        try:
            await self._begin(lease, timeout_s)
            yield lease
        finally:
            await self._end(lease)

    def _start(self) -> None:
        self._task = asyncio.create_task(self._run())
        self._task.add_done_callback(self._task_ended)

    def _task_ended(self, task: asyncio.Task[None]) -> None:
        """`asyncio.run` cancels all tasks when it ends. Blocks and `close` may run after that."""
        if task.cancelled():
            self._is_running, self._due_us = False, 0

    def _wake(self) -> None:
        self._woken.set()

    async def _pause(self, seconds: float) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._woken.wait()
        self._woken.clear()
