"""`transact` and `finish` let the keys that they write expire, and take encoded values."""

from typing import Any

import pytest

from raftudp import InvalidRequest, NotDone
from raftudp.client.coroutines import awaited
from raftudp.feature_level import TIMED_TRANSACTIONS
from tests.client.expiry_calls import Connect, both_clients, entered, run_job
from tests.in_memory_cluster import InMemoryCluster, one_replica

pytestmark = both_clients


async def test_only_the_written_keys_expire(new_client: Connect) -> None:
    replicas = one_replica()
    async with entered(new_client(replicas)) as client:
        await awaited(client.put("stock", "1"))
        assert await awaited(client.transact({"stock": "1"}, {"a": "", "b": ""}, ttl=2))
        await run_job(client, lambda job: job.finish({"stock": "1"}, {"c": ""}, ttl=2))

        assert await awaited(client.list_names()) == [b"a", b"b", b"c", b"stock"]
        replicas.run(3_000_000)
        assert await awaited(client.list_names()) == [b"stock"]


async def test_a_record_is_fenced_by_its_lock_and_expires(new_client: Connect) -> None:
    replicas = one_replica()
    async with entered(new_client(replicas)) as client:
        async with entered(client.lock("night", ttl=600)) as held:
            condition = held.condition
            assert await awaited(client.transact(condition, {"a": ""}, ttl=900))
            await run_job(client, lambda job: job.finish(condition, {"b": ""}, ttl=900))

            assert replicas.ttl_s(b"raftudp/lock/night") == 600

        assert not await awaited(client.transact(condition, {"late": ""}, ttl=900))
        assert await awaited(client.list_names()) == [b"a", b"b"]
        assert replicas.ttl_s(b"a") == replicas.ttl_s(b"b") == 900


async def test_a_lease_ends_the_keys_of_a_job(new_client: Connect) -> None:
    async with entered(new_client(one_replica())) as client:
        lease = await awaited(client.grant_lease(600))
        await run_job(client, lambda job: job.finish(put={"a": "", "b": ""}, lease=lease))
        assert await awaited(client.list_names()) == [b"a", b"b"]

        await awaited(client.revoke_lease(lease))

        assert not await awaited(client.list_names())


async def test_a_lease_that_has_ended_fails_each_attempt(new_client: Connect) -> None:
    """The worker must not take the error for the loss of its own lease."""
    async with entered(new_client(one_replica())) as client:
        queue = await run_job(client, lambda job: job.finish(put={"a": ""}, lease=7))

        (failure,) = await awaited(queue.failures())
        assert "LeaseNotFound" in failure.reason
        assert failure.attempts == 2
        assert await awaited(client.get("a")) is None


async def test_below_its_level_a_ttl_fails_and_the_job_is_kept(new_client: Connect) -> None:
    replicas = InMemoryCluster(1).run_version(TIMED_TRANSACTIONS - 1).create_cluster()
    replicas.run_version(TIMED_TRANSACTIONS)
    async with entered(new_client(replicas)) as client:
        with pytest.raises(NotDone, match="level"):
            await awaited(client.transact(put={"a": ""}, ttl=60))
        queue = await run_job(client, lambda job: job.finish(put={"a": ""}, ttl=60))

        (failure,) = await awaited(queue.failures())
        assert "level" in failure.reason
        assert await awaited(client.get("a")) is None
        assert await awaited(client.transact(delete=["a"], ttl=60))  # it writes nothing


@pytest.mark.parametrize(
    ("options", "text"),
    [
        ({"ttl": 60, "lease": 7}, "only one of `ttl` and `lease`"),
        ({"ttl": 0}, "seconds from 1"),
        ({"ttl": "60"}, "ttl is a number"),
        ({"put": {"a": {"size": 1}}}, "`view.encode(value)`"),
        ({"expect": {"a": {"size": 1}}}, "`view.encode(value)`"),
    ],
)
async def test_a_wrong_argument_is_refused(new_client: Connect, options: Any, text: str) -> None:
    options = {"put": {"a": ""}} | options
    async with entered(new_client(one_replica())) as client:
        with pytest.raises(InvalidRequest) as raised:
            await awaited(client.transact(**options))
        queue = await run_job(client, lambda job: job.finish(**options))

        (failure,) = await awaited(queue.failures())
        assert text in str(raised.value)
        assert text in failure.reason


async def test_the_error_of_present_for_a_typed_value_names_encode(new_client: Connect) -> None:
    async with entered(new_client(one_replica())) as client:
        with pytest.raises(InvalidRequest, match=r"`view\.encode\(value\)`"):
            client.present("workers/7", {"port": 80})
