"""Gets and lists of both clients, on real replicas."""

import asyncio
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from threading import Event
from unittest.mock import patch

import pytest

from raftudp import (
    AsyncClient,
    Client,
    Compacted,
    FutureRevision,
    InvalidRequest,
    Item,
    LocalCluster,
)
from raftudp.client.client_base import keyspace_of
from raftudp.client.coroutines import blocking
from raftudp.client.session import range_reads
from raftudp.limits import LIST_ITEMS_MAXIMUM

KEYS = [f"many/{number:04}" for number in range(3 * LIST_ITEMS_MAXIMUM + 1)]

pytestmark = [pytest.mark.timeout(120), pytest.mark.local_cluster(keys=dict.fromkeys(KEYS, "0"))]


def numbers(item: Item | None) -> tuple[int, ...]:
    assert item is not None
    return item.revision, item.create_revision, item.version, item.lease


def test_each_read_has_the_numbers_of_a_key(local: LocalCluster) -> None:
    """A single get takes the fast path, and many share a datagram."""
    client = local.client()
    lease = client.grant_lease(600).id
    created = client.put("numbers", "1").revision
    assert numbers(client.get("numbers")) == (created, created, 1, 0)
    written = client.put("numbers", "2", lease=lease).revision

    async def read() -> list[Item | None]:
        async with AsyncClient(local.addresses, key_file=local.key_file) as other:
            return [
                *await asyncio.gather(*[other.get("numbers") for _ in range(50)]),
                await other.get("numbers", revision=written),
                *await other.list("numbers", revision=written),
            ]

    items = [client.get("numbers"), *client.list("numbers"), *asyncio.run(read())]
    assert set(map(numbers, items)) == {(written, created, 2, lease)}
    updated = client.update("numbers", lambda _: "3", keep_lease=False)
    assert numbers(updated) == numbers(client.get("numbers"))


def test_reads_at_an_earlier_revision(local: LocalCluster) -> None:
    """A key that was absent is not confused with its neighbour."""
    client = local.client()
    first = client.put("past/ab", "1").revision
    assert local.client().get("past/a", revision=first) is None
    second = client.transact(put={"past/a": "2"}, delete=["past/ab"]).revision
    assert client.get("past/a", revision=first) is None
    assert client.get("past/ab", revision=first) == Item(b"past/ab", b"1", first)
    items = client.list("past/", revision=first)
    assert (items, items.revision) == ([Item(b"past/ab", b"1", first)], first)
    with pytest.raises(FutureRevision):
        client.get("past/a", revision=second + 1_000)
    blocking(keyspace_of(client).compact(second))
    with pytest.raises(Compacted):
        client.get("past/ab", revision=first)
    for wrong in (0, -1, True, "5", 2**63):
        with pytest.raises(InvalidRequest, match="a revision is an integer"):
            client.list(revision=wrong)


@contextmanager
def transactions(client: Client) -> Iterator[None]:
    """During the block, each transaction gives the first and the last key the same new value."""
    is_done = Event()

    def transact() -> None:
        while not is_done.is_set():
            value = str(client.get(KEYS[0]).revision)
            client.transact(put={KEYS[0]: value, KEYS[-1]: value})

    with ThreadPoolExecutor() as pool:
        writer = pool.submit(transact)
        try:
            yield
        finally:
            is_done.set()
        writer.result()


def assert_one_moment(*lists: list[Item]) -> None:
    for items in lists:
        assert (len(items), items[0].value) == (len(KEYS), items[-1].value)


def test_long_reads_show_one_moment_while_transactions_run(local: LocalCluster) -> None:
    """Whole lists, and pages that are read one by one."""
    client = local.client()

    def paged() -> list[Item]:
        page = first = client.read_page("many/")
        items = list(page.items)
        while page.more:
            page = client.read_page("many/", items[-1].key, revision=first.revision)
            items += page.items
        return items

    with transactions(client):
        for _ in range(5):
            assert_one_moment(client.list("many/"), client.list("many/", stale=True))
            assert_one_moment(paged())


def test_names_are_listed_without_their_values(local: LocalCluster) -> None:
    """On several pages, and at an earlier revision. No value reaches the client."""
    client = local.client()
    names = [key.encode() for key in KEYS]
    written = client.put("names/a", "secret").revision
    with patch.object(range_reads, "item_of", wraps=range_reads.item_of) as received:
        assert client.list_names("names/") == [b"names/a"]
        client.delete("names/a")
        assert client.list_names("names/", revision=written) == [b"names/a"]
    assert received.called and "secret" not in repr(received.call_args_list)
    assert client.list_names("names/") == []
    assert client.list_names("many/") == names

    async def read() -> list[bytes]:
        async with AsyncClient(local.addresses, key_file=local.key_file) as other:
            return await other.list_names("many/", after=KEYS[0], limit=2)

    assert asyncio.run(read()) == names[1:3]
