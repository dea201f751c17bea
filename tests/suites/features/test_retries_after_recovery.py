"""A real replica is recovered between the conflict of a change and its retry."""

import asyncio
from collections.abc import Iterator
from typing import Any

import pytest

from raftudp import AsyncClient, Client, ConditionalChange, LocalCluster, OutcomeUnknown
from raftudp.client import many_keys
from raftudp.client.client_base import state_of
from raftudp.client.requests import Get
from raftudp.client.steps import AdminSteps
from tests.suites.integration.replicas import TIMEOUT_S

pytestmark = pytest.mark.local_cluster(replicas=1)


@pytest.fixture
def rival(local: LocalCluster) -> Iterator[Client]:
    with local.client(timeout=TIMEOUT_S) as client:
        client.delete_prefix("")
        client.put("n", "5")
        yield client


def recover(local: LocalCluster, administrator: Client) -> None:
    before = administrator.cluster
    assert before is not None
    after = before._replace(epoch=before.epoch + 1, epoch_id=b"%016d" % before.epoch)

    steps = AdminSteps(administrator)
    steps.recover_epoch(local.addresses["ss-0"], after, timeout=TIMEOUT_S)
    steps.open_cluster(after, timeout=TIMEOUT_S)


def value_of(client: Client, key: str) -> bytes | None:
    item = client.get(key)
    return None if item is None else item.value


def test_the_retry_of_a_blocking_subclass_is_not_executed(
    local: LocalCluster, rival: Client
) -> None:
    class Slow(Client):
        def compare_and_set(self, key: Any, expected: Any, value: Any, **options: Any) -> Any:
            if expected == b"5":
                rival.delete(key)
            else:
                recover(local, rival)
            return super().compare_and_set(key, expected, value, **options)

    with Slow(local.addresses["ss-0"], key_file=local.key_file, timeout=TIMEOUT_S) as client:
        with pytest.raises(OutcomeUnknown, match="an earlier attempt"):
            client.increment("n", 100)

        assert value_of(client, "n") is None
        assert client.put("n", "0")


def test_on_recovery_can_write_while_a_retry_is_bound(local: LocalCluster, rival: Client) -> None:
    tasks: list[asyncio.Task[Any]] = []

    class Slow(AsyncClient):
        async def compare_and_set(self, key: Any, expected: Any, value: Any, **options: Any) -> Any:
            if expected == b"5":
                rival.put(key, "6")
            else:
                recover(local, rival)
                await self.get(key)
                await tasks[0]
            return await super().compare_and_set(key, expected, value, **options)

    async def program() -> None:
        def on_recovery(_epoch: int) -> None:
            tasks.append(asyncio.create_task(client.put("told", "yes")))

        address = local.addresses["ss-0"]
        async with Slow(address, key_file=local.key_file, on_recovery=on_recovery) as client:
            with pytest.raises(OutcomeUnknown, match="an earlier attempt"):
                await client.increment("n", 100, timeout=TIMEOUT_S)

    asyncio.run(program())

    assert value_of(rival, "told") == b"yes"
    assert value_of(rival, "n") == b"6"


def test_one_of_many_changes_is_not_retried(
    local: LocalCluster, rival: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    with local.client(timeout=TIMEOUT_S) as client:
        begin = state_of(client).begin

        def recover_before_the_read(operation: Any, timeout_s: float) -> Any:
            if isinstance(operation, Get):
                recover(local, rival)
                rival.put("n", "4")
            return begin(operation, timeout_s)

        monkeypatch.setattr(state_of(client), "begin", recover_before_the_read)
        change = ConditionalChange(b"n", b"4", b"104")
        with pytest.raises(OutcomeUnknown, match="an earlier attempt"):
            list(many_keys.change_all(client, [change], timeout=TIMEOUT_S))

    assert value_of(rival, "n") == b"4"
