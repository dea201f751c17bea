"""What the methods of both clients do. `Client` has their documentation.

These coroutines use no asyncio, and wait only through the client that they are given.
"""

from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import timedelta
from functools import partial
from itertools import batched
from typing import Any, Final

from raftudp.client import admin_calls, calls, counting
from raftudp.client.calls import (
    DIAGNOSIS_TIMEOUT_S,
    STATUS_TIMEOUT_S,
    Expected,
    LeaseOrId,
    NoCondition,
    in_bytes,
    run,
)
from raftudp.client.change_scope import call_outside
from raftudp.client.client_base import ClientBase, keyspace_of
from raftudp.client.contention import CONFLICT, Conflict, ContendedCall
from raftudp.client.coroutines import MaybeAsync, StoppedIteration, awaited, run_blocking
from raftudp.client.deletion import DELETE, Deletion
from raftudp.client.inspection.comparison import PAUSE_S, Comparison, ComparisonProgress
from raftudp.client.inspection.directory import address_of_sender
from raftudp.client.inspection.levels import feature_level_of
from raftudp.client.keys import LeaseInfo
from raftudp.client.locks.lock_progress import Holder, holder_of, key_of
from raftudp.client.overrides import call_override, overrides_any
from raftudp.client.requests import Get, ListKeys, Question, TimedQuestions, check_limits, check_ttl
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
from raftudp.client.same_replica import ReplicaAddress
from raftudp.common.clock import monotonic_s, monotonic_us
from raftudp.core.store.commands import Delete, Transaction
from raftudp.core.store.keys.commands import DeletePrefix
from raftudp.core.store.keys.items import Item
from raftudp.diagnosis.evidence import Evidence
from raftudp.diagnosis.reports import Explanation, is_foreign_error
from raftudp.errors import (
    ClientError,
    InvalidRequest,
    InvalidValue,
    KeyNotFound,
    LeaseNotFound,
    NotDone,
)
from raftudp.formats.wire.admin_messages import (
    DiagnosisAnswer,
    DiagnosisRequest,
    HistoryAnswer,
    HistoryRequest,
)
from raftudp.formats.wire.client_messages import LifetimeAnswer, Request, Status, StatusAnswer
from raftudp.limits import INTEGER_MAXIMUM

LIFETIMES_AT_A_TIME: Final = 64
ATTEMPT_S_MAXIMUM: Final = 4.0
"""Longest timeout of one `status` call in `wait_for_answer`, in seconds. A longer timeout helps to
reach a slow server, but also makes each call wait longer for servers that are down.
"""
_METHODS_WITH_VALUES: Final = frozenset({"get", "compare_and_set"})


# ---- keys and values


async def put(
    client: ClientBase,
    key: str | bytes,
    value: str | bytes,
    *,
    ttl: float | timedelta | None,
    lease: LeaseOrId | None,
    keep_lease: bool,
    must_exist: bool,
    timeout: float | None,
) -> Written:
    # A plain put needs no transaction.
    if lease is None and not keep_lease and not must_exist:
        return await run(client, calls.put(key, value, ttl), Written, timeout)

    calls.check_one_lifetime(ttl, lease, keep_lease)
    if ttl is not None:  # a time to live excludes a lease, so `must_exist` is set
        return await _replace_for(client, key, value, ttl, timeout)

    swapped = await keyspace_of(client).put_with_lease(
        key, value, lease, keep_lease=keep_lease, must_exist=must_exist, timeout=timeout
    )
    return Written(swapped.revision, swapped.request_id)


