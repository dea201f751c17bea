"""The calls for etcd's API, on real replicas."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

import pytest

from raftudp import AsyncClient, LocalCluster, NoAnswer, OutcomeUnknown
from raftudp.client.client_base import keyspace_of, state_of
from raftudp.client.coroutines import blocking
from raftudp.client.keys.batch_watches import RangeWatch
from raftudp.client.keys.failures import ReservedKey
from raftudp.client.keys.keyspace import Keyspace
from raftudp.client.keys.types import Range
from raftudp.client.requests import ClientOperation, ReadRange
from raftudp.core.store.keys import commands
from raftudp.core.store.keys.changes import KeyChange
from raftudp.core.store.keys.commands import (
    Compare,
    DeleteRange,
    Failure,
    PutKey,
    Relation,
    Target,
    Txn,
)
from raftudp.core.store.keys.records import KeyValue
from raftudp.errors import Compacted, FutureRevision, KeyNotFound, LeaseExists, LeaseNotFound
from raftudp.limits import KEY_BYTES_MAXIMUM, VALUE_BYTES_MAXIMUM

ALL = (b"\0", b"\0")
Check = Callable[[Keyspace, AsyncClient], Awaitable[None]]


def run(cluster: LocalCluster, check: Check) -> None:
    """Run a check with a new client. It sees no keys at first."""

    async def main() -> None:
        async with AsyncClient(cluster.addresses, key_file=cluster.key_file, timeout=30) as client:
            space = keyspace_of(client)
            if (await space.range(Range(*ALL, count_only=True))).total:
                await space.delete(DeleteRange(*ALL))
            await check(space, client)

    asyncio.run(main())


async def events_of(watch: RangeWatch, count: int) -> list[KeyChange]:
    events: list[KeyChange] = []
    async with asyncio.timeout(60):
        while len(events) < count:
            events += (await watch.read()).changes
    return events


def test_both_kinds_of_clients_share_the_keys(local: LocalCluster) -> None:
    """Each sees and counts the writes of the other. raftudp's own keys are hidden."""

    async def check(space: Keyspace, client: AsyncClient) -> None:
        first = (await space.put(PutKey(b"a", b"1"))).revision
        item = await client.get("a")
        assert item == (b"a", b"1", first)
        second = (await client.put("a", "2")).revision
        async with client.lock("hidden"):
            found = await space.range(Range(*ALL))
        assert found[1:] == ((KeyValue(b"a", b"2", first, second, 2, 0),), False, 1)
        assert (await space.range(Range(b"a", revision=first))).items[0].value == b"1"
        with pytest.raises(ReservedKey):
            await space.put(PutKey(b"raftudp/a"))
        with pytest.raises(KeyNotFound):
            await space.put(PutKey(b"b", keeps_value=True))
        assert not (await space.range(Range(b"a" * 5_000, b"b" * 5_000))).total

    run(local, check)


def test_the_options_of_a_range(local: LocalCluster) -> None:
    """The count ignores the limit and the filters."""

    async def check(space: Keyspace, _: AsyncClient) -> None:
        written = [
            (await space.put(PutKey(key, value))).revision
            for key, value in ((b"b", b"3"), (b"c", b"1"), (b"a", b"2"))
        ]
        for wanted, keys, more in (
            (Range(*ALL, limit=2), b"ab", True),
            (Range(*ALL, descending=True), b"cba", False),
            (Range(*ALL, sort_by=Target.VALUE, keys_only=True), b"cab", False),
            (Range(*ALL, limit=1, sort_by=Target.CREATE, descending=True), b"a", True),
            (Range(*ALL, limit=2, max_create_revision=written[1]), b"bc", False),
            (Range(*ALL, min_mod_revision=written[1]), b"ac", False),
            (Range(*ALL, limit=1, count_only=True), b"", False),
        ):
            found = await space.range(wanted)
            assert (b"".join(item.key for item in found.items), *found[2:]) == (keys, more, 3)
            assert all(bool(item.value) != wanted.keys_only for item in found.items)

    run(local, check)


