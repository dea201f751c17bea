"""Which writes of a client belong to a change that had a conflict before a recovery."""

import asyncio
from collections.abc import Iterator
from typing import Any

import pytest

from raftudp import OutcomeUnknown
from raftudp.core.store.commands import CompareAndSet, Put, PutWithTtl
from raftudp.core.store.keys.commands import Increment, Txn
from tests.in_memory_async_client import InMemoryAsyncClient, Pause
from tests.in_memory_cluster import one_replica


@pytest.fixture
def client(done: Any) -> Iterator[InMemoryAsyncClient]:
    client = InMemoryAsyncClient(one_replica(), 60)
    done(client.put("n", "5"))
    yield client
    done(client.close())


def add_100(old: bytes | None) -> bytes:
    return b"%d" % (int(old or 0) + 100)


def recover_before_the_retry(client: InMemoryAsyncClient) -> None:
    """Give the next conditional write a conflict, and recover the cluster before the one after."""
    writes = []

    async def fault(operation: Any) -> None:
        if isinstance(operation, CompareAndSet | PutWithTtl | Txn):
            writes.append(operation)
            if len(writes) == 1:
                client.replicas.write(Put(b"n", b"6"))
            elif len(writes) == 2:
                client.replicas.recover()

    client.before = fault


@pytest.mark.parametrize(
    "change",
    [
        lambda client: client.update("n", add_100, keep_lease=False),
        lambda client: client.update("n", add_100, keep_lease=True),
        lambda client: client.view("", int).update("n", lambda n: n + 100, keep_lease=False),
        lambda client: client.put("n", "100", ttl=60, must_exist=True),
        lambda client: client.increment("n", 10**30),
    ],
)
def test_a_retry_ends_at_a_recovery(client: Any, done: Any, change: Any) -> None:
    recover_before_the_retry(client)

    with pytest.raises(OutcomeUnknown, match="an earlier attempt"):
        done(change(client))

    assert client.replicas.value(b"n") == b"6"
    assert done(client.update("n", add_100)).value == b"106"


@pytest.mark.parametrize("way", ["task", "update"])
def test_the_write_of_an_override_is_bound(client: Any, done: Any, way: str) -> None:
    original = client.compare_and_set

    async def override(key: str, expected: bytes, value: bytes, timeout: float) -> Any:
        if way == "task" or expected == b"5":
            return await asyncio.create_task(original(key, expected, value))
        return await client.put("other", value, ttl=60, must_exist=True)  # a loop of its own

    done(client.put("other", "0"))
    client.compare_and_set = override
    recover_before_the_retry(client)

    with pytest.raises(OutcomeUnknown, match="an earlier attempt"):
        done(client.update("n", add_100, keep_lease=False))

    assert client.replicas.value(b"n") == b"6"
    assert client.replicas.value(b"other") == b"0"


def test_a_task_of_an_override_is_free_after_the_attempt(client: Any, done: Any) -> None:
    original = client.compare_and_set
    has_ended = asyncio.Event()
    tasks = []

    async def write_later() -> None:
        await has_ended.wait()
        await client.put("later", "1")

    async def override(key: str, expected: bytes, value: bytes, timeout: float) -> Any:
        tasks.append(asyncio.create_task(write_later()))
        return await original(key, expected, value)

    async def program() -> None:
        with pytest.raises(OutcomeUnknown):
            await client.update("n", add_100, keep_lease=False)
        has_ended.set()
        await asyncio.gather(*tasks)

    client.compare_and_set = override
    recover_before_the_retry(client)

    done(program())

    assert client.replicas.value(b"later") == b"1"


def test_other_tasks_write_while_a_retry_is_bound(client: Any, done: Any) -> None:
    async def program() -> None:
        await client.put("n", "5\n")
        client.before = pause = Pause(lambda operation: isinstance(operation, Txn))
        increment = asyncio.create_task(client.increment("n", 100))
        while not pause.is_reached:
            await asyncio.sleep(0)

        client.replicas.recover()
        assert await client.compare_and_set("other", None, "1")

        pause.resume()
        with pytest.raises(OutcomeUnknown):
            await increment

    done(program())

    assert client.replicas.value(b"n") == b"5\n"


def test_an_increment_goes_on_if_its_refusal_came_after_the_recovery(
    client: Any, done: Any
) -> None:
    async def recover(operation: Any) -> None:
        if isinstance(operation, Increment):
            client.replicas.recover()

    done(client.put("n", "5\n"))
    client.before = recover

    assert done(client.increment("n", 100)) == 105


def test_the_function_of_update_is_no_part_of_the_change(client: Any, done: Any) -> None:
    tasks = []

    def add_and_write(old: bytes | None) -> bytes:
        if old == b"5":
            client.replicas.write(Put(b"n", b"6"))
        else:
            client.replicas.recover()
            tasks.append(asyncio.create_task(client.put("other", "1")))
        return add_100(old)

    async def program() -> None:
        with pytest.raises(OutcomeUnknown):
            await client.update("n", add_and_write, keep_lease=False)
        await asyncio.gather(*tasks)

    done(program())

    assert client.replicas.value(b"other") == b"1"
    assert client.replicas.value(b"n") == b"6"
