"""The client for asyncio. It runs the session in the thread of the event loop."""

import asyncio
import builtins
import threading
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, suppress
from datetime import timedelta
from functools import cached_property, partial
from typing import Any, Final, Self, overload

from raftudp.client import calls, methods
from raftudp.client.calls import (
    DIAGNOSIS_TIMEOUT_S,
    LOCK_TTL_S,
    MEMBER_TIMEOUT_S,
    NO_CONDITION,
    STATUS_TIMEOUT_S,
    Expected,
    LeaseOrId,
    NoCondition,
)
from raftudp.client.change_scope import CURRENT_SCOPE
from raftudp.client.client_base import ClientBase, follow_up
from raftudp.client.connection.link import Link
from raftudp.client.deletion import Deletion
from raftudp.client.inspection.comparison import Comparison
from raftudp.client.keys import Keyspace, LeaseInfo
from raftudp.client.keys.keyspace import ResultReceiver
from raftudp.client.keys.leases import AsyncLease, existing_lease, new_lease
from raftudp.client.keys.presence import PresenceJob
from raftudp.client.keys.watches import new_watch
from raftudp.client.locks.async_leader import run_as_leader_async
from raftudp.client.locks.async_lock import AsyncLock
from raftudp.client.locks.blocks import AsyncKeptBlock
from raftudp.client.locks.held_lock import AsyncHeld
from raftudp.client.locks.keeper_job import KeeperJob
from raftudp.client.locks.lock_progress import Holder
from raftudp.client.locks.own_locks import OwnLocks
from raftudp.client.locks.task_keeper import TaskKeeper
from raftudp.client.queues.async_queue import AsyncJobQueue
from raftudp.client.queues.queue_keys import QueueKeys
from raftudp.client.requests import ClientOperation, Release, TimedQuestions
from raftudp.client.results import (
    Administered,
    Deleted,
    Dump,
    FeatureLevel,
    Items,
    Listing,
    PrefixDeleted,
    Renewed,
    Reported,
    ServerReport,
    Swapped,
    Transacted,
    Value,
    Written,
)
from raftudp.client.session.client_session import Completion
from raftudp.client.slots import Slots
from raftudp.client.typed.async_view import AsyncTypedView
from raftudp.client.watches.async_watches import AsyncMirror, AsyncWatch
from raftudp.common.clock import monotonic_us
from raftudp.common.python_advice import BEGUN_ANEW
from raftudp.core.consensus.vocabulary import Cluster
from raftudp.core.store.keys.items import Item
from raftudp.diagnosis.reports import Explanation
from raftudp.errors import ClientError
from raftudp.formats.wire.admin_messages import DiagnosisAnswer, HistoryAnswer
from raftudp.formats.wire.forks import fork_count, keep_inherited
from raftudp.limits import INTEGER_MAXIMUM, LONG_CALLS_AT_A_TIME

TIMER_S_MINIMUM: Final = 0.001
"""Shortest delay of a timer, in seconds. Some event loops round delays to milliseconds, so a
shorter timer would fire at once.
"""
SETTLE_S: Final = 0.25
"""The longest time that a cancelled caller waits for its lock, lease or key to be released."""
CLOSE_S: Final = 3.0
"""How long a client that is closed waits for answers that show whether its locks are released."""
POLL_S: Final = 0.002
"""Seconds between two checks whether the client's locks are released."""
OTHER_LOOP: Final = (
    "this AsyncClient is used by another event loop, which is still open. Create a client for each"
    " loop, or share a `Client` between threads"
)
NO_LOOP: Final = (
    "an AsyncClient needs a running event loop of asyncio. In a forked process, start a new one"
    " with `asyncio.run`"
)


