"""The client for asyncio. It runs the session in the thread of the event loop."""

from __future__ import annotations

import asyncio
import builtins
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, suppress
from functools import cached_property, partial
from typing import Any, Final, TypeVar

from raftudp.client import calls
from raftudp.client.calls import (
    DIAGNOSIS_TIMEOUT_S,
    LOCK_TTL_S,
    MEMBER_TIMEOUT_S,
    NO_CONDITION,
    STATUS_TIMEOUT_S,
    Expected,
    LeaseOrId,
    NoCondition,
    ValueT,
)
from raftudp.client.client_base import ClientBase
from raftudp.client.connection.link import Link
from raftudp.client.inspection.comparison import PAUSE_S as COMPARISON_PAUSE_S
from raftudp.client.inspection.comparison import Comparison, ComparisonProgress
from raftudp.client.keys import Keyspace, LeaseInfo
from raftudp.client.keys.calls import Receiver
from raftudp.client.keys.leases import AsyncLease, existing_lease, new_lease
from raftudp.client.keys.watches import new_watch
from raftudp.client.locks.async_leader import run_as_leader_async
from raftudp.client.locks.held_lock import AsyncHeld, AsyncLock
from raftudp.client.locks.jobs import Job
from raftudp.client.locks.lock_progress import Holder, holder_of, key_of
from raftudp.client.locks.presence import PresenceJob
from raftudp.client.locks.task_keeper import TaskKeeper
from raftudp.client.requests import Operation, Release, TimedQuestions
from raftudp.client.results import (
    Administered,
    Deleted,
    Dump,
    Executed,
    FeatureLevel,
    Found,
    Items,
    Listing,
    PrefixDeleted,
    Renewed,
    Replied,
    Reported,
    ServerReport,
    Swapped,
    Transacted,
    Value,
    Written,
)
from raftudp.client.session.client_session import Completion
from raftudp.client.slots import Slots
from raftudp.client.watches.async_watches import AsyncMirror, AsyncWatch
from raftudp.common.clock import monotonic_us
from raftudp.consensus.vocabulary import Cluster
from raftudp.diagnosis.reports import Explanation
from raftudp.errors import ClientError
from raftudp.limits import INTEGER_MAXIMUM, LONG_CALLS_AT_A_TIME
from raftudp.store.commands import Transaction
from raftudp.store.keys.items import Item
from raftudp.wire.client_messages import (
    DiagnosisAnswer,
    DiagnosisRequest,
    HistoryAnswer,
    HistoryRequest,
    LifetimeAnswer,
    Status,
)

TIMER_S_MINIMUM: Final = 0.001
"""Some event loops round to milliseconds. Shorter timers would end at once."""
SETTLE_S: Final = 0.25
"""How long a cancelled attempt to get a lock waits until the lock is free again."""
CLOSE_S: Final = 3.0
"""How long a client that is closed waits for answers that show whether its locks are released."""
POLL_S: Final = 0.002
"""How often it is checked whether they are."""
T = TypeVar("T")