async def _replace_for(
    client: ClientBase,
    key: str | bytes,
    value: str | bytes,
    ttl: float | timedelta,
    timeout: float | None,
) -> Written:
    """Overwrite an existing key and give it a time to live. This needs a read and a
    compare-and-set, because a transaction can't set a time to live.

    The comparison uses the value, not the revision, so callers that rewrite the same value don't
    conflict.
    """
    check_limits(calls.put(key, value, ttl))
    call = keyspace_of(client).call

    async def attempt(left: ContendedCall) -> Written | Conflict:
        item = (await call(Get(in_bytes(key)), Found, left.seconds())).item
        if item is None:
            raise calls.absent(key)
        write = calls.compare_and_set(key, item.value, value, ttl)
        swapped = await call(write, Swapped, left.seconds())
        return Written(*swapped[1:]) if swapped else CONFLICT

    timeout_s = calls.call_timeout(timeout, client._timeout_s)
    return await ContendedCall(client, key, timeout_s).run(attempt)


async def get(
    client: ClientBase,
    key: str | bytes,
    *,
    revision: int | None = None,
    stale: bool = False,
    timeout: float | None = None,
) -> Item | None:
    # A key at a revision is read as a list of one.
    wanted = Get(in_bytes(key), bool(stale))
    if revision is None:
        return (await run(client, wanted, Found, timeout)).item
    check_limits(wanted)
    read = ListKeys(
        wanted.key, None, 1, wanted.stale, revision=_revision(revision), is_one_key=True
    )
    return next(iter((await run(client, read, Listing, timeout)).items), None)


async def delete(
    client: ClientBase, key: str | bytes, *, expected: Expected | NoCondition, timeout: float | None
) -> Deleted:
    # A condition needs a transaction.
    if isinstance(expected, NoCondition):
        return await run(client, Delete(in_bytes(key)), Deleted, timeout)
    done, revision, request_id = await transact(
        client, {key: expected}, None, [key], timeout=timeout
    )
    return Deleted(done and expected not in (None, 0), revision, request_id)


async def delete_prefix(
    client: ClientBase, prefix: str | bytes, *, timeout: float | None
) -> PrefixDeleted:
    # The number of keys is unknown if the replicas no longer have the receipt.
    receipt, _, revision, _ = await run(client, DeletePrefix(in_bytes(prefix)), Executed, timeout)
    return PrefixDeleted(None if receipt.failure else receipt.numbers[0], revision)


async def compare_and_set(
    client: ClientBase,
    key: str | bytes,
    expected: Expected,
    value: str | bytes,
    *,
    ttl: float | timedelta | None = None,
    lease: LeaseOrId | None = None,
    keep_lease: bool = False,
    timeout: float | None = None,
) -> Swapped:
    """Write a key if it matches `expected`, using the cheapest command that can check that."""
    if lease is not None or keep_lease:
        calls.check_one_lifetime(ttl, lease, keep_lease)
        call = keyspace_of(client).put_with_lease(
            key, value, lease, keep_lease=keep_lease, expected=expected, timeout=timeout
        )
        return await call
    operation = calls.compare_and_set(key, expected, value, ttl)
    if isinstance(operation, Transaction):
        return Swapped(*await run(client, operation, Transacted, timeout))
    return await run(client, operation, Swapped, timeout)


async def renew(
    client: ClientBase,
    key: str | bytes,
    revision: int,
    ttl: float | timedelta,
    *,
    timeout: float | None,
) -> Renewed:
    return await run(client, calls.renew(key, revision, ttl), Renewed, timeout)


async def lifetime(client: ClientBase, key: str | bytes, *, timeout: float | None) -> float | None:
    """Return the seconds until a key expires, or None if it is absent or does not expire."""
    found = await run(client, calls.lifetime(key), LifetimeAnswer, timeout)
    return None if found.left_us is None else found.left_us / 1_000_000


def lifetimes(
    client: ClientBase, keys: Iterable[bytes], *, timeout: float | None
) -> Iterator[tuple[bytes, float | None]]:
    """Like `lifetime`, for many keys. Only the blocking client has it."""
    timeout_s = calls.call_timeout(timeout, client._timeout_s)
    for some in batched(keys, LIFETIMES_AT_A_TIME, strict=False):
        answers = run_blocking(client._results_of, list(map(calls.lifetime, some)), timeout_s)
        for key, answer in zip(some, answers, strict=True):
            left_us = calls.value_or_raise(answer, LifetimeAnswer).left_us
            yield key, None if left_us is None else left_us / 1_000_000