class AsyncClient(ClientBase):
    """Like `Client`, for asyncio.

        async with AsyncClient(["127.0.0.1:6000"], key_file="key") as client:
            await client.put("a", "1")

    Requests of one event-loop iteration are sent together. A call that is cancelled ends as if its
    time were over: a write may have been executed, and is not repeated.

    It can be created at module level. It takes its event loop at the first call, and another one
    after that loop was closed or the process was forked.
    """

    _loop: asyncio.AbstractEventLoop

    def _start(self) -> Link:
        self._raftudp_has_loop = False
        self._raftudp_attaching: dict[int, threading.RLock] = {}
        """One thread lock per process, by `fork_count`, held while the client attaches to an event
        loop. A forked child needs its own, because the parent's may stay locked for ever.
        """
        self._raftudp_keeper: TaskKeeper | None = None

        self._link = self._open_link(self._wake)
        self._outcomes: dict[int, asyncio.Future[Value | ClientError]] = {}
        self._raftudp_receivers: dict[int, ResultReceiver] = {}
        """Callbacks for the results of operations that no task awaits, by handle."""

        self._next_turn: asyncio.Handle | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._timer_due_us = 0

        self._is_closed = False
        self._why_closed = calls.CLOSED
        self._is_link_closed = False
        return self._link

    def _raftudp_attach(self) -> None:
        """Prepare an open client for calls from this process, and from the running event loop."""
        if self._is_closed:
            return
        try:
            loop = asyncio.get_running_loop()
        except RuntimeError:  # for example in `begin_anew`, which needs none
            loop = None
        if self._link.is_forked or not self._raftudp_has_loop or loop is not self._loop:
            # If loops of several threads come at once, only one may get the session.
            with self._raftudp_attaching.setdefault(fork_count(), threading.RLock()):
                self._raftudp_take_loop(loop)

    def _raftudp_take_loop(self, loop: asyncio.AbstractEventLoop | None) -> None:
        if self._link.is_forked:
            link = self._open_link(self._wake, inherited=self._link)
            self._end_after_fork()
            self._raftudp_receivers = {}
            self._link = link

        if loop is None:
            return

        if self._raftudp_has_loop:
            if loop is self._loop:
                return
            if not self._loop.is_closed():
                raise ClientError(OTHER_LOOP)
            for handle in (*self._outcomes, *self._raftudp_receivers):
                self._link.session.cancel(handle)
            self._raftudp_leave_loop()

        self._loop = loop
        self._raftudp_has_loop = True
        loop.add_reader(self._link.socket.fileno(), self._turn)
        self._next_turn = loop.call_soon(self._turn)

    def _raftudp_leave_loop(self) -> None:
        """Drop the calls, timers and `async with` blocks that belong to the client's previous event
        loop. This client no longer renews the locks and leases of those blocks.
        """
        handles = [*self._outcomes, *self._raftudp_receivers]
        self._raftudp_receivers = dict.fromkeys(handles, lambda _outcome: None)
        self._own_locks = OwnLocks()
        self._outcomes = {}
        self._next_turn = self._timer = self._raftudp_keeper = None
        self._raftudp_has_loop = False
        vars(self).pop("_raftudp_keys", None)  # its slots may be taken

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Close the client. Pending calls raise ClientError. The `lost` event of each held lock is
        set, as by `Client.close`. The running jobs of a queue are cancelled first.
        """
        await self._raftudp_close_after_jobs()

    async def _raftudp_close_after_jobs(self) -> None:
        is_delayed = False
        try:
            if self._raftudp_work:
                delays = [
                    work.delays_close(self._raftudp_close_after_jobs) for work in self._raftudp_work
                ]
                is_delayed = any(await asyncio.gather(*delays))
        finally:
            if not is_delayed:
                await self._raftudp_close()

    async def _raftudp_close(self) -> None:
        if self._is_closed:
            return
        if self._link.is_forked or not self._raftudp_has_loop or self._loop.is_closed():
            self._raftudp_attach()

        self._is_closed = True
        self._own_locks.close()
        self._link.session.abandon(calls.CLOSED, releases_locks=True)
        self._complete(self._link.session.take_completions())
        self._end_calls(calls.CLOSED)

        try:
            await self._wait_while(lambda: self._is_ending_locks, CLOSE_S)
        finally:
            self._own_locks.on_end = self._lock_ended
            self._close_link()

    def _lock_ended(self) -> None:
        """Close the socket of a closed client if no lock or lease needs it any more. This runs
        whenever a `KeeperJob` ends after `close`.
        """
        if not self._is_ending_locks:
            self._close_link()

    def _close_link(self) -> None:
        """Close the socket. If an `async with` block still holds a lock, the socket stays open
        until that block ends.
        """
        if self._own_locks.are_held or self._is_link_closed:
            return
        self._is_link_closed = True
        for handle in (self._next_turn, self._timer):
            if handle is not None:
                handle.cancel()
        self._abandon(calls.CLOSED)

    def _end_calls(self, why: str) -> None:
        for outcome in self._outcomes.values():
            if not outcome.done():
                outcome.set_result(ClientError(why))
        for receive in self._raftudp_receivers.values():
            receive(ClientError(why))
        self._raftudp_receivers = dict.fromkeys(self._raftudp_receivers, lambda _outcome: None)

    def _end_after_fork(self) -> None:
        """In a forked child, abandon the inherited connection and calls without disturbing the
        parent.

        Parent and child share the socket, and perhaps the event loop's selector. If the child read
        from the socket or unregistered it, the parent would miss datagrams. So the socket stays
        open and unused until the child ends.
        """
        if self._raftudp_has_loop and not self._loop.is_closed():
            keep_inherited(self._loop)
            self._end_calls(calls.FORKED)
        self._raftudp_leave_loop()
        self._link.socket.detach()

    def _begin_anew(self) -> None:
        self._require_open()
        self._directory.forget_clusters()
        link = self._open_link(self._wake)
        link.session.terms.is_followed = self._link.session.terms.is_followed
        self._abandon(BEGUN_ANEW)
        self._link = link
        if self._raftudp_has_loop and not self._loop.is_closed():
            self._loop.add_reader(link.socket.fileno(), self._turn)

    def _abandon(self, why: str) -> None:
        """End the session's calls, and close its socket."""
        if self._raftudp_has_loop:
            self._loop.remove_reader(self._link.socket.fileno())
        self._link.close()
        self._link.session.abandon(why)
        self._complete(self._link.session.take_completions())

    def _complete(self, completions: Iterable[Completion]) -> None:
        for handle, value in completions:
            if (outcome := self._outcomes.pop(handle, None)) is None:
                self._raftudp_receivers.pop(handle)(value)
            elif not outcome.done():
                outcome.set_result(value)

    # -- keys and values --------------------------------------------------------------------------

    async def put(
        self,
        key: str | bytes,
        value: str | bytes,
        *,
        ttl: float | timedelta | None = None,
        lease: LeaseOrId | None = None,
        keep_lease: bool = False,
        must_exist: bool = False,
        timeout: float | None = None,
    ) -> Written:
        """Write a key, perhaps for a limited time. See `Client.put`."""
        return await methods.put(
            self,
            key,
            value,
            ttl=ttl,
            lease=lease,
            keep_lease=keep_lease,
            must_exist=must_exist,
            timeout=timeout,
        )

    async def get(
        self,
        key: str | bytes,
        *,
        revision: int | None = None,
        stale: bool = False,
        timeout: float | None = None,
    ) -> Item | None:
        """The value and revision of `key`; None if it is absent. See `Client.get`."""
        return await methods.get(self, key, revision=revision, stale=stale, timeout=timeout)

    async def delete(
        self,
        key: str | bytes,
        *,
        expected: Expected | NoCondition = NO_CONDITION,
        timeout: float | None = None,
    ) -> Deleted:
        """Delete a key. See `Client.delete`."""
        return await methods.delete(self, key, expected=expected, timeout=timeout)

    async def delete_prefix(
        self, prefix: str | bytes, *, timeout: float | None = None
    ) -> PrefixDeleted:
        """Delete all keys that begin with `prefix`, at once. See `Client.delete_prefix`."""
        return await methods.delete_prefix(self, prefix, timeout=timeout)

    async def compare_and_set(
        self,
        key: str | bytes,
        expected: Expected,
        value: str | bytes,
        *,
        ttl: float | timedelta | None = None,
        lease: LeaseOrId | None = None,
        keep_lease: bool = False,
        timeout: float | None = None,
    ) -> Swapped:
        """Write a key if it has the value or revision `expected`. See `Client.compare_and_set`."""
        return await methods.compare_and_set(
            self, key, expected, value, ttl=ttl, lease=lease, keep_lease=keep_lease, timeout=timeout
        )

    async def renew(
        self,
        key: str | bytes,
        revision: int,
        ttl: float | timedelta,
        *,
        timeout: float | None = None,
    ) -> Renewed:
        """Start the time to live of `key` again. See `Client.renew`."""
        return await methods.renew(self, key, revision, ttl, timeout=timeout)

    async def lifetime(self, key: str | bytes, *, timeout: float | None = None) -> float | None:
        """How many seconds `key` lives at most. See `Client.lifetime`."""
        return await methods.lifetime(self, key, timeout=timeout)

    async def transact(
        self,
        expect: Mapping[Any, Expected] | None = None,
        put: Mapping[Any, str | bytes] | None = None,
        delete: Iterable[str | bytes] = (),
        *,
        lease: LeaseOrId | None = None,
        timeout: float | None = None,
    ) -> Transacted:
        """Make all changes at once, or none. See `Client.transact`."""
        return await methods.transact(self, expect, put, delete, lease=lease, timeout=timeout)

    async def call(self, command: str | bytes, *, timeout: float | None = None) -> bytes:
        """Execute a command of your own state machine, once. See `Client.call`."""
        return await methods.call(self, command, timeout=timeout)

    async def ask(
        self, query: str | bytes, *, stale: bool = False, timeout: float | None = None
    ) -> bytes:
        """The answer of your own state machine to a query. See `Client.ask`."""
        return await methods.ask(self, query, stale=stale, timeout=timeout)

    async def update(
        self,
        key: str | bytes,
        function: Callable[[bytes | None], str | bytes | Deletion | None],
        *,
        ttl: float | timedelta | None = None,
        keep_lease: bool | None = None,
        timeout: float | None = None,
    ) -> Item | None:
        """Replace the value by `function(value)`. See `Client.update`."""
        return await methods.update(
            self, key, function, ttl=ttl, keep_lease=keep_lease, timeout=timeout
        )

    async def increment(
        self,
        key: str | bytes,
        by: int = 1,
        *,
        ttl: float | timedelta | None = None,
        timeout: float | None = None,
    ) -> int:
        """Add `by` to a counter, and return its new value. See `Client.increment`."""
        return await methods.increment(self, key, by, ttl=ttl, timeout=timeout)

    async def count(self, prefix: str | bytes = "", *, timeout: float | None = None) -> int:
        """The number of keys that begin with `prefix`. This is much faster than a list."""
        return await methods.count(self, prefix, timeout=timeout)

    async def list(
        self,
        prefix: str | bytes = "",
        *,
        after: str | bytes | None = None,
        limit: int | None = None,
        revision: int | None = None,
        stale: bool = False,
        timeout: float | None = None,
    ) -> Items:
        """The keys that begin with `prefix`, in order. See `Client.list`."""
        return await methods.list_keys(
            self, prefix, after=after, limit=limit, revision=revision, stale=stale, timeout=timeout
        )

    async def list_names(
        self,
        prefix: str | bytes = "",
        *,
        after: str | bytes | None = None,
        limit: int | None = None,
        revision: int | None = None,
        stale: bool = False,
        timeout: float | None = None,
    ) -> builtins.list[bytes]:
        """As `list`, but only the names of the keys. The replicas don't send the values."""
        return await methods.list_names(
            self, prefix, after=after, limit=limit, revision=revision, stale=stale, timeout=timeout
        )

    async def read_page(
        self,
        prefix: str | bytes,
        after: bytes | None = None,
        *,
        limit: int | None = None,
        size_bytes: int = 0,
        revision: int | None = None,
        server: str | None = None,
        timeout: float | None = None,
    ) -> Listing:
        """Read one page of the keys that begin with `prefix`. See `Client.read_page`."""
        return await methods.read_page(
            self,
            prefix,
            after,
            limit=limit,
            size_bytes=size_bytes,
            revision=revision,
            server=server,
            timeout=timeout,
        )

    def watch(
        self,
        prefix: str | bytes = "",
        *,
        exact: bool = False,
        after: str | int | None = None,
        timeout: float | None = None,
    ) -> AsyncWatch:
        """The keys that begin with `prefix`, and then each change of them. See `Client.watch`."""
        timeout_s = calls.call_timeout(timeout, self._timeout_s)
        return AsyncWatch(self._result_of, new_watch(prefix, after, exact=exact), timeout_s)

    def mirror(
        self,
        prefix: str | bytes = "",
        *,
        on_change: Callable[[dict[bytes, bytes]], object] | None = None,
        wait: bool = True,
        timeout: float | None = None,
    ) -> AsyncMirror:
        """A mapping that updates itself, for `async with` or `await`. See `Client.mirror`."""
        return AsyncMirror(lambda: self.watch(prefix, timeout=timeout), on_change, wait=wait)

    @overload
    def view[T](self, prefix: str | bytes, kind: type[T]) -> AsyncTypedView[T]: ...

    @overload
    def view(self, prefix: str | bytes, kind: object) -> AsyncTypedView[Any]: ...

    def view(self, prefix: str | bytes, kind: object) -> AsyncTypedView[Any]:
        """The keys that begin with `prefix`, with values of the type `kind`. See `Client.view`."""
        return AsyncTypedView(self, prefix, kind)

    @overload
    def queue[T](
        self,
        prefix: str | bytes,
        kind: type[T],
        *,
        attempts: int = 3,
        retry_delay: float | timedelta = 5.0,
        ttl: int | timedelta = 60,
    ) -> AsyncJobQueue[T]: ...

    @overload
    def queue(
        self,
        prefix: str | bytes,
        kind: object,
        *,
        attempts: int = 3,
        retry_delay: float | timedelta = 5.0,
        ttl: int | timedelta = 60,
    ) -> AsyncJobQueue[Any]: ...

    def queue(
        self,
        prefix: str | bytes,
        kind: object,
        *,
        attempts: int = 3,
        retry_delay: float | timedelta = 5.0,
        ttl: int | timedelta = 60,
    ) -> AsyncJobQueue[Any]:
        """A queue of jobs of the type `kind`, in the keys below `prefix`. See `Client.queue`."""
        return AsyncJobQueue(
            QueueKeys(self, prefix, kind, attempts=attempts, retry_delay=retry_delay, ttl=ttl), kind
        )

    def present(
        self,
        key: str | bytes,
        value: str | bytes,
        *,
        ttl: float | timedelta = LOCK_TTL_S,
        timeout: float | None = None,
    ) -> AbstractAsyncContextManager[None]:
        """Keep a key during an `async with` block. See `Client.present`."""
        timeout_s = calls.call_timeout(timeout, self._timeout_s)
        return self._raftudp_block(lambda: (PresenceJob(key, value, ttl, timeout_s), None))

    async def run_as_leader[T](
        self,
        name: str,
        function: Callable[[AsyncHeld], Awaitable[T]],
        *,
        ttl: float | timedelta = LOCK_TTL_S,
        owner: str | None = None,
    ) -> T | None:
        """Wait for the lock `name`, and run `function(held)`, like `Client.run_as_leader`. The
        function is cancelled if SIGTERM arrives while the lock is held. It is also cancelled if the
        lock is lost or the client is closed, unless its own task awaits `held.lost.wait()`.
        """
        return await run_as_leader_async(self.lock(name, ttl=ttl, owner=owner), function)

    def lock(
        self,
        name: str,
        *,
        ttl: float | timedelta = LOCK_TTL_S,
        timeout: float | None = None,
        wait: bool = True,
        owner: str | None = None,
        hold: float | timedelta = 0.0,
    ) -> AsyncLock:
        """A lock that only one client can hold at a time, for `async with`. See `Client.lock`."""
        timeout_s, waits = calls.lock_timeout(timeout, self._timeout_s, wait=wait)
        return AsyncLock(
            lambda: self._keeper,
            self._cluster,
            name,
            timeout_s,
            waits=waits,
            ttl=ttl,
            owner=owner,
            hold=hold,
        )

    def _cluster(self) -> Cluster | None:
        return self._link.cluster

    async def holder(self, name: str, *, timeout: float | None = None) -> Holder | None:
        """Who holds the lock `name`; None if nobody does."""
        return await methods.holder(self, name, timeout=timeout)

    # -- leases -----------------------------------------------------------------------------------

    def lease(
        self, ttl: int | timedelta = 10, *, lease_id: int = 0, timeout: float | None = None
    ) -> AbstractAsyncContextManager[AsyncLease]:
        """A lease that is kept alive during an `async with` block. See `Client.lease`."""
        timeout_s = calls.call_timeout(timeout, self._timeout_s)
        return self._raftudp_block(
            lambda: new_lease(AsyncLease, ttl, lease_id, timeout_s, self._own_locks)
        )

    def keep_lease_alive(
        self, lease: LeaseOrId, *, timeout: float | None = None
    ) -> AbstractAsyncContextManager[AsyncLease]:
        """Renew an existing lease during an `async with` block. See `Client.keep_lease_alive`."""
        timeout_s = calls.call_timeout(timeout, self._timeout_s)
        return self._raftudp_block(
            lambda: existing_lease(AsyncLease, lease, timeout_s, self._own_locks)
        )

    def _raftudp_block[T](
        self, new_job: Callable[[], tuple[KeeperJob, T]]
    ) -> AbstractAsyncContextManager[T]:
        return AsyncKeptBlock(lambda: self._keeper, new_job)

    @property
    def _keeper(self) -> TaskKeeper:
        self._raftudp_attach()
        if self._raftudp_keeper is None:
            self._raftudp_keeper = TaskKeeper(
                self._begin_for,
                self._own_locks,
                require_open=self._require_open,
                settle=self._raftudp_settle,
            )
        return self._raftudp_keeper

    async def grant_lease(
        self, ttl: int | timedelta, *, lease_id: int = 0, timeout: float | None = None
    ) -> LeaseInfo:
        """Create a lease that nothing renews. See `Client.grant_lease`."""
        return await methods.grant_lease(self, ttl, lease_id=lease_id, timeout=timeout)

    async def renew_lease(self, lease: LeaseOrId, *, timeout: float | None = None) -> LeaseInfo:
        """Start the time to live of a lease again. Raises LeaseNotFound if it has ended."""
        return await methods.renew_lease(self, lease, timeout=timeout)

    async def revoke_lease(self, lease: LeaseOrId, *, timeout: float | None = None) -> int:
        """End a lease, and delete its keys. See `Client.revoke_lease`."""
        return await methods.revoke_lease(self, lease, timeout=timeout)

    async def lease_info(
        self, lease: LeaseOrId, keys: bool = False, *, timeout: float | None = None
    ) -> LeaseInfo:
        """Return a lease's granted and remaining time to live, and its keys if `keys` is true.
        Raises LeaseNotFound if it has ended.
        """
        return await methods.lease_info(self, lease, keys, timeout=timeout)

    async def leases(self, *, timeout: float | None = None) -> builtins.list[int]:
        """The IDs of all leases in the cluster."""
        return await methods.leases(self, timeout=timeout)

    # -- servers ----------------------------------------------------------------------------------

    async def status(
        self, *, timeout: float | None = STATUS_TIMEOUT_S
    ) -> builtins.list[ServerReport]:
        """The status of each server. See `Client.status`."""
        return await methods.status(self, timeout=timeout)

    async def explain(self, *, timeout: float | None = STATUS_TIMEOUT_S) -> Explanation:
        """Diagnose whether the cluster works, and if not, why. See `Client.explain`."""
        return await methods.explain(self, timeout=timeout)

    async def feature_level(self, *, timeout: float | None = STATUS_TIMEOUT_S) -> FeatureLevel:
        """Which features the cluster may use. See `Client.feature_level`."""
        return await methods.feature_level(self, timeout=timeout)

    async def raise_feature_level(self, *, timeout: float | None = None) -> Administered:
        """Enable all features of this version. See `Client.raise_feature_level`."""
        return await methods.raise_feature_level(self, timeout=timeout)

    async def ask_diagnosis(
        self, servers: Iterable[str], *, timeout: float = DIAGNOSIS_TIMEOUT_S
    ) -> Mapping[str, DiagnosisAnswer]:
        """What these servers know about their machines. See `Client.ask_diagnosis`."""
        return await methods.ask_diagnosis(self, servers, timeout=timeout)

    async def ask_history(
        self,
        servers: Iterable[str],
        *,
        last_index: int = INTEGER_MAXIMUM,
        entries_maximum: int = 0,
        with_summaries: bool = False,
        timeout: float = DIAGNOSIS_TIMEOUT_S,
    ) -> Mapping[str, HistoryAnswer]:
        """The latest events and log entries of these servers. See `Client.ask_history`."""
        return await methods.ask_history(
            self,
            servers,
            last_index=last_index,
            entries_maximum=entries_maximum,
            with_summaries=with_summaries,
            timeout=timeout,
        )

    async def compare(self, *, timeout: float | None = None) -> Comparison:
        """Whether all replicas hold the same data. See `Client.compare`."""
        return await methods.compare(self, timeout=timeout)

    async def ask_status(
        self, servers: Sequence[str], *, timeout: float
    ) -> Mapping[str, Reported | ClientError]:
        """The status of these servers, or an error for each. See `Client.ask_status`."""
        return await methods.ask_status(self, servers, timeout=timeout)

    async def store(
        self, server: str, prefix: str | bytes = "", *, timeout: float | None = None
    ) -> Dump:
        """The keys in one server's own store. See `Client.store`."""
        return await methods.store(self, server, prefix, timeout=timeout)

    async def stop(self, server: str, *, timeout: float | None = None) -> Administered:
        """Stop the process of one server, which is given by name or as `HOST:PORT`."""
        return await methods.stop(self, server, timeout=timeout)

    async def transfer(
        self, name: str | None = None, *, timeout: float | None = None
    ) -> Administered:
        """Transfer leadership to `name`, or to a follower that the leader chooses."""
        return await methods.transfer(self, name, timeout=timeout)

    async def remove_member(
        self, name: str, *, timeout: float | None = MEMBER_TIMEOUT_S
    ) -> Administered:
        """Remove a member. See `Client.remove_member`."""
        return await methods.remove_member(self, name, timeout=timeout)

    async def add_member(
        self, name: str, *, timeout: float | None = MEMBER_TIMEOUT_S
    ) -> Administered:
        """Allow a removed server to join again. Returns when this is committed."""
        return await methods.add_member(self, name, timeout=timeout)

    # -- the event loop ---------------------------------------------------------------------------

    @cached_property
    def _raftudp_keys(self) -> Keyspace:
        long_comparisons = Slots(LONG_CALLS_AT_A_TIME)
        return Keyspace(
            self._result_of,
            self._timeout_s,
            self._cluster,
            long_comparisons,
            self._results_of,
            begin=self._begin_for,
        )

    async def _raftudp_sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    def _raftudp_new_event(self) -> asyncio.Event:
        return asyncio.Event()

    async def _raftudp_wait(self, event: asyncio.Event, seconds: float) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await event.wait()

    async def _raftudp_run_slow[T](self, function: Callable[[], T]) -> T:
        return await asyncio.to_thread(function)

    def _raftudp_link(self) -> Link:
        self._require_open()
        return self._link

    def _raftudp_separate(self) -> AsyncClient:
        separate = AsyncClient.__new__(AsyncClient)
        separate._raftudp_open(partial(self._raftudp_link().separate))
        return separate

    async def _ask_servers(self, questions: TimedQuestions) -> dict[str, Value | ClientError]:
        self._require_open()
        self._link.require_cluster_key()
        asked = {
            str(question.server): self._outcomes[self._begin(question, timeout_s)]
            for question, timeout_s in questions
        }
        return dict(zip(asked, await asyncio.gather(*asked.values()), strict=True))

    async def _result_of(self, operation: ClientOperation, timeout_s: float) -> Value | ClientError:
        if (scope := CURRENT_SCOPE.get()) is not None:
            operation = scope.bind(self, operation)

        handle = self._begin(operation, timeout_s)
        outcome = self._outcomes[handle]
        try:
            return await outcome
        except asyncio.CancelledError:
            if self._outcomes.get(handle) is outcome:  # otherwise it has ended
                self._cancel(handle)
            raise

    async def _results_of(
        self, operations: Sequence[ClientOperation], timeout_s: float
    ) -> builtins.list[Value | ClientError]:
        """Run operations at the same time. All are submitted before the caller can be cancelled."""
        handles = [self._begin(operation, timeout_s) for operation in operations]
        outcomes = [self._outcomes[handle] for handle in handles]
        try:
            return [await outcome for outcome in outcomes]
        except asyncio.CancelledError:
            for handle, outcome in zip(handles, outcomes, strict=True):
                if self._outcomes.get(handle) is outcome:
                    self._cancel(handle)
            raise

    def _begin_for(
        self, operation: ClientOperation, timeout_s: float, receive: ResultReceiver
    ) -> Callable[[], None]:
        """Start an operation whose outcome goes to the callback `receive`. Returns a function that
        cancels the operation. See `Keyspace.begin`.
        """
        return partial(self._raftudp_withdraw, self._begin(operation, timeout_s, receive), receive)

    def _raftudp_withdraw(self, handle: int, receive: ResultReceiver) -> None:
        if self._raftudp_receivers.get(handle) is receive:  # otherwise it has ended
            self._cancel(handle)

    def _cancel(self, handle: int) -> None:
        """Cancel an operation. The next run of the session frees the operation, and can then send a
        request that has waited for room in the send window.
        """
        self._link.session.cancel(handle)
        if self._next_turn is None and not self._loop.is_closed():
            self._next_turn = self._loop.call_soon(self._turn)

    async def _raftudp_settle(self, job: KeeperJob) -> None:
        """Wait up to `SETTLE_S` for the cleanup after a caller was cancelled: until `job` has
        ended, and the session has released any lock that an abandoned write has taken.
        """
        session = self._link.session
        await self._wait_while(lambda: not job.has_ended or session.is_ending_locks, SETTLE_S)

    @property
    def _is_ending_locks(self) -> bool:
        return self._own_locks.are_ending or self._link.session.is_ending_locks

    async def _wait_while(self, is_needed: Callable[[], bool], timeout_s: float) -> None:
        """Wait for the release of locks, for at most `timeout_s` seconds. If the caller is
        cancelled meanwhile, the cancellation is raised only after the wait. Otherwise
        `asyncio.run`, which cancels all tasks when it ends, would end before the release.
        """
        end_s = self._loop.time() + timeout_s
        cancelled: asyncio.CancelledError | None = None
        while is_needed() and self._loop.time() < end_s:
            try:
                await asyncio.sleep(POLL_S)
            except asyncio.CancelledError as error:
                cancelled = error
        if cancelled is not None:
            raise cancelled

    def _begin(
        self, operation: ClientOperation, timeout_s: float, receive: ResultReceiver | None = None
    ) -> int:
        """Submit an operation. It is sent at the end of this event-loop iteration. Returns the
        handle of its outcome.
        """
        if not isinstance(operation, Release) or self._is_link_closed:
            self._require_open()
        if not self._raftudp_has_loop:
            raise ClientError(NO_LOOP)

        time_us = monotonic_us()
        deadline_us = time_us + int(timeout_s * 1_000_000)
        handle = self._link.submit(operation, time_us, deadline_us)
        if receive is None:
            self._outcomes[handle] = self._loop.create_future()
        else:
            self._raftudp_receivers[handle] = receive

        if self._next_turn is None:
            self._next_turn = self._loop.call_soon(self._turn, False)
        return handle

    def _require_open(self) -> None:
        self._raftudp_attach()
        if self._is_closed:
            raise ClientError(self._why_closed)
        follow_up(self)

    def _wake(self) -> None:
        """Run the session soon. Another thread calls this when it has resolved a name."""
        if self._raftudp_has_loop:
            with suppress(RuntimeError):  # the loop has ended meanwhile
                self._loop.call_soon_threadsafe(self._turn)

    def _turn(self, receives: bool = True) -> None:
        """Run the session once, and set the timer for the next run.

        `receives` is False for a run that only sends new operations. Such a run need not read the
        socket, because the socket and the timer trigger their own runs.
        """
        if self._is_link_closed:
            return
        if self._link.is_forked:
            self._end_after_fork()
            return

        if self._next_turn is not None:
            self._next_turn.cancel()
            self._next_turn = None

        try:
            self._complete(self._link.turn() if receives else self._link.send_submitted())
            self._set_timer()
        except Exception as error:
            self._fail(calls.failure_of(error))
            raise  # the event loop logs the traceback

    def _fail(self, why: str) -> None:
        """Close the client after its session has failed. No timer is set then, so the pending calls
        would wait for ever.
        """
        self._is_closed = self._is_link_closed = True
        self._why_closed = why
        try:
            self._abandon(why)
        finally:  # the session may fail again
            self._end_calls(why)

    def _set_timer(self) -> None:
        """Call `_turn` at the next deadline of the session.

        The deadline is stored here, because some event loops end timers early, and not all handles
        have the time. After a timer that ended early, the next one is set.
        """
        wait_s = self._link.wait_s()
        if wait_s is None:
            return
        due_us = monotonic_us() + int(wait_s * 1_000_000)
        if self._timer is not None:
            if self._timer_due_us <= due_us:
                return  # the earlier timer sets a new one
            self._timer.cancel()
        self._timer_due_us = due_us
        self._timer = self._loop.call_later(max(wait_s, TIMER_S_MINIMUM), self._timer_ended)

    def _timer_ended(self) -> None:
        self._timer = None
        self._turn()


def follow_terms(client: AsyncClient) -> None:
    """Make the client keep `cluster_and_term` up to date. This costs additional status requests to
    the replicas.
    """
    client._link.session.terms.is_followed = True


def cluster_and_term(client: AsyncClient) -> tuple[bytes, int]:
    """Return the cluster ID and the latest known Raft term, adjusted by `rising_term` so that it
    never falls. They are `b""` and 0 while unknown.
    """
    session = client._link.session
    cluster_id = session.cluster_id or b""
    return cluster_id, session.terms.latest.get(cluster_id, 0)
