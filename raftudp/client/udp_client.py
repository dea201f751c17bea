"""The blocking client. Any thread can call it, and a thread of its own runs the session."""

from __future__ import annotations

import builtins
import os
import time
import warnings
import weakref
from bisect import bisect_left
from collections import deque
from collections.abc import Callable, Coroutine, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from functools import cached_property, partial
from itertools import islice
from queue import SimpleQueue
from typing import TYPE_CHECKING, Any, Final, Self, TypeVar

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
from raftudp.client.connection.session_thread import ResultQueue, SessionThread
from raftudp.client.locks.lock_progress import Holder, holder_of, key_of
from raftudp.client.requests import (
    Administer,
    ConditionalChange,
    Operation,
    Question,
    TimedQuestions,
)
from raftudp.client.results import (
    Administered,
    Deleted,
    Dump,
    Executed,
    FeatureLevel,
    Fetched,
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
from raftudp.common.clock import monotonic_s, monotonic_us
from raftudp.consensus.vocabulary import Cluster, Membership
from raftudp.diagnosis.reports import Explanation
from raftudp.errors import ClientError, NotDone
from raftudp.limits import (
    INTEGER_MAXIMUM,
    KIB,
    LONG_PAGE_BYTES,
    MIB,
    REVISION_MINIMUM_MAXIMUM,
    SESSION_OUTSTANDING_MAXIMUM,
    TOKEN_MINIMUM_MAXIMUM,
    TTL_MS_MINIMUM,
)
from raftudp.store.commands import (
    RESTORED,
    CompareAndSet,
    Delete,
    PutWithTtl,
    RenewTtl,
    RestoreMachine,
    Transaction,
)
from raftudp.store.keys.commands import (
    AdvanceRevision,
    FinishRestore,
    GrantLease,
    KeepLease,
    RestoreKey,
)
from raftudp.store.keys.items import Item
from raftudp.wire.client_messages import (
    Backup,
    BackupNoted,
    BackupSaved,
    CreateCluster,
    DiagnosisAnswer,
    DiagnosisRequest,
    ForceSkip,
    HistoryAnswer,
    HistoryRequest,
    LifetimeAnswer,
    OpenCluster,
    RecoverEpoch,
    SkipCommand,
    Status,
)

if TYPE_CHECKING:  # loaded on first use: raftudp/client/README.md#start-up-time
    from raftudp.client.connection.link import Link
    from raftudp.client.inspection.comparison import Comparison
    from raftudp.client.keys import Keyspace, LeaseInfo
    from raftudp.client.keys.leases import Lease
    from raftudp.client.locks.held_lock import Held, Lock
    from raftudp.client.locks.thread_keeper import ThreadKeeper
    from raftudp.client.watches.mirror import Mirror
    from raftudp.client.watches.watch_iterator import Watch
    from raftudp.store.slices import MachineSlice

T = TypeVar("T")

ADMINISTRATION_STEPS: Final = (
    *("create_cluster", "found_cluster", "recover_epoch", "open_cluster", "skip_command"),
    *("fetch_backup", "restore_machine", "raise_token", "create_all", "change_all"),
    "ask_for_block",
    "report_backup",
    *("advance_revision", "finish_restore", "grant_leases", "raise_to_floor"),
)
"""Methods of `Client` that are not for applications. `raftudp.administration` calls them."""
ONLY_BLOCKING: Final = ("lifetimes", "keys_with_ttl", "list_page")
"""Reads that `AsyncClient` does not have."""
TRANSACTIONS_TIMEOUT_S: Final = 3.0
"""How long to wait for members whose version is not known."""
CHANGES_AT_A_TIME: Final = SESSION_OUTSTANDING_MAXIMUM
CHANGES_BYTES_AT_A_TIME: Final = (128 * KIB, 16 * MIB)
"""At first, and at most."""
LIFETIMES_AT_A_TIME: Final = 64
RESTORED_BYTES_AT_A_TIME: Final = 512 * KIB


class Client(ClientBase):
    """A client of a cluster. Calls block, and any number of threads can use it.

        with Client(["127.0.0.1:6000", "127.0.0.1:6001"], key_file="key") as client:
            client.put("a", "1")

    Keys and values are bytes, or text, which is encoded as UTF-8. Each write runs exactly once.

    A call raises one of these errors, which are all `ClientError`s: `InvalidRequest` if an argument
    is not valid, and nothing was sent; `NotDone` if a write was certainly not executed;
    `OutcomeUnknown` if it may have been executed; `NoAnswer` if a read was not answered in time.

    A call's `timeout` is in seconds. None means the client's timeout. A call that is interrupted
    (Ctrl-C) ends as if its time were over: a write may have been executed, and is not repeated. A
    forked process needs a client of its own.
    """

    def _start(self) -> Link:
        self._thread = SessionThread(self._open_link, self._own_locks)
        self._finalizer = weakref.finalize(self, _warn_if_not_closed, self._thread)
        self._finalizer.atexit = False
        return self._thread.link

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Close the client. Pending calls raise ClientError.

        Blocks that hold a lock in other threads are told by `Held.lost`. Their locks are not
        renewed any more, and released when the blocks end. The leases of `lease` are revoked.
        """
        self._finalizer.detach()
        self._thread.end()
        self._thread.join()

    def begin_anew(self) -> None:
        """Continue with the next cluster that answers.

        Call this after a new cluster replaced the old one. Otherwise the client ignores the new
        one. Pending calls end as if their time were over.
        """
        self._thread.renew(self._open_link(self._thread.wake))

    # -- keys and values --------------------------------------------------------------------------

    @property
    def keys(self) -> Keyspace:
        """The calls that other parts of raftudp build on. Run them with `keys.blocking`."""
        from raftudp.client.keys import Keyspace

        async def result_of(operation: Operation, timeout_s: float) -> Value | ClientError:
            return self._result_of(operation, timeout_s)

        async def results_of(
            operations: Sequence[Operation], timeout_s: float
        ) -> Sequence[Value | ClientError]:
            return self._results_of(operations, timeout_s)

        return Keyspace(result_of, self._timeout_s, self._cluster, results_of=results_of)

    def put(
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
        """Write a key.

        With `ttl`, the key lives for at least so many seconds. Then it is deleted, unless it was
        written or renewed. A write without `ttl` makes it stay.

        With `lease` (a lease or its ID), the key ends with that lease. Raises LeaseNotFound if it
        has ended. With `keep_lease`, the key keeps its lease, or its time to live begins again.
        An absent key has neither, so it is created and never expires: add `must_exist`.

        With `must_exist`, raises KeyNotFound if the key is absent, and writes nothing.
        """
        if lease is None and not keep_lease and not must_exist:
            return self._call(calls.put(key, value, ttl), Written, timeout)
        from raftudp.client.keys import blocking

        call = self.keys.put_with_lease(
            key,
            value,
            lease,
            keep_lease=keep_lease,
            must_exist=must_exist,
            ttl=ttl,
            timeout=timeout,
        )
        return Written(*blocking(call)[1:])

    def get(
        self,
        key: str | bytes,
        *,
        revision: int | None = None,
        stale: bool = False,
        timeout: float | None = None,
    ) -> Item | None:
        """The value and revision of `key`. None if it is absent.

        The read is linearizable. With `stale`, any server answers, and the value may be old.

        With `revision`, the key as it was then. Raises Compacted if the history no longer has that
        revision, and FutureRevision if it does not exist yet. See raftudp/docs/keys.md#reads.
        """
        if revision is not None:
            wanted = calls.get_at(key, revision, stale=stale)
            return calls.item_at(self._call(wanted, Listing, timeout))
        return self._call(calls.get(key, stale=stale), Found, timeout).item

    def delete(
        self,
        key: str | bytes,
        *,
        expected: Expected | NoCondition = NO_CONDITION,
        timeout: float | None = None,
    ) -> Deleted:
        """Delete a key.

        With `expected`, only if the key has this value, or (a number) this revision. The result is
        false if no key was deleted, also without `expected`: the key was absent.
        """
        if isinstance(expected, NoCondition):
            return self._call(calls.delete(key), Deleted, timeout)
        operation = calls.transact({key: expected}, delete=[key])
        return calls.delete_result(expected, self._call(operation, Transacted, timeout))

    def delete_prefix(self, prefix: str | bytes, *, timeout: float | None = None) -> PrefixDeleted:
        """Delete all keys that begin with `prefix`, at one revision. There may be any number.

        Locks and the keys of the system stay, unless the prefix begins with `raftudp/lock/` or
        `raftudp/system/`. The first call in a cluster needs all members to run. After it, the
        cluster can't go back to a version without this call.
        """
        return calls.prefix_result(self._call(calls.delete_prefix(prefix), Executed, timeout))

    def compare_and_set(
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
        """Write a key if it has the value `expected`, or (a number) this revision. None means that
        the key is absent. The result is false if the key was different. `ttl`, `lease` and
        `keep_lease` are as for `put`.
        """
        if lease is not None or keep_lease:
            from raftudp.client.keys import blocking

            call = self.keys.put_with_lease(
                key,
                value,
                lease,
                keep_lease=keep_lease,
                ttl=ttl,
                expected=expected,
                timeout=timeout,
            )
            return blocking(call)
        operation = calls.compare_and_set(key, expected, value, ttl)
        if isinstance(operation, Transaction):
            return Swapped(*self._call(operation, Transacted, timeout))
        return self._call(operation, Swapped, timeout)

    def renew(
        self, key: str | bytes, revision: int, ttl: float, *, timeout: float | None = None
    ) -> Renewed:
        """Start the time to live of `key` again, if it still has this revision.

        Watches do not see a renewal, and the revision stays. Returns a result that is false if the
        key has expired, was changed, or has no time to live.
        """
        return self._call(calls.renew(key, revision, ttl), Renewed, timeout)

    def lifetime(self, key: str | bytes, *, timeout: float | None = None) -> float | None:
        """How many seconds `key` lives at most, if nobody renews its time to live or its lease.
        None if it is absent, or has neither.
        """
        found = self._call(calls.lifetime(key), LifetimeAnswer, timeout)
        return None if found.left_us is None else found.left_us / 1_000_000

    def lifetimes(
        self, keys: Iterable[bytes], *, timeout: float | None = None
    ) -> Iterator[tuple[bytes, float | None]]:
        """Each key with its `lifetime`, faster than one call for each."""
        remaining, timeout_s = iter(keys), calls.call_timeout(timeout, self._timeout_s)
        while some := [*islice(remaining, LIFETIMES_AT_A_TIME)]:
            answers = self._results_of([*map(calls.lifetime, some)], timeout_s)
            for key, answer in zip(some, answers, strict=True):
                left_us = calls.value_or_raise(answer, LifetimeAnswer).left_us
                yield key, None if left_us is None else left_us / 1_000_000

    def keys_with_ttl(self, keys: Iterable[bytes], *, timeout: float | None = None) -> set[bytes]:
        """Which of these keys have a time to live. Give only keys without a lease.

        This is much faster than `lifetimes` if few keys have one.
        """
        remaining, timeout_s = sorted(keys), calls.call_timeout(timeout, self._timeout_s)
        found, at, count = set(), 0, 1  # the first answer is often enough
        while some := remaining[at : at + count]:
            at, count = at + len(some), LIFETIMES_AT_A_TIME
            answers = self._results_of([*map(calls.lifetime, some)], timeout_s)
            for key, answer in zip(some, answers, strict=True):
                told = calls.value_or_raise(answer, LifetimeAnswer)
                if told.left_us is not None:
                    found.add(key)
                at = bisect_left(remaining, told.no_ttl_before, at)
        return found

    def transact(
        self,
        expect: Mapping[Any, Expected] | None = None,
        put: Mapping[Any, str | bytes] | None = None,
        delete: Iterable[str | bytes] = (),
        *,
        timeout: float | None = None,
    ) -> Transacted:
        """Make all changes at once, with one revision, if every key in `expect` is as expected.

        `expect` has for each key its value, its revision (a number), or None: it is absent. The
        result is false if a key was different. Then nothing was changed.
        """
        return self._call(calls.transact(expect, put, delete), Transacted, timeout)

    def call(self, command: str | bytes, *, timeout: float | None = None) -> bytes:
        """Execute a command of your own state machine, once, and return its result.

        Raises NotDone if the state machine rejects the command or fails.
        """
        return calls.reply(self._call(calls.call(command), Replied, timeout))

    def ask(
        self, query: str | bytes, *, stale: bool = False, timeout: float | None = None
    ) -> bytes:
        """The answer of your own state machine to a query.

        Linearizable; or with `stale`, from what any one server holds, which may be older. Raises
        NotDone if the state machine rejects the query or fails.
        """
        operation = calls.ask(query, stale=stale)
        return calls.reply(self._call(operation, Replied, timeout))

    def update(
        self,
        key: str | bytes,
        function: Callable[[bytes | None], str | bytes | None],
        *,
        keep_lease: bool = False,
        timeout: float | None = None,
    ) -> Item | None:
        """Replace the value by `function(value)`. None means that the key is absent.

        If another client changes the key at the same time, `function` is called again with the new
        value. Returns the key as `get` does.

        A changed key loses its lease or time to live, and stays. With `keep_lease` it keeps them,
        and no key is ever created: an absent one raises KeyNotFound.

        Raises NoAnswer if the key could not be read, and NotDone if the time was over before it was
        written: nothing was changed. After OutcomeUnknown, it may have been changed.
        """
        left = calls.TimeLeft(calls.call_timeout(timeout, self._timeout_s))
        while True:
            item = self.get(key, timeout=left.seconds())
            if keep_lease and item is None:
                raise calls.absent(key)
            before, value = calls.call_update(item, function)
            if value == before:
                return item
            if value is None:
                if self.delete(key, expected=before, timeout=left.seconds()):
                    return None
            elif swapped := self.compare_and_set(
                key, before, value, keep_lease=keep_lease, timeout=left.seconds()
            ):
                return calls.updated(key, item, value, swapped.revision, keep_lease=keep_lease)

    def list(
        self,
        prefix: str | bytes = "",
        *,
        after: str | bytes | None = None,
        limit: int | None = None,
        revision: int | None = None,
        stale: bool = False,
        timeout: float | None = None,
    ) -> Items:
        """The keys that begin with `prefix`, in order: only those after `after`, and at most
        `limit`.

        The list shows one moment, and its `revision` names it. The read is linearizable, unless it
        is `stale` or has a `revision`: these are as for `get`.

        The timeout applies to each page of a long list. If the history loses its revision
        meanwhile, the list begins again. After five attempts it raises NoAnswer.
        """
        operation = calls.list_keys(prefix, after, limit, stale=stale, revision=revision)
        listing = self._call(operation, Listing, timeout)
        return Items(listing.items, listing.revision)

    def watch(
        self,
        prefix: str | bytes = "",
        *,
        after: str | int | None = None,
        timeout: float | None = None,
    ) -> Watch:
        """The keys that begin with `prefix`, and then each change of them, as an iterator.

        With `after`, only later changes. It is the `position` of an earlier watch, or a revision
        of this cluster. `timeout` is how long to wait if no replica answers. See `Watch`.
        """
        from raftudp.client.keys.watches import new_watch
        from raftudp.client.watches.watch_iterator import Watch

        timeout_s = calls.call_timeout(timeout, self._timeout_s)
        return Watch(self, self._thread, new_watch(prefix, after), timeout_s)

    def mirror(
        self,
        prefix: str | bytes = "",
        *,
        on_change: Callable[[dict[bytes, bytes]], object] | None = None,
        wait: bool = True,
        timeout: float | None = None,
    ) -> Mirror:
        """A read-only mapping of the keys that begin with `prefix`, which updates itself.

        Returns when it has the current contents; with `wait=False` at once, and it is empty until
        then. `on_change` gets the contents when they were read, and after changes. See `Mirror`.
        """
        from raftudp.client.watches.mirror import Mirror

        return Mirror(lambda: self.watch(prefix, timeout=timeout), on_change, wait=wait)

    def present(
        self,
        key: str | bytes,
        value: str | bytes,
        *,
        ttl: float = LOCK_TTL_S,
        timeout: float | None = None,
    ) -> AbstractContextManager[None]:
        """Keep a key during a `with` block, and delete it then. If this client fails, the key
        expires. `timeout` is for the first write.
        """
        from raftudp.client.locks.presence import PresenceJob

        timeout_s = calls.call_timeout(timeout, self._timeout_s)
        return self._keeper.keep(PresenceJob(key, value, ttl, timeout_s), None)

    def run_as_leader(
        self,
        name: str,
        function: Callable[[Held], T],
        *,
        ttl: float = LOCK_TTL_S,
        owner: str | None = None,
    ) -> T | None:
        """Wait for the lock `name` without a time limit, and return `function(held)`.

        The function must return when `held.lost` is set. If the lock was lost, this waits and calls
        it again. If the client was closed, this returns None. In the main thread it handles
        SIGTERM: it stops the function and releases the lock. Then it calls the program's earlier
        handler and returns None, or raises SystemExit if there was no handler.
        """
        from raftudp.client.locks import leader_loop

        return leader_loop.run_as_leader(self.lock(name, ttl=ttl, owner=owner), function)

    def lock(
        self,
        name: str,
        *,
        ttl: float = LOCK_TTL_S,
        timeout: float | None = None,
        wait: bool = True,
        owner: str | None = None,
        hold: float = 0.0,
    ) -> Lock:
        """A lock that only one client can hold at a time, as a context manager.

            with client.lock("nightly", ttl=10, timeout=60) as held:
                ...

        Waits up to `timeout` seconds until it is free (by default the client's timeout), and then
        raises `LockHeld`. With `timeout=0` or `wait=False` it does not wait. The lock is renewed in
        the background. If this client fails, the lock ends `ttl` seconds later at the earliest.
        `owner` tells others who holds it, see `holder`. See `Held`.

        `hold`: for how many seconds the lock stays taken at least, counted from the beginning of
        the block, also if the block ends before or this client fails.
        """
        from raftudp.client.locks.held_lock import Lock

        timeout_s, waits = calls.lock_timeout(timeout, self._timeout_s, wait=wait)
        return Lock(self._keeper, name, timeout_s, waits=waits, ttl=ttl, owner=owner, hold=hold)

    def _cluster(self) -> Cluster | None:
        return self._thread.link.cluster

    def holder(self, name: str, *, timeout: float | None = None) -> Holder | None:
        """Who holds the lock `name`; None if nobody does."""
        return holder_of(self.get(key_of(name), timeout=timeout))

    def read_page(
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
        """As many keys after `after` as one answer has, in order, and at most `limit`. So a long
        list needs little memory. The read is linearizable; or with `server`, a `HOST:PORT`, from
        that server's own store.

        With `size_bytes`, further answers are added until keys and values have this size. Over a
        long distance, that is much faster than asking for each one.

        To page through one moment, pass the `revision` of the first page with each later `after`.
        That raises Compacted if the history has lost it.
        """
        return self._call(
            calls.read_page(prefix, after, server, limit, size_bytes, revision=revision),
            Listing,
            timeout,
        )

    # -- leases -----------------------------------------------------------------------------------

    def lease(
        self, ttl: int = 10, *, lease_id: int = 0, timeout: float | None = None
    ) -> AbstractContextManager[Lease]:
        """A new lease that is kept alive during a `with` block, and revoked at its end.

            with client.lease(ttl=10) as lease:
                client.put("workers/7", "10.0.0.7", lease=lease)

        `ttl` is in whole seconds. If this client fails, the lease expires after that time, and its
        keys are deleted. `close` revokes it too. `timeout` is for granting it. See `Lease`.

        `lease_id` chooses the ID; 0 means a random one. Raises LeaseExists if it is taken.
        """
        from raftudp.client.keys.leases import Lease, new_lease

        timeout_s = calls.call_timeout(timeout, self._timeout_s)
        return self._keeper.keep(*new_lease(Lease, ttl, lease_id, timeout_s, self._own_locks))

    def keep_lease_alive(
        self, lease: LeaseOrId, *, timeout: float | None = None
    ) -> AbstractContextManager[Lease]:
        """Renew an existing lease during a `with` block. It is not revoked at the end, or by
        `close`. Raises LeaseNotFound. `timeout` is for the first renewal.
        """
        from raftudp.client.keys.leases import Lease, existing_lease

        timeout_s = calls.call_timeout(timeout, self._timeout_s)
        return self._keeper.keep(*existing_lease(Lease, lease, timeout_s, self._own_locks))

    @cached_property
    def _keeper(self) -> ThreadKeeper:
        from raftudp.client.locks.thread_keeper import ThreadKeeper

        return ThreadKeeper(
            self._thread.submit_for,
            self._own_locks,
            self._cluster,
            require_open=self._thread.require_thread,
            wait=self._thread.wait_for_job,
        )

    def grant_lease(
        self, ttl: int, *, lease_id: int = 0, timeout: float | None = None
    ) -> LeaseInfo:
        """Create a lease. It expires after `ttl` whole seconds, unless `renew_lease` is called.
        `lease_id` is as for `lease`.
        """
        return self._run(
            self.keys.grant(calls.lease_seconds(ttl), calls.lease_id(lease_id), timeout=timeout)
        )

    def renew_lease(self, lease: LeaseOrId, *, timeout: float | None = None) -> LeaseInfo:
        """Start the time to live of a lease again. Raises LeaseNotFound if it has ended."""
        return self._run(self.keys.keep_alive(calls.lease_id(lease), timeout=timeout))

    def revoke_lease(self, lease: LeaseOrId, *, timeout: float | None = None) -> int:
        """End a lease, and delete all its keys at once. Returns the revision after that. Raises
        LeaseNotFound if it has ended already.
        """
        return self._run(self.keys.revoke(calls.lease_id(lease), timeout=timeout))

    def lease_info(
        self, lease: LeaseOrId, keys: bool = False, *, timeout: float | None = None
    ) -> LeaseInfo:
        """The times of a lease, and with `keys` its keys. Raises LeaseNotFound if it has ended."""
        lease_id = calls.lease_id(lease)
        return self._run(self.keys.time_to_live(lease_id, with_keys=keys, timeout=timeout))

    def leases(self, *, timeout: float | None = None) -> builtins.list[int]:
        """The IDs of all leases in the cluster."""
        return [*(self._run(self.keys.leases(timeout=timeout))).leases]

    # -- servers ----------------------------------------------------------------------------------

    def status(self, *, timeout: float | None = STATUS_TIMEOUT_S) -> builtins.list[ServerReport]:
        """The status of each server: the given ones, and those that their answers name.

        A server that did not answer last time gets less time than `timeout`.
        """
        timeout_s = calls.call_timeout(timeout, self._timeout_s)
        outcomes: dict[str, Value | ClientError] = {}
        while questions := self._directory.questions(outcomes, timeout_s):
            answered = self._ask_servers(questions)
            self._directory.learn(answered)
            outcomes |= answered
        return self._directory.report(outcomes)

    def explain(self, *, timeout: float | None = STATUS_TIMEOUT_S) -> Explanation:
        """Say why the cluster does not work, or that it works. All servers are asked, with
        `timeout` for each. If there is an election, this waits up to two seconds for its end.
        """
        from raftudp.client.inspection import explanation

        return explanation.explain(self, lambda: self.status(timeout=timeout), self._places)

    def feature_level(self, *, timeout: float | None = STATUS_TIMEOUT_S) -> FeatureLevel:
        """The feature level of the cluster, and the servers that are too old for the newest one.
        The servers update what they tell several times a second.
        """
        from raftudp.client.inspection.levels import feature_level_of

        reports = self.status(timeout=timeout)
        answering = [report.server for report in reports if report.answer is not None]
        return feature_level_of(reports, self.ask_diagnosis(answering))

    def raise_feature_level(self, *, timeout: float | None = None) -> Administered:
        """Give the cluster the newest feature level, unless it has it. Afterwards replicas can't
        go back to an earlier version: see raftudp/docs/upgrading.md#go-back.

        All members must run. Raises `NotDone`, and names a member that is too old or silent.
        """
        return self._call(calls.RAISE_LEVEL, Administered, timeout)

    def ask_diagnosis(
        self, servers: Iterable[str], *, timeout: float = DIAGNOSIS_TIMEOUT_S
    ) -> Mapping[str, DiagnosisAnswer]:
        """What these servers, given as `HOST:PORT`, know about their machines and connections.
        Servers that don't answer are left out.
        """
        questions = calls.to_each(servers, DiagnosisRequest(0), timeout)
        return calls.answers(self._ask_servers(questions), DiagnosisAnswer)

    def ask_history(
        self,
        servers: Iterable[str],
        *,
        last_index: int = INTEGER_MAXIMUM,
        entries_maximum: int = 0,
        timeout: float = DIAGNOSIS_TIMEOUT_S,
    ) -> Mapping[str, HistoryAnswer]:
        """The latest events of these servers, by `HOST:PORT`, and their log entries up to
        `last_index`. Servers that don't answer are left out.
        """
        questions = calls.to_each(servers, HistoryRequest(0, last_index, entries_maximum), timeout)
        return calls.answers(self._ask_servers(questions), HistoryAnswer)

    def compare(self, *, timeout: float | None = None) -> Comparison:
        """Whether all replicas hold the same data. They are compared at one log index, and continue
        to work meanwhile. `timeout` is how long to wait for servers that are behind.
        """
        from raftudp.client.inspection.comparison import PAUSE_S, ComparisonProgress

        timeout_us = int(calls.call_timeout(timeout, self._timeout_s) * 1_000_000)
        progress = ComparisonProgress(self.status(), monotonic_us(), timeout_us)
        while True:
            outcomes = self._ask_servers(progress.questions())
            if comparison := progress.receive(outcomes, monotonic_us()):
                return comparison
            time.sleep(PAUSE_S)

    def ask_status(
        self, servers: Sequence[str], *, timeout: float
    ) -> Mapping[str, Reported | ClientError]:
        """The status of these servers, given as `HOST:PORT`, or an error for each."""
        outcomes = self._ask_servers(calls.to_each(servers, Status(0), timeout))
        self._directory.learn(outcomes)
        return calls.reported(outcomes)

    def _ask_servers(self, questions: TimedQuestions) -> dict[str, Value | ClientError]:
        """Ask servers at the same time."""
        self._thread.link.require_cluster_key()
        asked = [(one, timeout_s, self._begin(one, timeout_s)) for one, timeout_s in questions]
        return {str(each[0].server): self._thread.wait(*each) for each in asked}

    def store(self, server: str, prefix: str | bytes = "", *, timeout: float | None = None) -> Dump:
        """The keys in one server's own store that begin with `prefix`. The server is given by name
        or as `HOST:PORT`.
        """
        address, timeout = self._find(server, timeout)
        listing = self._call(calls.store(address, prefix), Listing, timeout)
        return Dump(
            self._directory.name_of(address) or server, listing.applied_index, listing.items
        )

    def stop(self, server: str, *, timeout: float | None = None) -> Administered:
        """Stop the process of one server, which is given by name or as `HOST:PORT`."""
        address, timeout = self._find(server, timeout, is_change=True)
        stopped = self._call(calls.stop(address), Administered, timeout)
        self._directory.expect_silence(address)
        return stopped

    def transfer(self, name: str | None = None, *, timeout: float | None = None) -> Administered:
        """Transfer leadership to `name`, or to a follower that the leader chooses."""
        return self._call(calls.transfer(name), Administered, timeout)

    def remove_member(self, name: str, *, timeout: float | None = MEMBER_TIMEOUT_S) -> Administered:
        """Remove a member. Returns when this is committed.

        Raises NotDone after about ten seconds if the removal could stop the cluster.
        """
        return self._call(calls.remove_member(name), Administered, timeout)

    def add_member(self, name: str, *, timeout: float | None = MEMBER_TIMEOUT_S) -> Administered:
        """Allow a removed server to join again. Returns when this is committed."""
        return self._call(calls.add_member(name), Administered, timeout)

    def _find(
        self, server: str, timeout: float | None, *, is_change: bool = False
    ) -> tuple[str, float]:
        """The address of a server that is given by name, and the rest of the call's timeout.

        If the name is not known yet, the known servers are asked.
        """
        timeout_s = calls.call_timeout(timeout, self._timeout_s)
        began_us = monotonic_us()
        if self._directory.address_of(server) is None:
            # `status` may ask twice, because answers name more servers.
            self.status(timeout=min(STATUS_TIMEOUT_S, timeout_s / 4))
        address = self._directory.require_address(server, is_change=is_change)
        left_s = timeout_s - (monotonic_us() - began_us) / 1_000_000
        return address, max(left_s, timeout_s / 4)

    # -- the thread of the session -----------------------------------------------------------------

    def _call(
        self, operation: Operation, kind: type[ValueT], timeout: float | None = None
    ) -> ValueT:
        timeout_s = calls.call_timeout(timeout, self._timeout_s)
        return calls.value_or_raise(self._result_of(operation, timeout_s), kind)

    def _result_of(self, operation: Operation, timeout_s: float) -> Value | ClientError:
        outcome: ResultQueue = SimpleQueue()
        try:
            self._thread.submit(operation, timeout_s, outcome)
            return self._thread.wait(operation, timeout_s, outcome)
        except ClientError:
            raise  # the operation was not accepted
        except BaseException:  # Ctrl-C, or what another signal's handler raises
            self._thread.interrupt(outcome)
            raise

    def _results_of(
        self, operations: Sequence[Operation], timeout_s: float
    ) -> builtins.list[Value | ClientError]:
        """Run operations at the same time."""
        outcomes: builtins.list[ResultQueue] = []
        try:
            outcomes.extend(self._begin(operation, timeout_s) for operation in operations)
            waiting = zip(operations, outcomes, strict=True)
            return [self._thread.wait(one, timeout_s, outcome) for one, outcome in waiting]
        except BaseException:
            for outcome in outcomes:
                self._thread.interrupt(outcome)
            raise

    @staticmethod
    def _run(call: Coroutine[Any, Any, T]) -> T:
        """Make a call of `keys`."""
        from raftudp.client.keys import blocking

        return blocking(call)

    def _begin(self, operation: Operation, timeout_s: float) -> ResultQueue:
        """Start a call without waiting for its result."""
        outcome: ResultQueue = SimpleQueue()
        self._thread.submit(operation, timeout_s, outcome)
        return outcome

    # -- steps of administration: not for applications ---------------------------------------------

    def raise_to_floor(self, *, timeout: float) -> Administered:
        """Raise the feature level only so far that the previous release still supports it."""
        return self._call(calls.RAISE_TO_FLOOR, Administered, timeout)

    def create_cluster(
        self, server: str, cluster: Cluster, membership: Membership, *, timeout: float
    ) -> Administered:
        """Tell an empty server, by `HOST:PORT`, to join a new cluster. Use
        `administration.cluster_creation` instead, which does all steps in the safe order.
        """
        operation = Administer(server, CreateCluster(cluster, membership))
        return self._call(operation, Administered, timeout)

    found_cluster = create_cluster
    """The earlier name of `create_cluster`."""

    def recover_epoch(self, server: str, cluster: Cluster, *, timeout: float) -> Administered:
        """Tell one server, by `HOST:PORT`, to continue alone in a new recovery epoch. Use
        `administration.quorum_recovery` instead.
        """
        return self._call(Administer(server, RecoverEpoch(cluster)), Administered, timeout)

    def open_cluster(self, cluster: Cluster, *, timeout: float) -> Administered:
        """Tell the leader to accept clients: the last step of creating or recovering a cluster."""
        return self._call(Administer(None, OpenCluster(cluster)), Administered, timeout)

    def skip_command(self, index: int, *, timeout: float, force: bool = False) -> Administered:
        """Tell the leader to skip a command. Use `administration.command_skipping` instead."""
        skip = ForceSkip(index) if force else SkipCommand(index)
        return self._call(Administer(None, skip), Administered, timeout)

    def fetch_backup(
        self, token: bytes, number: int, server: str | None, *, timeout: float
    ) -> Fetched:
        """Return a block of a backup, from the leader or from the server that has it."""
        return self._call(Question(Backup(0, token, number), server), Fetched, timeout)

    def report_backup(self, token: bytes, server: str | None, *, timeout: float) -> None:
        """Tell the server that its backup is saved, for its metrics. Use `raftudp backup`."""
        self._call(Question(BackupSaved(0, token), server), BackupNoted, timeout)

    def ask_for_block(
        self, token: bytes, number: int, server: str, *, timeout: float
    ) -> Callable[[], Fetched] | None:
        """Like `fetch_backup`, but returns at once, with the function that waits for the block.
        None unless the server is known to keep the earlier blocks.
        """
        if not self._thread.link.session.is_pacing(server, monotonic_us()):
            return None
        question = Question(Backup(0, token, number), server)
        wait = partial(self._thread.wait, question, timeout, self._begin(question, timeout))
        return lambda: calls.value_or_raise(wait(), Fetched)

    def restore_machine(self, saved: MachineSlice, expected: bytes, *, timeout: float) -> bool:
        """Replace the state of the user's own state machine by a saved one. Returns False if its
        state lacks the SHA-256 `expected`; with an empty one, if commands have changed the state.
        `timeout` is for each piece. Raises NotDone if the state can't be loaded.
        """
        from hashlib import sha256  # it would slow down the start of all clients

        name, version, data = saved
        data += sha256(data).digest()
        count = -(-len(data) // RESTORED_BYTES_AT_A_TIME)
        answer = b""
        for number in range(count):
            start = number * RESTORED_BYTES_AT_A_TIME
            piece = data[start : start + RESTORED_BYTES_AT_A_TIME]
            last = (version, expected) if number == count - 1 else (0, b"")
            operation = RestoreMachine(name, number, *last, piece)
            answer = calls.reply(self._call(operation, Replied, timeout))
        return answer == RESTORED

    def raise_token(self, latest: int, *, timeout: float) -> None:
        """Give out only fencing tokens above this one from now on."""
        key = key_of(f"restore {os.urandom(8).hex()}")  # a lock that nobody else can want
        minimum = min(latest + 1, TOKEN_MINIMUM_MAXIMUM)
        self._call(PutWithTtl(key, b"restore", TTL_MS_MINIMUM, 0, minimum), Swapped, timeout)

    def advance_revision(self, minimum: int, *, timeout: float) -> int:
        """Continue at this revision or above. Returns the new one."""
        advance = AdvanceRevision(min(minimum, REVISION_MINIMUM_MAXIMUM))
        return self._call(advance, Executed, timeout).receipt.revision

    def finish_restore(self, revision: int, checksum: int, *, timeout: float) -> None:
        """All keys of etcd's snapshot with this revision and checksum are written."""
        self._call(FinishRestore(revision, checksum), Executed, timeout)

    def grant_leases(self, ttls_ms: Mapping[int, int], *, timeout: float) -> None:
        """Create leases with these IDs. Those that exist are renewed."""
        grants = (GrantLease(*lease) for lease in ttls_ms.items())
        while some := [*islice(grants, CHANGES_AT_A_TIME)]:
            existing = self._try_all(some, timeout)
            expired = self._try_all([KeepLease(grant.lease) for grant in existing], timeout)
            self._try_all([GrantLease(one.lease, ttls_ms[one.lease]) for one in expired], timeout)

    def _try_all(
        self, commands: Sequence[GrantLease | KeepLease], timeout_s: float
    ) -> builtins.list[GrantLease | KeepLease]:
        """Execute commands at the same time. Returns those that have changed nothing."""
        begun, failed = [(one, timeout_s, self._begin(one, timeout_s)) for one in commands], []
        for each in begun:
            if isinstance(value := self._thread.wait(*each), ClientError):
                raise value
            if _is_not_made(value):
                failed.append(each[0])
        return failed

    def list_page(self, after: bytes | None, limit: int, *, timeout: float) -> Sequence[Item]:
        """Up to `limit` keys after `after`, in order, with about 16 MiB at most. The read is
        linearizable.
        """
        page = self.read_page(b"", after, limit=limit, size_bytes=LONG_PAGE_BYTES, timeout=timeout)
        return page.items

    def create_all(
        self, items: Iterable[Item], *, timeout: float
    ) -> Iterator[tuple[Item, Item | None]]:
        """Create many keys. Yields each with None, or with the value that it already had, in any
        order. Otherwise like `change_all`.
        """
        changes = (ConditionalChange(item.key, None, item.value) for item in items)
        for change, instead in self.change_all(changes, timeout=timeout):
            assert change.after is not None
            yield Item(change.key, change.after, 0), instead and instead.item

    def change_all(
        self, changes: Iterable[ConditionalChange], *, timeout: float
    ) -> Iterator[tuple[ConditionalChange, Found | None]]:
        """Make many changes. Yields each change, in any order, with None if it is done, or with the
        current item if another client has changed the key. `timeout` is for each request. Raises
        ClientError when the first one fails.

        If some members run a version without transactions, a deletion reads the key first. A write
        between the two is deleted too.
        """
        from raftudp.congestion.backlog import Backlog

        under_way: deque[tuple[ConditionalChange, Operation, ResultQueue]] = deque()
        under_way_bytes, backlog = 0, Backlog(*CHANGES_BYTES_AT_A_TIME)
        has_transactions: bool | None = None
        """None before the first deletion."""

        def begin(change: ConditionalChange, operation: Operation) -> None:
            nonlocal under_way_bytes
            under_way.append((change, operation, self._begin(operation, timeout)))
            under_way_bytes += change.size_bytes

        def take_first() -> Iterator[tuple[ConditionalChange, Found | None]]:
            nonlocal under_way_bytes
            change, operation, outcome = under_way.popleft()
            under_way_bytes -= change.size_bytes
            value = self._thread.wait(operation, timeout, outcome)
            backlog.note_finished(change.size_bytes, monotonic_s())
            if isinstance(value, ClientError):
                raise value
            if isinstance(value, Found):
                current = value.item and value.item.value
                if current == change.after and current is not None and change.ttl_ms:
                    begin(change, RenewTtl(change.key, current, change.ttl_ms))
                elif current == change.after:
                    yield change, None
                elif current == change.before:
                    # The first attempt may have failed because of a change that was undone since.
                    begin(change, _command_for(change, has_transactions))
                else:
                    yield change, value
            elif _is_not_made(value):
                begin(change, calls.get(change.key, stale=False))
            else:
                yield change, None

        for change in changes:
            if change.after is None and has_transactions is None:
                has_transactions = self._has_transactions(min(timeout, TRANSACTIONS_TIMEOUT_S))
            if change.after is None and not has_transactions:
                begin(change, calls.get(change.key, stale=False))
            else:
                begin(change, _command_for(change, has_transactions))
            allowed_bytes = backlog.allowed(monotonic_s())
            while len(under_way) >= CHANGES_AT_A_TIME or under_way_bytes > allowed_bytes:
                yield from take_first()
        while under_way:
            yield from take_first()

    def _has_transactions(self, timeout_s: float) -> bool:
        """Whether all members support transactions."""
        try:
            return self._call(calls.transact(), Transacted, timeout_s).done
        except NotDone:
            return False


def _command_for(change: ConditionalChange, has_transactions: bool | None) -> Operation:
    key, before, after, restored, ttl_ms, keeps_revision = change
    if after is None:
        return calls.transact({key: before}, delete=[key]) if has_transactions else Delete(key)
    if restored is not None:
        _, _, created, modified, version, lease = restored
        kept = modified if keeps_revision else 0
        return RestoreKey(key, before, after, created, version, lease, ttl_ms, kept)
    if ttl_ms:
        return PutWithTtl(key, after, ttl_ms, 0 if before is None else before, None)
    return CompareAndSet(key, before, after)


def _is_not_made(result: Value) -> bool:
    """Whether a conditional change may have found another value."""
    if isinstance(result, Executed):
        return bool(result.receipt.failure)
    return isinstance(result, Swapped | Transacted) and not result


def _warn_if_not_closed(thread: SessionThread) -> None:
    thread.end()
    if not thread.link.is_forked:  # in a forked process, the parent closes it
        warnings.warn("a raftudp Client was never closed", ResourceWarning, stacklevel=2)