async def transact(
    client: ClientBase,
    expect: Mapping[Any, Expected] | None,
    put: Mapping[Any, str | bytes] | None,
    delete: Iterable[str | bytes],
    *,
    lease: LeaseOrId | None = None,
    timeout: float | None,
) -> Transacted:
    transaction = calls.transact(expect, put, delete)
    if lease is None:
        # The deletion of a lock can result in an internal subclass.
        return Transacted(*await run(client, transaction, Transacted, timeout))
    return await keyspace_of(client).transact(transaction, calls.lease_id(lease), timeout)


async def increment(
    client: ClientBase,
    key: str | bytes,
    by: int,
    *,
    ttl: float | timedelta | None = None,
    timeout: float | None,
) -> int:
    return await counting.increment(client, key, by, ttl, timeout)


async def count(client: ClientBase, prefix: str | bytes, *, timeout: float | None) -> int:
    return await counting.count(client, in_bytes(prefix), timeout)


async def call(client: ClientBase, command: str | bytes, *, timeout: float | None) -> bytes:
    return calls.reply(await run(client, calls.call(command), Replied, timeout))


async def ask(
    client: ClientBase, query: str | bytes, *, stale: bool, timeout: float | None
) -> bytes:
    operation = calls.ask(query, stale=stale)
    return calls.reply(await run(client, operation, Replied, timeout))


async def update(
    client: ClientBase,
    key: str | bytes,
    function: Callable[[bytes | None], str | bytes | Deletion | None],
    *,
    ttl: float | timedelta | None,
    keep_lease: bool | None,
    timeout: float | None,
) -> Item | None:
    """Replace a key's value by `function(value)`, retrying if another caller changes the value
    between the read and the write.
    """
    options = _expiry_options(ttl, keep_lease)
    is_for_permanent_keys = ttl is None and keep_lease is None
    # Only a write can add an expiry, but it may leave the value as it is. An override gets the
    # value all the same, because it may not expect a revision.
    compares_revision = is_for_permanent_keys and not overrides_any(client, _METHODS_WITH_VALUES)

    expires = False
    """Whether the key had an expiry at the latest read that found it."""
    has_lease = False
    """Whether that expiry was a lease."""
    latest: tuple[bytes | None, str | bytes | Deletion | None] | None = None
    """The argument and the result of the latest call of `function`."""

    async def attempt(left: ContendedCall) -> Item | Conflict | None:
        nonlocal expires, has_lease, latest
        item = await awaited(client.get(key, timeout=left.seconds()))
        if keep_lease and item is None:
            raise KeyNotFound(f"{calls.absent(key)}. To create it, pass ttl in place of keep_lease")
        # After the function, a key that has expired meanwhile would look like a permanent one.
        if is_for_permanent_keys and item is not None:
            # What the read has shown still holds at the write only if that compares the revision.
            if compares_revision and item.expires is False:
                expires = False
            else:
                expires = await _expires(client, key, item, left)
            has_lease = bool(item.lease)

        before = None if item is None else item.value
        # A slow function would lose each time to a client that keeps writing the same value.
        if latest is None or latest[0] != before:
            try:
                latest = before, call_outside(function, before)
            except StopIteration as error:
                raise StoppedIteration(error) from error

        _, wanted = latest
        if wanted is None and item is not None:
            raise _returned_none(key)
        value = None if wanted is None or wanted is DELETE else in_bytes(wanted)

        if value == before:
            left.changes_nothing()
            return item
        if value is None:
            deleted = await awaited(client.delete(key, expected=before, timeout=left.seconds()))
            return None if deleted else CONFLICT

        if expires:
            raise _needs_expiry_option(key, has_lease=has_lease)

        expected: Expected = before
        if compares_revision and item is not None:
            expected = item.revision

        swapped = await awaited(
            client.compare_and_set(key, expected, value, timeout=left.seconds(), **options)
        )
        if not swapped:
            return CONFLICT

        written = Item(in_bytes(key), value, swapped.revision)
        if item is None:
            return written
        lease = item.lease if keep_lease else 0
        return written.with_numbers((item.create_revision, item.version + 1, lease))

    timeout_s = calls.call_timeout(timeout, client._timeout_s)
    return await ContendedCall(client, key, timeout_s).run(attempt)


