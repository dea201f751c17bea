"""Runs each cell of the table in raftudp/docs/reference/keys.md#change-a-key-that-expires."""

import inspect
import re
from collections.abc import Iterator
from contextlib import AsyncExitStack
from typing import Any, NamedTuple

import pytest

import raftudp
from raftudp import InvalidRequest, KeyNotFound, NotDone
from raftudp.client.coroutines import awaited
from raftudp.core.store.commands import Delete
from raftudp.core.store.keys.commands import RevokeLease
from tests.client.expiry_calls import Connect, both_clients, entered, run_job
from tests.in_memory_cluster import InMemoryCluster, one_replica
from tests.suites.manual import DOCS

KEY = "key"
OLD_TTL_S = 600
NEW_TTL_S = 900


def cells() -> Iterator[tuple[str, str, str]]:
    """Each call of the table, with each state of the key and the result."""
    page = (DOCS / "reference/keys.md").read_text("utf-8")
    section = page.partition("### Change a key that expires")[2].partition("\n#")[0]
    lines = [line for line in section.splitlines() if line.startswith("|")]
    (_, *states), _, *rows = (line.strip("| ").split(" | ") for line in lines)

    for calls, *results in rows:
        for call in re.findall(r"`(.+?)`", calls):
            for state, result in zip(states, results, strict=True):
                yield call, state, result


class Stored(NamedTuple):
    """What the leader has of the key."""

    value: bytes | None
    lease: int
    time: Any


def stored(replicas: InMemoryCluster) -> Stored:
    state = replicas.leader().state
    if (item := state.get(KEY.encode())) is None:
        return Stored(None, 0, None)
    return Stored(item.value, item.lease, state.ttls.get(KEY.encode()))


async def prepare(client: Any, state: str, blocks: AsyncExitStack) -> None:
    match state:
        case "absent":
            pass
        case "permanent":
            await awaited(client.put(KEY, "1"))
        case "time to live":
            await awaited(client.put(KEY, "1", ttl=OLD_TTL_S))
        case "time from `increment`":
            await awaited(client.increment(KEY, ttl=OLD_TTL_S))
        case "lease":
            lease = await awaited(client.grant_lease(OLD_TTL_S))
            await awaited(client.put(KEY, "1", lease=lease))
        case "own `present` block":
            await blocks.enter_async_context(entered(client.present(KEY, "1", ttl=OLD_TTL_S)))
        case _:
            pytest.fail(f"the table has the new column {state!r}")


async def make_call(
    client: Any, call: str, blocks: AsyncExitStack, value: str | None = None
) -> str | None:
    """Run a call as the table has it. Returns the table's word for its failure, or None."""
    item = await awaited(client.get(KEY))
    value = value or ("2" if item else "1")  # what an increment writes
    names = {
        "client": client,
        "key": KEY,
        "value": value,
        "pairs": {KEY: value, "other": value},
        "function": lambda _: value,
        "old": item and item.value,
        "revision": item.revision if item else 1,
        "ttl": NEW_TTL_S,
        "lease": await awaited(client.grant_lease(NEW_TTL_S)),
    }

    try:
        if call.startswith("job."):
            await run_job(client, lambda job: eval(call, names | {"job": job}))
        elif call.startswith("present"):
            await blocks.enter_async_context(entered(eval(f"client.{call}", names)))
        elif not await awaited(eval(f"client.{call}", names)):
            return "false"
    except InvalidRequest:
        return "refused"
    except KeyNotFound:
        return "`KeyNotFound`"
    except NotDone:
        return "`NotDone`"
    return None


async def change_of(client: Any, before: Stored, after: Stored) -> str:
    """The table's word for what has happened to the expiry."""
    if not after.lease and after.time is None:
        return "permanent"
    if (after.lease, after.time) == (before.lease, before.time):
        return "same end"

    if after.lease:
        assert after.time is None
        assert (await awaited(client.lease_info(after.lease))).ttl == NEW_TTL_S
        return "new lease"
    return {NEW_TTL_S: "new time", OLD_TTL_S: "restarts"}[after.time.ttl_ms // 1_000]


@both_clients
@pytest.mark.parametrize(("call", "state", "result"), list(cells()))
async def test_a_cell(new_client: Connect, call: str, state: str, result: str) -> None:
    replicas = one_replica()
    async with entered(new_client(replicas)) as client, AsyncExitStack() as blocks:
        await prepare(client, state, blocks)
        before = stored(replicas)

        failure = await make_call(client, call, blocks)

        after = stored(replicas)
        assert (failure or await change_of(client, before, after)) == result
        if failure:
            assert after == before
        else:
            assert (after.value == before.value) == call.startswith("renew")


BLOCK_CELLS = [(call, result) for call, state, result in cells() if "present" in state]


@both_clients
@pytest.mark.parametrize(("call", "result"), BLOCK_CELLS)
@pytest.mark.parametrize("loss", ["delete", "revoke"])
async def test_a_call_while_the_key_of_a_block_is_gone(
    new_client: Connect, call: str, result: str, loss: str
) -> None:
    replicas = one_replica()
    async with entered(new_client(replicas)) as client, AsyncExitStack() as blocks:
        await prepare(client, "own `present` block", blocks)
        before = stored(replicas)
        replicas.write(Delete(KEY.encode()) if loss == "delete" else RevokeLease(before.lease))

        failure = await make_call(client, call, blocks, value="2")

        after = stored(replicas)
        expected = "false" if call.startswith("renew") else result
        assert (failure or await change_of(client, before, after)) == expected
        assert after.value == (None if failure else b"2")


@both_clients
@pytest.mark.parametrize(("call", "result"), BLOCK_CELLS)
async def test_a_call_after_a_successor_has_taken_the_key_of_a_block(
    new_client: Connect, call: str, result: str
) -> None:
    replicas = one_replica()
    async with entered(new_client(replicas)) as client, AsyncExitStack() as blocks:
        await prepare(client, "own `present` block", blocks)
        successor = await blocks.enter_async_context(entered(new_client(replicas)))
        await prepare(successor, "own `present` block", blocks)
        before = stored(replicas)

        failure = await make_call(client, call, blocks)

        after = stored(replicas)
        expected = "`NotDone`" if result == "same end" else result
        assert (failure or await change_of(client, before, after)) == expected
        assert (after == before) == bool(failure)


def writes_named_key(parameters: set[str]) -> bool:
    has_value = not parameters.isdisjoint({"value", "function", "by"})
    return "put" in parameters or ("key" in parameters and has_value)


@pytest.mark.parametrize(
    "name", ["Client", "AsyncClient", "TypedView", "AsyncTypedView", "Job", "AsyncJob"]
)
def test_each_method_that_writes_a_named_key_takes_ttl_and_is_in_the_table(name: str) -> None:
    listed = {call.removeprefix("job.").partition("(")[0] for call, _, _ in cells()}

    writers = {}
    for method, function in inspect.getmembers(getattr(raftudp, name), inspect.isfunction):
        code = function.__code__
        parameters = set(code.co_varnames[: code.co_argcount + code.co_kwonlyargcount])
        if not method.startswith("_") and writes_named_key(parameters):
            writers[method] = parameters

    assert writers
    assert writers.keys() <= listed
    assert all("ttl" in parameters for parameters in writers.values())