class AsyncClient(ClientBase):
    """Like `Client`, for one event loop. Create, use and close it while this loop runs.

        async with AsyncClient(["127.0.0.1:6000"], key_file="key") as client:
            await client.put("a", "1")

    Requests of one event-loop iteration are sent together. A call that is cancelled ends as if its
    time were over: a write may have been executed, and is not repeated.
    """

    def _start(self) -> Link:
        self._loop = asyncio.get_running_loop()
        self._link = self._open_link(self._wake)
        self._outcomes: dict[int, asyncio.Future[Value | ClientError]] = {}
        self._receivers: dict[int, Receiver] = {}
        """For the operations that no task awaits."""
        self._next_turn: asyncio.Handle | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._timer_due_us = 0
        self._is_closed = False
        self._why_closed = calls.CLOSED
        self._is_link_closed = False
        self._loop.add_reader(self._link.socket.fileno(), self._turn)
        return self._link

    async def __aenter__(self) -> AsyncClient:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Close the client. Pending calls raise ClientError. Blocks that hold a lock are told, as
        by `Client.close`.
        """
        if self._is_closed:
            return
        self._is_closed = True
        if self._link.is_forked:
            self._end_after_fork()
            return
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
        """A block of this closed client has released its lock."""
        if not self._is_ending_locks:
            self._close_link()

    def _close_link(self) -> None:
        """Close the socket, unless a block holds a lock. Then it is closed when the block ends."""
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
        for receive in self._receivers.values():
            receive(ClientError(why))
        self._receivers = dict.fromkeys(self._receivers, lambda _outcome: None)

    def _end_after_fork(self) -> None:
        """Close this copy in a forked process, and keep the parent's open.

        The copies share a socket, and perhaps the event loop's selector. If this copy read or
        unregistered something, the parent would lose it. So the socket stays open until this
        process ends.
        """
        self._is_closed = self._is_link_closed = True
        self._end_calls(calls.FORKED)
        self._link.socket.detach()

    def begin_anew(self) -> None:
        """Continue with the next cluster that answers. See `Client.begin_anew`."""
        self._require_open()
        link = self._open_link(self._wake)
        self._abandon(calls.BEGUN_ANEW)
        self._link = link
        self._loop.add_reader(link.socket.fileno(), self._turn)

    def _abandon(self, why: str) -> None:
        """End the session's calls, and close its socket."""
        self._loop.remove_reader(self._link.socket.fileno())
        self._link.close()
        self._link.session.abandon(why)
        self._complete(self._link.session.take_completions())

    def _complete(self, completions: Iterable[Completion]) -> None:
        for handle, value in completions:
            if (outcome := self._outcomes.pop(handle, None)) is None:
                self._receivers.pop(handle)(value)
            elif not outcome.done():
                outcome.set_result(value)

    # -- keys and values --------------------------------------------------------------------------

    @cached_property
    def keys(self) -> Keyspace:
        """The calls that other parts of raftudp build on."""
        long_comparisons = Slots(LONG_CALLS_AT_A_TIME)
        return Keyspace(
            self._result_of,
            self._timeout_s,
            self._cluster,
            long_comparisons,
            self._results_of,
            begin=self._begin_for,
        )

    async def put(
        self,
        key: str | bytes,
        value: str | bytes,
        *,
        ttl: float | None = None,
        lease: LeaseOrId | None = None,
        keep_lease: bool = False,
        must_exist: bool = False,
        timeout: float | None = None,
    ) -> Written:
        """Write a key, perhaps for a limited time. See `Client.put`."""
        if lease is None and not keep_lease and not must_exist:
            return await self._call(calls.put(key, value, ttl), Written, timeout)
        call = self.keys.put_with_lease(
            key,
            value,
            lease,
            keep_lease=keep_lease,
            must_exist=must_exist,
            ttl=ttl,
            timeout=timeout,
        )
        return Written(*(await call)[1:])

    async def get(
        self,
        key: str | bytes,
        *,
        revision: int | None = None,
        stale: bool = False,
        timeout: float | None = None,
    ) -> Item | None:
        """The value and revision of `key`; None if it is absent. See `Client.get`."""
        if revision is not None:
            wanted = calls.get_at(key, revision, stale=stale)
            return calls.item_at(await self._call(wanted, Listing, timeout))
        return (await self._call(calls.get(key, stale=stale), Found, timeout)).item

    async def delete(
        self,
        key: str | bytes,
        *,
        expected: Expected | NoCondition = NO_CONDITION,
        timeout: float | None = None,
    ) -> Deleted:
        """Delete a key. See `Client.delete`."""
        if isinstance(expected, NoCondition):
            return await self._call(calls.delete(key), Deleted, timeout)
        operation = calls.transact({key: expected}, delete=[key])
        return calls.delete_result(expected, await self._call(operation, Transacted, timeout))

    async def delete_prefix(
        self, prefix: str | bytes, *, timeout: float | None = None
    ) -> PrefixDeleted:
        """Delete all keys that begin with `prefix`, at once. See `Client.delete_prefix`."""
        return calls.prefix_result(await self._call(calls.delete_prefix(prefix), Executed, timeout))

    async def compare_and_set(
        self,
        key: str | bytes,
        expected: Expected,
        value: str | bytes,
        *,
        ttl: float | None = None,
        lease: LeaseOrId | None = None,
        keep_lease: bool = False,
        timeout: float | None = None,
    ) -> Swapped:
        """Write a key if it has the value or revision `expected`. See `Client.compare_and_set`."""
        if lease is not None or keep_lease:
            call = self.keys.put_with_lease(
                key,
                value,
                lease,
                keep_lease=keep_lease,
                ttl=ttl,
                expected=expected,
                timeout=timeout,
            )
            return await call
        operation = calls.compare_and_set(key, expected, value, ttl)
        if isinstance(operation, Transaction):
            return Swapped(*await self._call(operation, Transacted, timeout))
        return await self._call(operation, Swapped, timeout)

    async def renew(
        self, key: str | bytes, revision: int, ttl: float, *, timeout: float | None = None
    ) -> Renewed:
        """Start the time to live of `key` again. See `Client.renew`."""
        return await self._call(calls.renew(key, revision, ttl), Renewed, timeout)

    async def lifetime(self, key: str | bytes, *, timeout: float | None = None) -> float | None:
        """How many seconds `key` lives at most. See `Client.lifetime`."""
        found = await self._call(calls.lifetime(key), LifetimeAnswer, timeout)
        return None if found.left_us is None else found.left_us / 1_000_000

    async def transact(
        self,
        expect: Mapping[Any, Expected] | None = None,
        put: Mapping[Any, str | bytes] | None = None,
        delete: Iterable[str | bytes] = (),
        *,
        timeout: float | None = None,
    ) -> Transacted:
        """Make all changes at once, or none. See `Client.transact`."""
        return await self._call(calls.transact(expect, put, delete), Transacted, timeout)

    async def call(self, command: str | bytes, *, timeout: float | None = None) -> bytes:
        """Execute a command of your own state machine, once. See `Client.call`."""
        return calls.reply(await self._call(calls.call(command), Replied, timeout))

    async def ask(
        self, query: str | bytes, *, stale: bool = False, timeout: float | None = None
    ) -> bytes:
        """The answer of your own state machine to a query. See `Client.ask`."""
        operation = calls.ask(query, stale=stale)
        return calls.reply(await self._call(operation, Replied, timeout))

    async def update(
        self,
        key: str | bytes,
        function: Callable[[bytes | None], str | bytes | None],
        *,
        keep_lease: bool = False,
        timeout: float | None = None,
    ) -> Item | None:
        """Replace the value by `function(value)`. See `Client.update`."""
        left = calls.TimeLeft(calls.call_timeout(timeout, self._timeout_s))
        while True:
            item = await self.get(key, timeout=left.seconds())
            if keep_lease and item is None:
                raise calls.absent(key)
            before, value = calls.call_update(item, function)
            if value == before:
                return item
            if value is None:
                if await self.delete(key, expected=before, timeout=left.seconds()):
                    return None
            elif swapped := await self.compare_and_set(
                key, before, value, keep_lease=keep_lease, timeout=left.seconds()
            ):
                return calls.updated(key, item, value, swapped.revision, keep_lease=keep_lease)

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
        operation = calls.list_keys(prefix, after, limit, stale=stale, revision=revision)
        listing = await self._call(operation, Listing, timeout)
        return Items(listing.items, listing.revision)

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
        """As many keys after `after` as one answer has, up to `limit`. See `Client.read_page`."""
        operation = calls.read_page(prefix, after, server, limit, size_bytes, revision=revision)
        return await self._call(operation, Listing, timeout)

    def watch(
        self,
        prefix: str | bytes = "",
        *,
        after: str | int | None = None,
        timeout: float | None = None,
    ) -> AsyncWatch:
        """The keys that begin with `prefix`, and then each change of them. See `Client.watch`."""
        timeout_s = calls.call_timeout(timeout, self._timeout_s)
        return AsyncWatch(self._result_of, new_watch(prefix, after), timeout_s)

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

    def present(
        self,
        key: str | bytes,
        value: str | bytes,
        *,
        ttl: float = LOCK_TTL_S,
        timeout: float | None = None,
    ) -> AbstractAsyncContextManager[None]:
        """Keep a key during an `async with` block. See `Client.present`."""
        timeout_s = calls.call_timeout(timeout, self._timeout_s)
        return self._keeper.keep(PresenceJob(key, value, ttl, timeout_s), None)

    async def run_as_leader(
        self,
        name: str,
        function: Callable[[AsyncHeld], Awaitable[T]],
        *,
        ttl: float = LOCK_TTL_S,
        owner: str | None = None,
    ) -> T | None:
        """As `Client.run_as_leader`, but the function is cancelled when it must stop."""
        return await run_as_leader_async(self.lock(name, ttl=ttl, owner=owner), function)

    def lock(
        self,
        name: str,
        *,
        ttl: float = LOCK_TTL_S,
        timeout: float | None = None,
        wait: bool = True,
        owner: str | None = None,
        hold: float = 0.0,
    ) -> AsyncLock:
        """A lock that only one client can hold at a time, for `async with`. See `Client.lock`."""
        timeout_s, waits = calls.lock_timeout(timeout, self._timeout_s, wait=wait)
        return AsyncLock(
            self._keeper, name, timeout_s, waits=waits, ttl=ttl, owner=owner, hold=hold
        )

    def _cluster(self) -> Cluster | None:
        return self._link.cluster

    async def holder(self, name: str, *, timeout: float | None = None) -> Holder | None:
        """Who holds the lock `name`; None if nobody does."""
        return holder_of(await self.get(key_of(name), timeout=timeout))

    # -- leases -----------------------------------------------------------------------------------

    def lease(
        self, ttl: int = 10, *, lease_id: int = 0, timeout: float | None = None
    ) -> AbstractAsyncContextManager[AsyncLease]:
        """A lease that is kept alive during an `async with` block. See `Client.lease`."""
        timeout_s = calls.call_timeout(timeout, self._timeout_s)
        return self._keeper.keep(*new_lease(AsyncLease, ttl, lease_id, timeout_s, self._own_locks))

    def keep_lease_alive(
        self, lease: LeaseOrId, *, timeout: float | None = None
    ) -> AbstractAsyncContextManager[AsyncLease]:
        """Renew an existing lease during an `async with` block. See `Client.keep_lease_alive`."""
        timeout_s = calls.call_timeout(timeout, self._timeout_s)
        return self._keeper.keep(*existing_lease(AsyncLease, lease, timeout_s, self._own_locks))

    @cached_property
    def _keeper(self) -> TaskKeeper:
        return TaskKeeper(
            self._loop,
            self._begin_for,
            self._own_locks,
            self._cluster,
            require_open=self._require_open,
            settle=self._settle,
        )

    async def grant_lease(
        self, ttl: int, *, lease_id: int = 0, timeout: float | None = None
    ) -> LeaseInfo:
        """Create a lease that nothing renews. See `Client.grant_lease`."""
        return await self.keys.grant(
            calls.lease_seconds(ttl), calls.lease_id(lease_id), timeout=timeout
        )

    async def renew_lease(self, lease: LeaseOrId, *, timeout: float | None = None) -> LeaseInfo:
        """Start the time to live of a lease again. Raises LeaseNotFound if it has ended."""
        return await self.keys.keep_alive(calls.lease_id(lease), timeout=timeout)

    async def revoke_lease(self, lease: LeaseOrId, *, timeout: float | None = None) -> int:
        """End a lease, and delete its keys. See `Client.revoke_lease`."""
        return await self.keys.revoke(calls.lease_id(lease), timeout=timeout)

    async def lease_info(
        self, lease: LeaseOrId, keys: bool = False, *, timeout: float | None = None
    ) -> LeaseInfo:
        """The times of a lease, and with `keys` its keys. Raises LeaseNotFound if it has ended."""
        lease_id = calls.lease_id(lease)
        return await self.keys.time_to_live(lease_id, with_keys=keys, timeout=timeout)

    async def leases(self, *, timeout: float | None = None) -> builtins.list[int]:
        """The IDs of all leases in the cluster."""
        return [*(await self.keys.leases(timeout=timeout)).leases]

    # -- servers ----------------------------------------------------------------------------------

    async def status(
        self, *, timeout: float | None = STATUS_TIMEOUT_S
    ) -> builtins.list[ServerReport]:
        """The status of each server. See `Client.status`."""
        timeout_s = calls.call_timeout(timeout, self._timeout_s)
        outcomes: dict[str, Value | ClientError] = {}
        while questions := self._directory.questions(outcomes, timeout_s):
            answered = await self._ask_servers(questions)
            self._directory.learn(answered)
            outcomes |= answered
        return self._directory.report(outcomes)

    async def explain(self, *, timeout: float | None = STATUS_TIMEOUT_S) -> Explanation:
        """Why the cluster does not work, or that it does. See `Client.explain`."""
        from raftudp.client.inspection import explanation

        return await explanation.explain_async(
            lambda: self.status(timeout=timeout),
            self.ask_diagnosis,
            self.ask_history,
            self.list,
            places=self._places,
            used_cluster=self.cluster_id,
        )

    async def feature_level(self, *, timeout: float | None = STATUS_TIMEOUT_S) -> FeatureLevel:
        """The feature level of the cluster. See `Client.feature_level`."""
        from raftudp.client.inspection.levels import feature_level_of

        reports = await self.status(timeout=timeout)
        answering = [report.server for report in reports if report.answer is not None]
        return feature_level_of(reports, await self.ask_diagnosis(answering))

    async def raise_feature_level(self, *, timeout: float | None = None) -> Administered:
        """Give the cluster the newest feature level. See `Client.raise_feature_level`."""
        return await self._call(calls.RAISE_LEVEL, Administered, timeout)

    async def ask_diagnosis(
        self, servers: Iterable[str], *, timeout: float = DIAGNOSIS_TIMEOUT_S
    ) -> Mapping[str, DiagnosisAnswer]:
        """What these servers know about their machines. See `Client.ask_diagnosis`."""
        questions = calls.to_each(servers, DiagnosisRequest(0), timeout)
        return calls.answers(await self._ask_servers(questions), DiagnosisAnswer)

    async def ask_history(
        self,
        servers: Iterable[str],
        *,
        last_index: int = INTEGER_MAXIMUM,
        entries_maximum: int = 0,
        timeout: float = DIAGNOSIS_TIMEOUT_S,
    ) -> Mapping[str, HistoryAnswer]:
        """The latest events and log entries of these servers. See `Client.ask_history`."""
        questions = calls.to_each(servers, HistoryRequest(0, last_index, entries_maximum), timeout)
        return calls.answers(await self._ask_servers(questions), HistoryAnswer)

    async def compare(self, *, timeout: float | None = None) -> Comparison:
        """Whether all replicas hold the same data. See `Client.compare`."""
        timeout_us = int(calls.call_timeout(timeout, self._timeout_s) * 1_000_000)
        progress = ComparisonProgress(await self.status(), monotonic_us(), timeout_us)
        while True:
            outcomes = await self._ask_servers(progress.questions())
            if comparison := progress.receive(outcomes, monotonic_us()):
                return comparison
            await asyncio.sleep(COMPARISON_PAUSE_S)

    async def ask_status(
        self, servers: Sequence[str], *, timeout: float
    ) -> Mapping[str, Reported | ClientError]:
        """The status of these servers, or an error for each. See `Client.ask_status`."""
        outcomes = await self._ask_servers(calls.to_each(servers, Status(0), timeout))
        self._directory.learn(outcomes)
        return calls.reported(outcomes)

    async def _ask_servers(self, questions: TimedQuestions) -> dict[str, Value | ClientError]:
        """Ask servers at the same time."""
        self._link.require_cluster_key()
        asked = {
            str(question.server): self._outcomes[self._begin(question, timeout_s)]
            for question, timeout_s in questions
        }
        return dict(zip(asked, await asyncio.gather(*asked.values()), strict=True))

    async def store(
        self, server: str, prefix: str | bytes = "", *, timeout: float | None = None
    ) -> Dump:
        """The keys in one server's own store. See `Client.store`."""
        address, timeout = await self._find(server, timeout)
        listing = await self._call(calls.store(address, prefix), Listing, timeout)
        return Dump(
            self._directory.name_of(address) or server, listing.applied_index, listing.items
        )

    async def stop(self, server: str, *, timeout: float | None = None) -> Administered:
        """Stop the process of one server, which is given by name or as `HOST:PORT`."""
        address, timeout = await self._find(server, timeout, is_change=True)
        stopped = await self._call(calls.stop(address), Administered, timeout)
        self._directory.expect_silence(address)
        return stopped

    async def transfer(
        self, name: str | None = None, *, timeout: float | None = None
    ) -> Administered:
        """Transfer leadership to `name`, or to a follower that the leader chooses."""
        return await self._call(calls.transfer(name), Administered, timeout)

    async def remove_member(
        self, name: str, *, timeout: float | None = MEMBER_TIMEOUT_S
    ) -> Administered:
        """Remove a member. See `Client.remove_member`."""
        return await self._call(calls.remove_member(name), Administered, timeout)

    async def add_member(
        self, name: str, *, timeout: float | None = MEMBER_TIMEOUT_S
    ) -> Administered:
        """Allow a removed server to join again. Returns when this is committed."""
        return await self._call(calls.add_member(name), Administered, timeout)

    async def _find(
        self, server: str, timeout: float | None, *, is_change: bool = False
    ) -> tuple[str, float]:
        """The address of a server that is given by name, and the rest of the call's timeout.

        If the name is not known yet, the known servers are asked.
        """
        timeout_s = calls.call_timeout(timeout, self._timeout_s)
        began_us = monotonic_us()
        if self._directory.address_of(server) is None:
            # `status` may ask twice, because answers name more servers.
            await self.status(timeout=min(STATUS_TIMEOUT_S, timeout_s / 4))
        address = self._directory.require_address(server, is_change=is_change)
        left_s = timeout_s - (monotonic_us() - began_us) / 1_000_000
        return address, max(left_s, timeout_s / 4)

    # -- the event loop ---------------------------------------------------------------------------

    async def _call(
        self, operation: Operation, kind: type[ValueT], timeout: float | None = None
    ) -> ValueT:
        timeout_s = calls.call_timeout(timeout, self._timeout_s)
        return calls.value_or_raise(await self._result_of(operation, timeout_s), kind)

    async def _result_of(self, operation: Operation, timeout_s: float) -> Value | ClientError:
        handle = self._begin(operation, timeout_s)
        outcome = self._outcomes[handle]
        try:
            return await outcome
        except asyncio.CancelledError:
            if self._outcomes.get(handle) is outcome:  # otherwise it has ended
                self._cancel(handle)
            raise

    async def _results_of(
        self, operations: Sequence[Operation], timeout_s: float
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
        self, operation: Operation, timeout_s: float, receive: Receiver
    ) -> Callable[[], None]:
        """See `Keyspace.begin`."""
        return partial(self._withdraw, self._begin(operation, timeout_s, receive), receive)

    def _withdraw(self, handle: int, receive: Receiver) -> None:
        if self._receivers.get(handle) is receive:  # otherwise it has ended
            self._cancel(handle)

    def _cancel(self, handle: int) -> None:
        """End an operation. The next turn frees it, and sends one that has waited for its place."""
        self._link.session.cancel(handle)
        if self._next_turn is None and not self._loop.is_closed():
            self._next_turn = self._loop.call_soon(self._turn)

    async def _settle(self, job: Job) -> None:
        """Wait for the job of a cancelled caller, and for the writes that it has given up."""
        session = self._link.session
        await self._wait_while(lambda: not job.has_ended or session.is_ending_locks, SETTLE_S)

    @property
    def _is_ending_locks(self) -> bool:
        return self._own_locks.are_ending or self._link.session.is_ending_locks

    async def _wait_while(self, is_needed: Callable[[], bool], timeout_s: float) -> None:
        """Wait for the release of locks, for so long at most. If the caller is cancelled meanwhile,
        it learns of it after that. Otherwise `asyncio.run`, which cancels all tasks when it ends,
        would end before the release.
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
        self, operation: Operation, timeout_s: float, receive: Receiver | None = None
    ) -> int:
        """Submit an operation. It is sent at the end of this event-loop iteration. Returns the
        handle of its outcome.
        """
        if not isinstance(operation, Release) or self._is_link_closed:
            self._require_open()
        time_us = monotonic_us()
        deadline_us = time_us + int(timeout_s * 1_000_000)
        handle = self._link.submit(operation, time_us, deadline_us)
        if receive is None:
            self._outcomes[handle] = self._loop.create_future()
        else:
            self._receivers[handle] = receive
        if self._next_turn is None:
            self._next_turn = self._loop.call_soon(self._turn, False)
        return handle

    def _require_open(self) -> None:
        if self._link.is_forked:
            raise ClientError(calls.FORKED)
        if self._is_closed:
            raise ClientError(self._why_closed)

    def _wake(self) -> None:
        """Run the session soon. Another thread calls this when it has resolved a name."""
        with suppress(RuntimeError):  # the loop has ended meanwhile
            self._loop.call_soon_threadsafe(self._turn)

    def _turn(self, receives: bool = True) -> None:
        """Run the session once, and set the timer for the next run. A turn for new operations need
        not receive: the socket and the timer cause their own turns.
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
        """The session has failed, and no timer is set. Its calls would wait for ever."""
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