def _returned_none(key: str | bytes) -> InvalidValue:
    return InvalidValue(
        f"not done: the function of `update` got the value of {_shown(key)} and returned None."
        " Return the value, changed or not, or raftudp.DELETE to delete the key",
        in_bytes(key),
    )


def _expiry_options(ttl: float | timedelta | None, keep_lease: bool | None) -> dict[str, object]:
    """Return the options that `update` passes to `compare_and_set`. They are only those that are
    needed, because an override may lack the others. Raises InvalidRequest.
    """
    if ttl is None:
        return {"keep_lease": True} if keep_lease else {}

    if keep_lease is not None:
        raise InvalidRequest("use only one of `ttl` and `keep_lease`")
    check_ttl(calls.in_ms(ttl))
    return {"ttl": ttl}


async def _expires(client: ClientBase, key: str | bytes, item: Item, left: ContendedCall) -> bool:
    """Whether `key`, which was read as `item`, expires. Unless the item shows an expiry, the
    leader is asked.
    """
    if item.lease or item.expires:
        return True

    # A subclass may change keys. Its own `lifetime` changes them too, and ours needs the result.
    asked = key if overrides_any(client, frozenset({"lifetime"})) else item.key
    return await awaited(client.lifetime(asked, timeout=left.seconds())) is not None


def _needs_expiry_option(key: str | bytes, *, has_lease: bool) -> InvalidRequest:
    if has_lease:
        advice = (
            "Add keep_lease=True to keep its lease. The other choices take it from its lease, or"
            " from its `present` block: ttl=SECONDS sets a time to live, and keep_lease=False makes"
            " a changed key permanent"
        )
    else:
        advice = (
            "Add ttl=SECONDS to set a new time to live, keep_lease=True to restart its time to"
            " live (one from `increment` keeps its end), or keep_lease=False to make a changed key"
            " permanent. For a fixed end, create the key with a lease"
        )

    # Callers repeat a call after NotDone, which would not help here.
    return InvalidRequest(
        f"not done: {_shown(key)} expires, and `update` does not know whether it still should."
        f" {advice}"
    )


def _shown(key: str | bytes) -> str:
    return repr(in_bytes(key).decode(errors="backslashreplace"))


async def list_keys(
    client: ClientBase,
    prefix: str | bytes = "",
    *,
    after: str | bytes | None = None,
    limit: int | None = None,
    revision: int | None = None,
    stale: bool = False,
    timeout: float | None = None,
) -> Items:
    """List the keys that begin with `prefix`, with their values."""
    last = None if after is None else in_bytes(after)
    read = ListKeys(in_bytes(prefix), last, limit, bool(stale), revision=_revision(revision))
    listing = await run(client, read, Listing, timeout)
    return Items(listing.items, listing.revision)


async def list_names(
    client: ClientBase,
    prefix: str | bytes,
    *,
    after: str | bytes | None,
    limit: int | None,
    revision: int | None,
    stale: bool,
    timeout: float | None,
) -> list[bytes]:
    """List the keys that begin with `prefix`, without their values."""
    last = None if after is None else in_bytes(after)
    read = ListKeys(
        in_bytes(prefix), last, limit, bool(stale), revision=_revision(revision), keys_only=True
    )
    return [item.key for item in (await run(client, read, Listing, timeout)).items]


