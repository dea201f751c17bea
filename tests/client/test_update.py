"""`update` neither deletes a key nor removes its expiry, unless the caller says so."""

import asyncio
from collections.abc import Iterator
from contextlib import nullcontext
from datetime import timedelta
from functools import partial
from typing import Any

import pytest

from raftudp import DELETE, InvalidRequest, InvalidValue, KeyNotFound
from raftudp.client import calls
from raftudp.client.requests import Get
from raftudp.core.store.commands import CompareAndSet, Delete, Transaction
from raftudp.server.replica.response_batcher import ResponseBatcher
from tests.in_memory_async_client import InMemoryAsyncClient, no_fault
from tests.in_memory_cluster import one_replica


@pytest.fixture
def client(done: Any) -> Iterator[InMemoryAsyncClient]:
    client = InMemoryAsyncClient(one_replica(), 60)
    yield client
    done(client.close())


@pytest.fixture(params=["lease", "time to live", "counter"])
def expiring(request: pytest.FixtureRequest, client: Any, done: Any) -> None:
    """The key `a` has the value 1, and expires."""
    if request.param == "lease":
        done(client.put("a", "1", lease=done(client.grant_lease(600))))
    elif request.param == "time to live":
        done(client.put("a", "1", ttl=600))
    else:
        done(client.increment("a", ttl=600))


@pytest.mark.parametrize("stored", [b"", b"1"])
def test_none_for_a_value_is_refused(client: Any, done: Any, stored: bytes) -> None:
    done(client.put("a", stored))

    with pytest.raises(InvalidValue, match=r"raftudp\.DELETE"):
        done(client.update("a", lambda _: None))

    assert client.replicas.value(b"a") == stored


def test_none_after_emptying_a_list_in_place_is_refused(client: Any, done: Any) -> None:
    names = client.view("", list[str])
    done(names.put("a", ["ada"]))

    with pytest.raises(InvalidValue, match=r"raftudp\.DELETE"):
        done(names.update("a", lambda old: old.clear()))

    assert done(names.get("a")) == ["ada"]


def test_none_for_a_stored_null_changes_nothing(client: Any, done: Any) -> None:
    done(client.put("a", "null"))
    before = done(client.get("a"))

    assert done(client.view("", int | None).update("a", lambda old: old)) is None

    assert done(client.get("a")) == before


@pytest.mark.usefixtures("expiring")
def test_a_key_that_expires_needs_a_choice(client: Any, done: Any) -> None:
    with pytest.raises(InvalidRequest, match=r"'a' expires.*=True.*=False.*changed key"):
        done(client.update("a", lambda _: "2"))
    with pytest.raises(InvalidRequest, match="keep_lease"):
        done(client.view("", int).update("a", lambda _: 2))

    assert client.replicas.value(b"a") == b"1"
    assert done(client.lifetime("a"))


def test_the_first_advice_fits_the_kind_of_expiry(client: Any, done: Any) -> None:
    """`ttl` would take a key from its lease, and so from the block of `present`."""
    done(client.put("leased", "1", lease=done(client.grant_lease(600))))
    done(client.put("timed", "1", ttl=600))

    with pytest.raises(InvalidRequest, match=r"Add keep_lease=True.*ttl="):
        done(client.update("leased", lambda _: "2"))
    with pytest.raises(InvalidRequest, match=r"Add ttl=.*keep_lease=True"):
        done(client.update("timed", lambda _: "2"))


@pytest.mark.usefixtures("expiring")
@pytest.mark.parametrize("keep_lease", [True, False])
def test_keep_lease_decides(client: Any, done: Any, keep_lease: bool) -> None:
    assert done(client.view("", int).update("a", lambda _: 2, keep_lease=keep_lease)) == 2

    assert (done(client.lifetime("a")) is not None) == keep_lease


@pytest.mark.usefixtures("expiring")
def test_no_choice_is_needed_if_no_value_is_written(client: Any, done: Any) -> None:
    assert done(client.update("a", lambda old: old)).value == b"1"
    assert done(client.lifetime("a"))

    assert done(client.update("a", lambda _: DELETE)) is None
    assert done(client.get("a")) is None


def test_a_rewrite_of_the_same_value_does_not_repeat_the_function(client: Any, done: Any) -> None:
    given = []

    def slow(value: bytes) -> bytes:
        given.append(value)
        client.replicas.write(calls.put("a", "1", None))
        return value + b"0"

    done(client.put("a", "1"))

    assert done(client.update("a", slow)).value == b"10"
    assert given == [b"1"]