def test_reads_in_a_transaction_see_its_earlier_steps(local: LocalCluster) -> None:
    """Comparisons see the state before it, and a failed read undoes all."""

    async def check(space: Keyspace, _: AsyncClient) -> None:
        old = (await space.put(PutKey(b"a", b"1"))).revision
        is_old = (Compare(b"a", b"", Target.VALUE, Relation.EQUAL, b"1"),)
        read = commands.GetRange(b"a")
        steps = (read, PutKey(b"a", b"2"), Txn(is_old, (read,)), DeleteRange(b"x"))
        result = await space.txn(Txn(is_old, steps))
        new = result.revision
        before = KeyValue(b"a", b"1", old, old, 1, 0)
        after = KeyValue(b"a", b"2", old, new, 2, 0)
        assert result.outcomes == (True, True)
        assert result.steps == ((old, [before], 1), (new, (), 0), (new, [after], 1), (new, (), 0))
        assert await space.txn(Txn(is_old, (), (read,))) == (new, (False,), ((new, [after], 1),))
        with pytest.raises(FutureRevision):
            await space.txn(Txn((), (PutKey(b"b"), commands.Refuse(Failure.FUTURE_REVISION))))
        assert await space.compact(new) == new
        with pytest.raises(Compacted):
            await space.compact(-1)
        with pytest.raises(Compacted) as raised:
            await space.watch(b"a", after=old - 1).read()
        assert raised.value.revision == new == await space.revision()

    run(local, check)


def test_a_lease_ends_with_all_its_keys(local: LocalCluster) -> None:
    """They are deleted at one revision, except a key that was written without the lease since."""

    async def check(space: Keyspace, client: AsyncClient) -> None:
        await space.grant(600, -7)
        with pytest.raises(LeaseExists):
            await space.grant(600, -7)
        await space.txn(Txn((), tuple(PutKey(key, lease=-7) for key in (b"a", b"b", b"c"))))
        watch = space.watch(*ALL, after=(await client.put("c", "stays")).revision)
        assert (await space.keep_alive(-7)).ttl == 600
        info = await space.time_to_live(-7, with_keys=True)
        assert info.keys == (b"a", b"b") and int(info.left_s) <= info.ttl == 600
        assert (await space.leases()).leases == (-7,)
        assert await client.lifetime("a") is not None
        revision = await space.revoke(-7)
        deletions = [KeyChange(key, None, revision) for key in (b"a", b"b")]
        assert await events_of(watch, 2) == deletions
        for call in (
            space.keep_alive(-7),
            space.time_to_live(-7),
            space.put(PutKey(b"a", lease=-7)),
        ):
            with pytest.raises(LeaseNotFound):
                await call

    run(local, check)


def test_results_can_be_larger_than_a_message(local: LocalCluster) -> None:
    """Ranges, previous values and the changes of one revision are read in pages."""

    async def check(space: Keyspace, client: AsyncClient) -> None:
        keys = [b"k%05d" % number for number in range(3_000)]
        await client.transact(put=dict.fromkeys(keys, b"small"))
        large = [bytes([last]) * KEY_BYTES_MAXIMUM for last in b"xyz"]
        for key in (*large, large[0]):
            revision = (await space.put(PutKey(key, bytes(VALUE_BYTES_MAXIMUM)))).revision
        items = (await space.range(Range(*ALL))).items
        assert [item.key for item in items] == keys + large
        watch = space.watch(*ALL, after=revision - 1, with_previous=True)
        read, deleted = (
            await space.txn(Txn((), (commands.GetRange(*ALL), DeleteRange(*ALL))))
        ).steps
        assert (tuple(read.items), deleted.total) == (items, len(items))
        assert (await space.range(Range(*ALL, revision=revision))).items == items
        events = await events_of(watch, 1 + len(items))
        assert tuple(event.previous for event in events[1:]) == items

    run(local, check)