async def read_page(
    client: ClientBase,
    prefix: str | bytes,
    after: bytes | None,
    *,
    limit: int | None,
    size_bytes: int,
    revision: int | None,
    server: str | None,
    timeout: float | None,
) -> Listing:
    """Read one page, from the leader or from one server's own store."""
    read = ListKeys(
        in_bytes(prefix),
        None if after is None else in_bytes(after),
        limit,
        server is not None,
        server,
        is_one_page=True,
        page_bytes=size_bytes,
        revision=_revision(revision),
    )
    return await run(client, read, Listing, timeout)


def _revision(revision: object) -> int:
    """The revision for a request. None becomes 0, which means the current one."""
    if revision is None:
        return 0
    if type(revision) is not int or not 1 <= revision <= INTEGER_MAXIMUM:
        raise InvalidRequest(f"a revision is an integer from 1 to 2^63 - 1, not {revision!r}")
    return revision


async def holder(client: ClientBase, name: str, *, timeout: float | None) -> Holder | None:
    """Return the holder of the lock `name`, or None if the lock is free."""
    return holder_of(await awaited(client.get(key_of(name), timeout=timeout)))


# ---- leases


async def grant_lease(
    client: ClientBase, ttl: int | timedelta, *, lease_id: int, timeout: float | None
) -> LeaseInfo:
    return await keyspace_of(client).grant(
        calls.lease_seconds(ttl), calls.lease_id(lease_id), timeout=timeout
    )


async def renew_lease(client: ClientBase, lease: LeaseOrId, *, timeout: float | None) -> LeaseInfo:
    return await keyspace_of(client).keep_alive(calls.lease_id(lease), timeout=timeout)


async def revoke_lease(client: ClientBase, lease: LeaseOrId, *, timeout: float | None) -> int:
    return await keyspace_of(client).revoke(calls.lease_id(lease), timeout=timeout)


async def lease_info(
    client: ClientBase, lease: LeaseOrId, keys: bool, *, timeout: float | None
) -> LeaseInfo:
    if not (lease_id := calls.lease_id(lease)):
        raise LeaseNotFound(
            "not done: the ID 0 means that a key has no lease. For the time that a key or a counter"
            " has left, call `client.lifetime(key)`"
        )
    return await keyspace_of(client).time_to_live(lease_id, with_keys=bool(keys), timeout=timeout)


async def leases(client: ClientBase, *, timeout: float | None) -> list[int]:
    return list((await keyspace_of(client).leases(timeout=timeout)).leases)


# ---- servers


async def _ask(
    client: ClientBase, questions: TimedQuestions, members: Collection[str] = ()
) -> dict[str, Value | ClientError]:
    """Send each server its question, without leading the client's reads and writes elsewhere.

    A session uses each server that it has asked. So it asks only those that it knows, and the
    current `members` of its cluster. A separate client asks the other addresses, which may belong
    to another cluster by now.
    """
    link = client._raftudp_link()

    def is_own(question: Question) -> bool:
        return question.server in members or link.knows(str(question.server))

    own = [each for each in questions if is_own(each[0])]
    others = [each for each in questions if each not in own]

    outcomes = await _ask_checked(client, client, own)
    if others:
        outcomes |= await _ask_separately(client, others)
    return outcomes


async def _ask_checked(
    client: ClientBase, asker: ClientBase, questions: TimedQuestions
) -> dict[str, Value | ClientError]:
    """Ask through `asker`. An answer of another cluster than that of `client` becomes an error."""
    outcomes = await asker._ask_servers(questions)
    return client._directory.without_foreign(outcomes, client._cluster())


async def _ask_separately(
    client: ClientBase, questions: TimedQuestions
) -> dict[str, Value | ClientError]:
    """Ask through a new client, which is closed afterwards."""
    link = client._raftudp_link()
    try:
        separate = client._raftudp_separate()
    except OSError as error:
        raise ClientError(f"can't open a socket to ask further servers: {error}") from error

    try:
        outcomes = await _ask_checked(client, separate, questions)
        link.keep_addresses(separate._raftudp_link(), outcomes)
    finally:
        await awaited(separate.close())
    return outcomes