def test_an_expiry_that_is_set_just_before_the_write_stays(client: Any, done: Any) -> None:
    async def add_expiry(operation: object) -> None:
        if isinstance(operation, CompareAndSet | Transaction):
            client.before = no_fault
            client.replicas.write(calls.put("a", "1", 600))

    done(client.put("a", "1"))
    client.before = add_expiry

    with pytest.raises(InvalidRequest, match="keep_lease"):
        done(client.update("a", lambda _: "2"))

    assert done(client.lifetime("a"))


@pytest.mark.parametrize("first_result", ["2", DELETE])
def test_a_key_that_expires_during_the_function_does_not_become_permanent(
    client: Any, done: Any, first_result: object
) -> None:
    def slow(value: bytes | None) -> object:
        if value is None:
            return "new"
        client.replicas.run(2_000_000)
        return first_result

    done(client.put("a", "1", ttl=1))

    with pytest.raises(InvalidRequest, match="keep_lease"):
        done(client.update("a", slow))

    assert client.replicas.value(b"a") is None


def test_a_permanent_key_that_is_deleted_during_the_function_is_created(
    client: Any, done: Any
) -> None:
    def slow(value: bytes | None) -> str:
        client.replicas.write(Delete(b"a"))
        return "new" if value is None else "2"

    done(client.put("a", "1"))

    assert done(client.update("a", slow)).value == b"new"


def test_ttl_creates_a_key_that_expires(client: Any, done: Any) -> None:
    carts = client.view("carts/", list[str])

    cart = done(carts.update("ada", lambda old: [*(old or []), "tea"], ttl=timedelta(minutes=30)))

    assert cart == ["tea"]
    assert client.replicas.ttl_s(b"carts/ada") == 1_800


@pytest.mark.usefixtures("expiring")
def test_ttl_replaces_any_expiry(client: Any, done: Any) -> None:
    item = done(client.update("a", lambda _: "2", ttl=30))

    assert item == done(client.get("a"))
    assert item.lease == 0
    assert client.replicas.ttl_s(b"a") == 30


@pytest.mark.parametrize(("result", "is_alive"), [("2", True), ("1", False)])
def test_only_a_change_restarts_the_ttl(
    client: Any, done: Any, result: str, is_alive: bool
) -> None:
    done(client.update("a", lambda _: "1", ttl=2))
    client.replicas.run(1_500_000)

    done(client.update("a", lambda _: result, ttl=2))
    client.replicas.run(1_500_000)

    assert (client.replicas.value(b"a") is not None) == is_alive


@pytest.mark.usefixtures("expiring")
def test_an_unchanged_key_does_not_become_permanent(client: Any, done: Any) -> None:
    done(client.update("a", lambda old: old, keep_lease=False))

    assert done(client.lifetime("a"))


@pytest.mark.parametrize(
    "options",
    [{"ttl": 0}, {"ttl": "5"}, {"ttl": 5, "keep_lease": True}, {"ttl": 5, "keep_lease": False}],
)
def test_a_wrong_ttl_is_refused_before_the_function(client: Any, done: Any, options: Any) -> None:
    with pytest.raises(InvalidRequest, match="ttl"):
        done(client.update("a", lambda _: pytest.fail("it was called"), **options))


def test_keep_lease_names_ttl_for_an_absent_key(client: Any, done: Any) -> None:
    with pytest.raises(KeyNotFound, match="ttl in place of keep_lease"):
        done(client.update("a", lambda _: "1", keep_lease=True))


@pytest.mark.parametrize(
    ("options", "count"),
    [({}, 2), ({"keep_lease": True}, 2), ({"keep_lease": False}, 2), ({"ttl": 5}, 2)],
)
def test_the_number_of_requests(client: Any, done: Any, options: Any, count: int) -> None:
    done(client.put("a", "1"))
    requests = requests_of(client)

    done(client.update("a", lambda _: "2", **options))

    assert len(requests) == count


def requests_of(client: Any) -> list[object]:
    """A list that gets the client's requests from now on."""
    requests = []

    async def record(operation: object) -> None:
        requests.append(operation)

    client.before = record
    return requests