def test_an_async_client_deletes_a_prefix(local: LocalCluster) -> None:
    """All its keys are deleted at one revision, and no other key."""

    async def check(space: Keyspace, client: AsyncClient) -> None:
        await client.transact(put=dict.fromkeys(("a", "a/1", "a/2", "a0"), "v"))
        deleted = await client.delete_prefix("a/")
        assert deleted[:2] == (2, await space.revision())
        assert [item.key for item in await client.list()] == [b"a", b"a0"]

    run(local, check)


def test_the_keys_of_a_lease_are_read_in_pages(local: LocalCluster) -> None:
    """Each key comes once."""

    async def check(space: Keyspace, _: AsyncClient) -> None:
        lease = (await space.grant(600)).id
        keys = [(b"%04d" % number).ljust(KEY_BYTES_MAXIMUM, b".") for number in range(1_500)]
        for some in (keys[:750], keys[750:]):
            await space.txn(Txn((), tuple(PutKey(key, lease=lease) for key in some)))
        assert list((await space.time_to_live(lease, with_keys=True)).keys) == keys
        await space.revoke(lease)

    run(local, check)


class Forgetful:
    """A client whose replicas no longer have the revision of a further page, so many `times`."""

    def __init__(self, client: AsyncClient, times: int) -> None:
        self._client = client
        self._times = times
        self.keys = Keyspace(self._result_of, 10.0, lambda: client.cluster)

    async def _result_of(self, operation: ClientOperation, timeout_s: float) -> Any:
        answer = await state_of(self._client).result_of(operation, timeout_s)
        if isinstance(operation, ReadRange) and operation.revision and self._times:
            self._times -= 1
            await self._client.put("changed", "")
            return answer._replace(failure=Failure.COMPACTED)
        return answer


async def write_pages(space: Keyspace) -> list[bytes]:
    """Write more than one answer can have. Returns the keys."""
    keys = [b"k1", b"k2", b"k3"]
    for key in keys:
        await space.put(PutKey(key, bytes(VALUE_BYTES_MAXIMUM)))
    return keys


def test_a_transaction_that_reads_begins_again_if_its_revision_is_lost(
    local: LocalCluster,
) -> None:
    """All pages are of one revision. It does not begin again for ever."""

    async def check(space: Keyspace, client: AsyncClient) -> None:
        keys = await write_pages(space)
        wanted = Range(b"k", b"l")
        found = await space.range(wanted)
        assert [item.key for item in found.items] == keys
        assert found.revision == await space.revision()
        (in_txn,) = (
            await Forgetful(client, 1).keys.txn(Txn((), (commands.GetRange(*wanted[:2]),)))
        ).steps
        assert tuple(in_txn.items) == found.items
        busy = Forgetful(client, 99).keys
        with pytest.raises(NoAnswer, match="Read a smaller range"):
            await busy.txn(Txn((), (commands.GetRange(*wanted[:2]),)))

    run(local, check)


def test_a_write_whose_result_is_lost_is_not_repeated(local: LocalCluster) -> None:
    """It was executed, so the error must not say "not done"."""

    async def check(space: Keyspace, client: AsyncClient) -> None:
        await write_pages(space)
        txn = Txn((), (PutKey(b"once"), commands.GetRange(b"k", b"l"), DeleteRange(b"k", b"l")))
        with pytest.raises(OutcomeUnknown, match="the write was committed"):
            await Forgetful(client, 1).keys.txn(txn)
        items = (await space.range(Range(b"k", b"p"))).items
        assert [(item.key, item.version) for item in items] == [(b"once", 1)]

    run(local, check)


def test_the_blocking_client_makes_the_same_calls(local: LocalCluster) -> None:
    """It needs no event loop."""
    with local.client() as client:
        written = blocking(keyspace_of(client).put(PutKey(b"blocking", b"v")))
        (item,) = blocking(keyspace_of(client).range(Range(b"bl", b"bm"))).items
        assert (item.value, item.mod_revision) == (b"v", written.revision)
        with pytest.raises(FutureRevision):
            blocking(keyspace_of(client).range(Range(b"k", revision=written.revision + 1)))