async def status(client: ClientBase, *, timeout: float | None) -> list[ServerReport]:
    """Return the status of all servers, including those discovered from the answers of others."""
    timeout_s = calls.call_timeout(timeout, client._timeout_s)
    outcomes: dict[str, Value | ClientError] = {}
    while questions := client._directory.questions(outcomes, timeout_s):
        # The session must learn the members' IP addresses while a server can still report them.
        members = client._directory.members_of_ready(outcomes)
        outcomes |= await _ask(client, questions, members)
        client._directory.learn(outcomes, client._cluster())
    return client._directory.report(outcomes)


async def _reports(client: ClientBase, timeout: float | None) -> list[ServerReport]:
    """The result of `status`, which a subclass may override."""

    def fits(result: object) -> bool:
        return isinstance(result, list | tuple) and any(hasattr(one, "answer") for one in result)

    return await call_override(client, status, fits, timeout=timeout)


async def _answers[T](
    client: ClientBase,
    question: Callable[..., Awaitable[Mapping[str, T]]],
    kind: type[T],
    servers: list[str],
) -> Mapping[str, T]:
    """The result of `ask_diagnosis` or `ask_history`, which a subclass may override."""

    def fits(result: object) -> bool:
        return isinstance(result, Mapping) and set(map(type, result.values())) <= {kind}

    return await call_override(client, question, fits, servers)


async def wait_for_answer(
    client: ClientBase, timeout_s: float, server: str | None = None
) -> list[ServerReport]:
    """Repeat `status` until a server answers or the time is over, and return the last reports.

    If `server` (a name or `HOST:PORT`) is given, wait until that server answers, or is known not to
    exist.
    """
    deadline_s = monotonic_s() + timeout_s
    attempt_s = first_s = min(STATUS_TIMEOUT_S, timeout_s / 4)
    while True:
        reports = await _reports(client, attempt_s)
        left_s = deadline_s - monotonic_s()
        if _has_answer(reports, server) or left_s <= first_s:
            return reports
        # `status` may ask twice, because answers name more servers.
        attempt_s = min(2 * attempt_s, ATTEMPT_S_MAXIMUM, left_s / 2)
        client._directory.forget_silence()
        await client._raftudp_sleep(first_s / 10)  # an unknown host name fails at once


def _has_answer(reports: Sequence[ServerReport], server: str | None) -> bool:
    if server is None:
        return any(one.answer for one in reports)
    if named := [one for one in reports if server in (one.name, one.server)]:
        return any(one.answer for one in named)
    return all(one.name for one in reports)  # then there is no such server


async def explain(client: ClientBase, *, timeout: float | None) -> Explanation:
    """Diagnose whether the cluster works, and if not, why, from the answers of all servers."""
    # The import is deferred because it loads `ssl`, which gevent must patch first.
    from raftudp.client.inspection import explanation
    from raftudp.diagnosis.server_lines import explanation_of

    wait_s = min(calls.call_timeout(timeout, client._timeout_s), STATUS_TIMEOUT_S)

    async def ask() -> Evidence:
        reports = await _reports(client, timeout)
        asked = Evidence(reports, client._places, status_wait_us=int(wait_s * 1_000_000))
        reader = partial(list_keys, client)
        return await survey(client, asked, client._raftudp_run_slow, wait_s, reader)

    evidence, found = await explanation.investigate(ask, client._raftudp_sleep)
    return explanation_of(evidence, found)


