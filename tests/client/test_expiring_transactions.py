"""`transact` and `finish` let the keys that they write expire, and take encoded values."""

from contextlib import suppress
from datetime import timedelta
from typing import Any

import pytest

from raftudp import AsyncJob, InvalidRequest, NotDone
from raftudp.client.coroutines import awaited, run_blocking
from raftudp.feature_level import TIME_PER_KEY, TIMED_TRANSACTIONS
from raftudp.limits import TRANSACTION_KEYS_MAXIMUM, VALUE_BYTES_MAXIMUM
from tests.client.expiry_calls import Connect, both_clients, entered, run_job
from tests.in_memory_cluster import InMemoryCluster, one_replica

pytestmark = both_clients


async def test_only_the_written_keys_expire(new_client: Connect) -> None:
    replicas = one_replica()
    async with entered(new_client(replicas)) as client:
        await awaited(client.put("stock", "1"))
        put = {"a": "", "b": ""}
        assert await awaited(client.transact({"stock": "1"}, put, ttl=dict.fromkeys(put, 2)))
        await run_job(client, lambda job: job.finish({"stock": "1"}, {"c": ""}, ttl=2))

        assert await awaited(client.list_names()) == [b"a", b"b", b"c", b"stock"]
        replicas.run(3_000_000)
        assert await awaited(client.list_names()) == [b"stock"]


async def test_a_key_that_ttl_does_not_name_stays(new_client: Connect) -> None:
    replicas = one_replica()
    async with entered(new_client(replicas)) as client:
        put = {"receipt": "", "balance": "", b"draft": ""}
        times = {b"receipt": timedelta(minutes=2), "draft": 2}
        assert await awaited(client.transact(put=put, ttl=times))
        await run_job(
            client, lambda job: job.finish(put={"result": "", "total": ""}, ttl={"result": 2})
        )

        replicas.run(3_000_000)
        assert await awaited(client.list_names()) == [b"balance", b"receipt", b"total"]
        assert replicas.ttl_s(b"receipt") == 120
        assert await awaited(client.lifetime("balance")) is None


async def test_an_unmet_condition_with_different_times_is_retried(new_client: Connect) -> None:
    results = []

    def handle(job: Any) -> Any:
        expect = {"total": "other" if job.attempt == 1 else None}
        results.append(job.attempt)
        return job.finish(expect, {"result": "", "total": "1"}, ttl={"result": 60})

    async with entered(new_client(one_replica())) as client:
        await run_job(client, handle)

        assert results == [1, 2]
        assert await awaited(client.list_names()) == [b"result", b"total"]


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
        assert failure.attempts == 1
        assert await awaited(client.get("a")) is None
        assert await awaited(client.transact(delete=["a"], ttl=60))  # it writes nothing


async def test_only_different_times_need_the_next_level(new_client: Connect) -> None:
    replicas = InMemoryCluster(1).run_version(TIME_PER_KEY - 1).create_cluster()
    replicas.run_version(TIME_PER_KEY)
    put = {"a": "", "b": ""}
    async with entered(new_client(replicas)) as client:
        for times in ({"a": 60}, {"a": 60, "b": 61}):
            with pytest.raises(NotDone, match=r"(?s)same `ttl` needs level 14.*level raise"):
                await awaited(client.transact(put=put, ttl=times))
        queue = await run_job(client, lambda job: job.finish(put=put, ttl={"a": 60}))

        (failure,) = await awaited(queue.failures())
        assert failure.attempts == 1
        assert await awaited(client.get("a")) is None

        assert await awaited(client.transact(put=put, ttl={"a": 60, "b": timedelta(minutes=1)}))
        assert replicas.ttl_s(b"a") == replicas.ttl_s(b"b") == 60
        assert await awaited(client.transact(put=put, ttl={}))
        assert await awaited(client.lifetime("a")) is None


@pytest.mark.parametrize(
    ("options", "text"),
    [
        ({"ttl": 60, "lease": 7}, "only one of `ttl` and `lease`"),
        ({"ttl": 0}, "seconds from 1"),
        ({"ttl": -1}, "seconds from 1"),
        ({"ttl": {"a": 0}}, "seconds from 1"),
        ({"ttl": {"a": None}}, "ttl is a number"),
        ({"ttl": {"b": 60}}, "`ttl` names 'b', which is not a key of `put`"),
        ({"put": {"a": "", "b": ""}, "ttl": 60}, "ttl=dict.fromkeys(put, TIME)"),
        ({"put": {"a": bytes(VALUE_BYTES_MAXIMUM + 1)}}, "at most"),
        ({"put": dict.fromkeys(map(str, range(TRANSACTION_KEYS_MAXIMUM + 1)), "")}, "at most"),
        ({"timeout": -1}, "timeout is a number"),
        ({"ttl": "60"}, "ttl is a number"),
        ({"put": {"a": {"size": 1}}}, "`view.encode(value)`"),
        ({"expect": {"a": {"size": 1}}}, "expect `item.revision`"),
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
        assert failure.attempts == 1
        assert await awaited(client.get("a")) is None


def finishing_with(*all_options: dict[str, Any], error: Exception | None = None) -> Any:
    """A job's function that catches the errors of its calls of `finish`, and may raise `error`."""

    async def handle(job: Any) -> None:
        for options in all_options:
            with suppress(InvalidRequest, NotDone):
                await awaited(job.finish(put={"a": ""}, **options))
        if error is not None:
            raise error

    return lambda job: handle(job) if isinstance(job, AsyncJob) else run_blocking(handle, job)


async def test_a_job_that_finishes_after_a_refusal_succeeds(new_client: Connect) -> None:
    async with entered(new_client(one_replica())) as client:
        await run_job(client, finishing_with({"ttl": 0}, {}))

        assert await awaited(client.list_names()) == [b"a"]


@pytest.mark.parametrize(
    ("function", "attempts", "reason"),
    [
        (finishing_with({"ttl": 0}), 1, "seconds from 1"),
        (finishing_with({"ttl": 0}, error=KeyError("own")), 1, "own"),
        (finishing_with({"lease": 7}, {"ttl": 0}), 1, "seconds from 1"),
        (finishing_with({"ttl": 0}, {"lease": 7}), 2, "did not succeed"),
        (finishing_with(error=InvalidRequest("of another call")), 2, "of another call"),
    ],
)
async def test_only_the_last_finish_decides_whether_a_job_is_retried(
    new_client: Connect, function: Any, attempts: int, reason: str
) -> None:
    async with entered(new_client(one_replica())) as client:
        queue = await run_job(client, function)

        (failure,) = await awaited(queue.failures())
        assert failure.attempts == attempts
        assert reason in failure.reason


async def test_the_error_of_present_for_a_typed_value_names_encode(new_client: Connect) -> None:
    async with entered(new_client(one_replica())) as client:
        with pytest.raises(InvalidRequest, match=r"`view\.encode\(value\)`"):
            client.present("workers/7", {"port": 80})
