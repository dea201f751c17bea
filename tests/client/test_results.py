"""What the results of conditional calls say, and what can't be copied."""

import asyncio
import copy
import math
import os
import pickle
from collections.abc import Callable
from typing import Any

import pytest

from raftudp import AsyncClient, ChangesLost, Client, ClientError, Compacted, Item, NotDone
from raftudp.client.steps import AdminSteps
from raftudp.core.store.keys.items import with_numbers
from raftudp.formats.wire.admin_messages import ForceSkip, SkipCommand
from tests.suites.integration.scripted_servers import KEY, ScriptedServers

COPY: list[Callable[[object], object]] = [copy.copy, copy.deepcopy, pickle.dumps]


def test_a_conditional_call_is_false_if_it_changed_nothing(servers: ScriptedServers) -> None:
    """The results can still be unpacked, and their fields compared."""
    with Client(servers.addresses, key=KEY) as client:
        assert client.compare_and_set("a", None, "1")
        assert not client.compare_and_set("a", "2", "3")
        assert not client.compare_and_set("a", "2", "3", ttl=5)
        assert not client.transact({"a": "2"}, {"a": "3"})
        assert not client.renew("a", 1, 5)
        assert not client.delete("a", expected="2")
        assert not client.delete("b", expected=None)
        swapped, revision, _ = client.compare_and_set("a", "1", "2")
        assert swapped is True
        assert client.delete("a", expected=revision)
        assert not client.delete("a")
        found, _, _ = client.delete("a")
        assert found is False
        client.put("a", "1")
        assert client.delete("a")


async def test_asyncio_gets_the_same_results(servers: ScriptedServers) -> None:
    """Its calls have code of their own."""
    async with AsyncClient(servers.addresses, key=KEY) as client:
        assert await client.compare_and_set("a", None, "1")
        assert not await client.compare_and_set("a", None, "1")
        assert not await client.delete("a", expected="2")
        assert await client.delete("a")
        assert not await client.delete("a")


def test_an_infinite_timeout_means_to_wait_for_ever(servers: ScriptedServers) -> None:
    """For each call, for the client and for a lock."""
    with Client(servers.addresses, key=KEY, timeout=math.inf) as client:
        client.put("a", "1")
        assert client.get("a", timeout=math.inf) is not None
        with client.lock("n", timeout=math.inf) as held:
            held.check()


def test_what_uses_a_connection_can_not_be_copied(servers: ScriptedServers) -> None:
    """The error says what to do. Python's own one would name a lambda."""

    def refused(*originals: object) -> None:
        for original in originals:
            for make_copy in COPY:
                with pytest.raises(TypeError, match="Create a client in each process"):
                    make_copy(original)

    async def run() -> None:
        async with AsyncClient(servers.addresses, key=KEY) as client:
            refused(client, client.lock("n"), client.watch())

    with (
        Client(servers.addresses, key=KEY) as client,
        client.lock("n", ttl=600) as held,
        client.mirror() as mirror,
    ):
        refused(client, client.lock("n"), held, client.watch(), mirror)
    asyncio.run(run())


@pytest.mark.parametrize(
    "read",
    [
        lambda mirror: mirror.get("a"),
        lambda mirror: mirror["a"],
        lambda mirror: "a" in mirror,
        len,
        list,
        lambda mirror: list(mirror.items()),
        lambda mirror: mirror.age,
    ],
)
def test_each_read_starts_a_mirror_again_after_a_fork(
    servers: ScriptedServers, read: Callable[[Any], object]
) -> None:
    """Closing it there does not affect the parent's."""
    with Client(servers.addresses, key=KEY) as client, client.mirror() as mirror:
        with mirror._lock:  # as if the thread changed it at this moment
            if (child := os.fork()) == 0:
                is_current = False
                try:
                    client.put("a", "1")
                    is_current = read(mirror) and mirror._items == {b"a": b"1"}
                    mirror.close()
                finally:  # pytest must not go on in the child
                    os._exit(not is_current)
        assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 0
        assert client.get("a") and not mirror._is_closed.is_set()


def test_a_skip_is_forced_only_on_request() -> None:
    """A forced skip may lose writes."""
    with ScriptedServers() as servers, Client(servers.addresses, key=KEY) as client:
        AdminSteps(client).skip_command(7, timeout=60)
        AdminSteps(client).skip_command(8, timeout=60, force=True)
        sent = {(type(each.action), *each.action) for each in servers.replicas["ss-0"].actions}
    assert sent == {(SkipCommand, 7), (ForceSkip, 8)}


def test_an_item_is_still_a_tuple_of_three() -> None:
    """Its other attributes are not compared or unpacked, but all kinds of copies keep them."""
    item = with_numbers(Item(b"k", b"v", 9), (4, 3, -7))
    assert item == Item(b"k", b"v", 9) == (b"k", b"v", 9)
    assert hash(item) == hash((b"k", b"v", 9))
    assert repr(item) == "Item(key=b'k', value=b'v', revision=9)"
    assert item._asdict() == {"key": b"k", "value": b"v", "revision": 9}
    assert Item.__match_args__ == Item._fields == ("key", "value", "revision")
    pickled = [pickle.dumps(item, protocol) for protocol in range(pickle.HIGHEST_PROTOCOL + 1)]
    copies = [copy.copy(item), copy.deepcopy(item), item._replace(value=b"v")]
    for same in (*copies, *map(pickle.loads, pickled)):
        assert (type(same), *same) == (Item, *item)
        assert (same.create_revision, same.version, same.lease) == (4, 3, -7)
    new = Item(b"k", b"v", 9)._replace(revision=10)
    assert (new.create_revision, new.version, new.lease) == (10, 1, 0)


def test_a_list_names_its_revision(servers: ScriptedServers) -> None:
    """It is an ordinary list besides."""
    with Client(servers.addresses, key=KEY) as client:
        revision = client.put("a", "1").revision
        items = client.list()
    assert items == [Item(b"a", b"1", revision)]
    assert items.revision == copy.deepcopy(items).revision == revision


@pytest.mark.parametrize(
    ("base", "name", "value"),
    [
        (NotDone, "is_overload", True),
        (NotDone, "finding", "a diagnosis"),
        (Compacted, "revision", 7),
        (ChangesLost, "begins_after", 7),
    ],
)
def test_a_subclass_of_an_error_keeps_its_own_defaults(
    base: type[ClientError], name: str, value: object
) -> None:
    """A program's tests may define such errors, in order to imitate a failing cluster."""
    subclass = type("OwnError", (base,), {name: value})

    assert getattr(subclass("text"), name) == value