@pytest.mark.parametrize("size", [1, 100_000])
@pytest.mark.parametrize("writes", [1, 2])
@pytest.mark.parametrize("ttl", [None, 600])
def test_the_read_tells_whether_the_key_expires(
    client: Any, done: Any, size: int, writes: int, ttl: int | None
) -> None:
    done(client.put("other", "1", ttl=600))
    for _ in range(writes):
        done(client.put("a", bytes(size), ttl=ttl))
    requests = requests_of(client)

    with pytest.raises(InvalidRequest, match="expires") if ttl else nullcontext():
        done(client.update("a", lambda _: "2"))

    assert len(requests) == (1 if ttl else 2)


def test_keys_that_are_read_together_each_get_their_own_expiry(client: Any, done: Any) -> None:
    async def read_all() -> list[Any]:
        return await asyncio.gather(*map(client.get, "abac"))

    done(client.put("a", "1"))
    done(client.put("b", "1", ttl=600))
    done(client.put("c", "1", lease=done(client.grant_lease(600))))

    assert [item.expires for item in done(read_all())] == [False, True, False, True]


def test_a_replica_that_does_not_tell_the_expiry_is_asked(
    client: Any, done: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    def without_expiry(batcher: Any, origin: Any, index: int, result: Any, _: object) -> None:
        add_value(batcher, origin, index, result)

    add_value = ResponseBatcher.add_value
    monkeypatch.setattr(ResponseBatcher, "add_value", without_expiry)
    done(client.put("permanent", "1"))
    done(client.put("timed", "1", ttl=600))
    requests = requests_of(client)

    done(client.update("permanent", lambda _: "2"))
    assert len(requests) == 3
    with pytest.raises(InvalidRequest, match="keep_lease"):
        done(client.update("timed", lambda _: "2"))


@pytest.mark.parametrize("has_override", [False, True])
def test_a_key_that_expires_just_after_the_read_does_not_become_permanent(
    client: Any, done: Any, has_override: bool
) -> None:
    async def expire(operation: object) -> None:
        if isinstance(operation, Get):
            client.replicas.run(2_000_000)

    done(client.put("a", "1", ttl=1))
    client.after = expire
    if has_override:
        client.get = partial(client.get)

    with pytest.raises(InvalidRequest, match="keep_lease"):
        done(client.update("a", lambda _: "2"))

    assert client.replicas.value(b"a") is None


def test_an_expiry_that_is_set_just_after_the_read_of_a_subclass_stays(done: Any) -> None:
    """Its write compares the value, and so would not notice the expiry."""

    class Racing(InMemoryAsyncClient):
        async def get(self, *arguments: Any, **options: Any) -> Any:
            item = await super().get(*arguments, **options)
            self.replicas.write(calls.put("a", "1", 600))
            return item

    client = Racing(one_replica(), 60)
    done(client.put("a", "1"))

    with pytest.raises(InvalidRequest, match="keep_lease"):
        done(client.update("a", lambda _: "2"))

    assert client.replicas.ttl_s(b"a") == 600
    done(client.close())


@pytest.mark.parametrize("has_lifetime", [True, False])
def test_overrides_that_change_keys(client: Any, done: Any, has_lifetime: bool) -> None:
    """Their `compare_and_set` knows no `ttl`, `keep_lease` or revisions."""
    done(client.put("own/permanent", "1"))
    done(client.put("own/timed", "1", ttl=600))
    get = client.get
    compare_and_set = client.compare_and_set
    lifetime = client.lifetime
    client.get = lambda key, timeout: get("own/" + key)
    client.compare_and_set = lambda key, old, new, timeout: compare_and_set(
        "own/" + key, old.decode(), new
    )
    if has_lifetime:
        client.lifetime = lambda key, timeout: lifetime("own/" + key)

    done(client.update("permanent", lambda _: "2"))
    with pytest.raises(InvalidRequest, match="keep_lease"):
        done(client.update("timed", lambda _: "2"))

    assert client.replicas.value(b"own/permanent") == b"2"
    assert client.replicas.value(b"own/timed") == b"1"


def test_an_override_gets_the_ttl_as_it_was_given(client: Any, done: Any) -> None:
    given = []
    compare_and_set = client.compare_and_set

    def record(*arguments: Any, ttl: timedelta, timeout: float) -> Any:
        given.append(ttl)
        return compare_and_set(*arguments, ttl=ttl, timeout=timeout)

    client.compare_and_set = record

    done(client.view("", int).update("a", lambda _: 1, ttl=timedelta(days=1)))

    assert given == [timedelta(days=1)]