async def survey(
    client: ClientBase,
    asked: Evidence,
    run_slow: MaybeAsync[Evidence],
    timeout_s: float = STATUS_TIMEOUT_S,
    reader: MaybeAsync[Sequence[Item]] | None = None,
) -> Evidence:
    """Complete the evidence for a diagnosis, given the status of the client's servers in `asked`.

    `run_slow` calls a function that blocks, and `timeout_s` is the wait for further servers. With
    `reader`, which lists keys, the result also has refused votes and the reports of gateways.
    """
    from raftudp.client.inspection import explanation  # see `explain`
    from raftudp.diagnosis.known_servers import with_known_servers

    async def with_details(evidence: Evidence) -> Evidence:
        answering: list[str] = [address_of_sender(one) for one in evidence.reports if one.answer]
        diagnoses = await _answers(client, ask_diagnosis, DiagnosisAnswer, answering)
        evidence = replace(evidence, diagnoses=diagnoses, used_cluster=client.cluster_id)

        if reader is not None:
            histories = await _answers(client, ask_history, HistoryAnswer, answering)
            evidence = replace(evidence, histories=histories)
            evidence = await explanation.with_reports(evidence, reader)
        return await awaited(run_slow(partial(explanation.completed, evidence)))

    async def ask(addresses: list[str]) -> Mapping[str, StatusAnswer | ClientError]:
        outcomes = await call_override(client, ask_status, _is_status, addresses, timeout=timeout_s)
        return calls.status_outcomes(outcomes)

    # Servers that answer, but know no working leader, may be the remains of a moved cluster.
    listed = await with_details(asked)
    if listed.marker is None or listed.processes or listed.is_open or not listed.answers:
        return listed

    known = await with_known_servers(replace(asked, marker=listed.marker), ask)
    is_news = known.displaced or known.reports != list(asked.reports)
    if is_news and (known.newest or known.foreign):
        return await with_details(replace(known, is_extended=True))

    # If no server has data, the advice itself names the servers that the user's list lacks.
    unlisted = {at: name for at, name in known.namesakes.items() if at not in listed.names}
    return replace(listed, namesakes=unlisted, found_foreign=known.found_foreign)


def _is_status(result: object) -> bool:
    """Whether an override of `ask_status` has returned what the original returns."""
    return isinstance(result, Mapping) and all(
        isinstance(each, Reported | ClientError) for each in result.values()
    )


async def feature_level(client: ClientBase, *, timeout: float | None) -> FeatureLevel:
    """Determine the cluster's feature level by asking all servers."""
    return await _levels(client, await _reports(client, timeout))


async def _levels(client: ClientBase, reports: list[ServerReport]) -> FeatureLevel:
    answering: list[str] = [address_of_sender(report) for report in reports if report.answer]
    return feature_level_of(
        reports, await _answers(client, ask_diagnosis, DiagnosisAnswer, answering)
    )


async def raise_feature_level(client: ClientBase, *, timeout: float | None) -> Administered:
    """Ask the leader to raise the cluster's feature level to `FeatureLevel.newest`."""
    timeout_s = calls.call_timeout(timeout, client._timeout_s)
    reports = await status(client, timeout=min(STATUS_TIMEOUT_S, timeout_s / 4))
    found = await _levels(client, reports)
    request = admin_calls.raise_level(found.newest)
    return await run(client, request, Administered, timeout_s)


async def ask_diagnosis(
    client: ClientBase, servers: Iterable[str], *, timeout: float = DIAGNOSIS_TIMEOUT_S
) -> Mapping[str, DiagnosisAnswer]:
    """Ask these servers about their machines."""
    questions = _to_each(servers, DiagnosisRequest(0), timeout)
    return calls.answers(await _ask(client, questions), DiagnosisAnswer)


async def ask_history(
    client: ClientBase,
    servers: Iterable[str],
    *,
    last_index: int = INTEGER_MAXIMUM,
    entries_maximum: int = 0,
    with_summaries: bool = False,
    timeout: float = DIAGNOSIS_TIMEOUT_S,
) -> Mapping[str, HistoryAnswer]:
    """Ask `servers` for their latest events and Raft log entries."""
    request = HistoryRequest(0, last_index, entries_maximum, bool(with_summaries))
    questions = _to_each(servers, request, timeout)
    return calls.answers(await _ask(client, questions), HistoryAnswer)


async def compare(client: ClientBase, *, timeout: float | None) -> Comparison:
    """Compare the servers' data by polling them for digests computed at the same log index.

    Servers that don't answer are not waited for. After `timeout`, polling ends as soon as no server
    is still computing its digest.
    """
    timeout_us = int(calls.call_timeout(timeout, client._timeout_s) * 1_000_000)
    progress = ComparisonProgress(
        await _reports(client, STATUS_TIMEOUT_S), monotonic_us(), timeout_us
    )
    while True:
        outcomes = await _ask(client, progress.questions())
        if comparison := progress.receive(outcomes, monotonic_us()):
            return comparison
        await client._raftudp_sleep(PAUSE_S)


async def ask_status(
    client: ClientBase, servers: Sequence[str], *, timeout: float
) -> Mapping[str, Reported | ClientError]:
    """Ask only the given servers for their status."""
    outcomes = await _ask(client, _to_each(servers, Status(0), timeout))
    listed = client._directory.servers
    of_listed = {at: each for at, each in outcomes.items() if at in listed}
    client._directory.learn(of_listed, client._cluster())
    return calls.reported(outcomes)


async def store(
    client: ClientBase, server: str, prefix: str | bytes, *, timeout: float | None
) -> Dump:
    """List the keys of one server."""
    address, timeout = await _find(client, server, timeout)
    listing = await run(client, calls.store(address, prefix), Listing, timeout)
    name = (
        address.name if isinstance(address, ReplicaAddress) else client._directory.name_of(address)
    )
    return Dump(name or server, listing.applied_index, listing.items)


async def stop(client: ClientBase, server: str, *, timeout: float | None) -> Administered:
    address, timeout = await _find(client, server, timeout, is_change=True)
    stopped = await run(client, admin_calls.stop(address), Administered, timeout)
    client._directory.expect_silence(address)
    return stopped


async def transfer(client: ClientBase, name: str | None, *, timeout: float | None) -> Administered:
    return await run(client, admin_calls.transfer(name), Administered, timeout)


async def remove_member(client: ClientBase, name: str, *, timeout: float | None) -> Administered:
    return await run(client, admin_calls.remove_member(name), Administered, timeout)


async def add_member(client: ClientBase, name: str, *, timeout: float | None) -> Administered:
    return await run(client, admin_calls.add_member(name), Administered, timeout)


async def _find(
    client: ClientBase, server: str, timeout: float | None, *, is_change: bool = False
) -> tuple[str, float]:
    """The address of a server that is given by name, and the rest of the call's timeout.

    If the name is not known yet, the known servers are asked.
    """
    timeout_s = calls.call_timeout(timeout, client._timeout_s)
    began_us = monotonic_us()
    if client._directory.address_of(server) is None:
        await wait_for_answer(client, timeout_s)
    address = client._directory.require_address(server, is_change=is_change)
    if isinstance(address, ReplicaAddress) and address not in client._directory.servers:
        await _require_own_cluster(client, address, min(STATUS_TIMEOUT_S, timeout_s / 4))

    left_s = timeout_s - (monotonic_us() - began_us) / 1_000_000
    return address, max(left_s, min(STATUS_TIMEOUT_S, timeout_s / 4))


async def _require_own_cluster(client: ClientBase, address: str, timeout_s: float) -> None:
    """Raise NotDone if another cluster answers at the unlisted address of a member."""
    outcomes = await _ask(client, _to_each(address, Status(0), timeout_s))
    if is_foreign_error(outcome := outcomes[address]):
        raise NotDone(f"not done: {outcome}")


def _to_each(servers: Iterable[str], message: Request, timeout_s: float) -> TimedQuestions:
    """Build the same question for each of these servers. A string is one server."""
    if isinstance(servers, str):
        servers = [servers]
    return [(Question(message, server), timeout_s) for server in dict.fromkeys(servers)]
