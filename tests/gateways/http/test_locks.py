"""A lock never has two holders, and an answer never denies that it was taken."""

import asyncio
from typing import Any

import pytest

from raftudp.client.requests import Get, Release
from raftudp.core.store.commands import Put, PutWithTtl, RenewTtl, Transaction
from raftudp.errors import NoAnswer, NotDone, OutcomeUnknown
from raftudp.feature_level import FIXED_EXPIRY, SHORT_MARGIN
from raftudp.gateways.shared.gateway_log import URGENT_BYTES_MAXIMUM
from raftudp.server.replica.requests.write_answers import WriteAnswers
from tests.gateways.http.world import GatewayWorld, Served
from tests.in_memory_async_client import Pause, failing
from tests.in_memory_cluster import InMemoryCluster

KEY = b"raftudp/lock/job"
LOST = OutcomeUnknown("no answer", "request")


def sets_a_ttl(operation: Any) -> bool:
    return isinstance(operation, PutWithTtl | RenewTtl)


def test_take_renew_and_release(http: Served, world: GatewayWorld) -> None:
    """Only the fencing token of the holder works."""
    token = http("POST /v1/locks/job?ttl=5&owner=me")["token"]
    assert http("POST /v1/locks/job").status == http("POST /v1/locks/job?wait=0.05").status == 409
    assert http(f"PUT /v1/locks/job?token={token + 1}&ttl=60").status == 409
    assert http(f"PUT /v1/locks/job?token={token}&ttl=60").status == 200
    assert world.store.ttl_s(KEY) == 60
    assert http("GET /v1/locks")["locks"] == [{"name": "job", "owner": "me", "token": token}]
    guarded = {"put": {"a": "1"}, "lock": {"name": "job", "token": token}}
    assert http("POST /v1/transaction", guarded).status == 200
    assert http(f"DELETE /v1/locks/job?token={token}").status == 200
    assert http("POST /v1/transaction", guarded).status == 409


@pytest.mark.parametrize("is_held_back", [lambda _: True, sets_a_ttl], ids=["read", "write"])
def test_a_late_renewal_does_not_shorten_a_lock(
    http: Served, world: GatewayWorld, is_held_back: Any
) -> None:
    """Its gateway is paused before it reads the lock, or just before it writes."""
    token = http("POST /v1/locks/job?ttl=2")["token"]
    paused = world.gateway()
    pause = paused.client.before = Pause(is_held_back)
    late = paused.begin(f"PUT /v1/locks/job?token={token}&ttl=2")
    world.until(lambda: pause.is_reached)
    assert http(f"PUT /v1/locks/job?token={token}&ttl=600").status == 200
    pause.resume()
    assert late.answer().status == 200
    assert 600 <= world.store.ttl_s(KEY) < 601


@pytest.mark.parametrize(
    "fault",
    [
        failing(LOST, sets_a_ttl),
        failing(NoAnswer("no answer", "silent"), lambda operation: isinstance(operation, Get)),
    ],
    ids=["write", "read of the token"],
)
def test_a_lost_answer_is_unknown(
    world: GatewayWorld, fault: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The release in the background may never arrive. The answer has no token here."""
    monkeypatch.setattr(WriteAnswers, "_lock_receipt", lambda *_: None)
    http = world.gateway(timeout_s=0.5)
    http.client.before = failing(LOST, lambda operation: isinstance(operation, Release))
    http.client.after = fault
    answer = http("POST /v1/locks/job")
    assert world.store.value(KEY) is not None
    assert (answer.status, answer["outcome"]) == (504, "unknown")
    assert world.lines("audit")[-1]["outcome"] == "unknown"


def test_a_lock_that_this_request_may_hold_is_not_called_taken(http: Served) -> None:
    """The first write succeeds without an answer, and the second one finds its key."""
    writes = iter([True])
    http.client.after = failing(LOST, lambda each: sets_a_ttl(each) and next(writes, False))
    assert http("POST /v1/locks/job").status == 504


def test_a_refused_write_is_not_done(http: Served) -> None:
    """An EventSource's `Accept` does not turn the status into 200."""
    http.client.before = failing(NotDone("no leader"), lambda _: True)
    for request in ("POST /v1/locks/job", "PUT /v1/keys/a", "GET /v1/keys/a"):
        answer = http(request, headers={"Accept": "text/event-stream"})
        assert (answer.status, answer["outcome"]) == (503, "not done")


def test_a_stop_during_the_write_is_unknown(http: Served, world: GatewayWorld) -> None:
    """The write may still be executed."""
    pause = http.client.after = Pause(sets_a_ttl)
    taking = http.begin("POST /v1/locks/job?wait=100")
    world.until(lambda: pause.is_reached)
    http.gateway.stopping.set()
    assert taking.answer().status == 504


def test_a_short_wait_does_not_limit_a_slow_cluster(http: Served) -> None:
    """A free lock is taken, although the answers need longer than `wait`."""
    http.client.before = lambda _: asyncio.sleep(0.01)
    assert http("POST /v1/locks/job?wait=0.001").status == 200


def test_a_late_release_leaves_the_next_holder_alone(http: Served, world: GatewayWorld) -> None:
    """Its gateway is paused after it has read the lock."""
    token = http("POST /v1/locks/job")["token"]
    paused = world.gateway()
    pause = paused.client.before = Pause(lambda each: isinstance(each, Transaction))
    late = paused.begin(f"DELETE /v1/locks/job?token={token}")
    world.until(lambda: pause.is_reached)
    http(f"DELETE /v1/locks/job?token={token}")
    following = http("POST /v1/locks/job")["token"]
    pause.resume()
    assert late.answer().status == 409
    assert [lock["token"] for lock in http("GET /v1/locks")["locks"]] == [following]


def test_a_lock_without_a_time_to_live_is_not_renewed(http: Served, world: GatewayWorld) -> None:
    """Somebody has written its key by hand."""
    http("POST /v1/locks/job")
    world.store.write(Put(KEY, world.store.value(KEY)))
    (lock,) = http("GET /v1/locks")["locks"]
    assert http(f"PUT /v1/locks/job?token={lock['token']}&ttl=5").status == 409


@pytest.mark.parametrize("level", [FIXED_EXPIRY, SHORT_MARGIN])
@pytest.mark.parametrize("ttl_s", [100, 3_600, 86_400])
def test_a_shorter_renewal_keeps_the_end_at_each_level(
    world: GatewayWorld, level: int, ttl_s: int
) -> None:
    world.store = InMemoryCluster(1).run_version(level).create_cluster()
    http = world.gateway()
    token = http(f"POST /v1/locks/job?ttl={ttl_s}")["token"]

    assert http(f"PUT /v1/locks/job?token={token}&ttl=2").status == 200
    assert world.store.ttl_s(KEY) == pytest.approx(ttl_s, abs=0.1)


def test_a_renewal_that_others_always_overtake(http: Served, world: GatewayWorld) -> None:
    """It gives up, but does not say that the lock is lost."""
    token = http("POST /v1/locks/job")["token"]
    other = world.gateway()

    async def renew_first(operation: Any) -> None:
        if sets_a_ttl(operation):
            await other.shared.keys.extend(await other.shared.keys.get(KEY), 5)

    http.client.before = renew_first
    answer = http(f"PUT /v1/locks/job?token={token}&ttl=600")
    assert (answer.status, answer["outcome"]) == (503, "not done")


def test_the_key_of_the_lock_is_no_second_condition(http: Served, world: GatewayWorld) -> None:
    """One of the two conditions would be ignored."""
    lock = {"name": "job", "token": http("POST /v1/locks/job")["token"]}
    body = {"put": {"a": "1"}, "expect": {KEY.decode(): None}, "lock": lock}
    answer = http("POST /v1/transaction", body)
    assert (answer.status, world.store.value(b"a")) == (400, None)
    assert "remove it from expect" in answer["error"]


def test_a_holder_can_renew_while_the_log_is_stalled(world: GatewayWorld) -> None:
    """Until too many audit lines wait for the reader."""
    http = world.gateway(timeout_s=1)
    token = http("POST /v1/locks/job?ttl=60")["token"]
    world.log._backlog.size_bytes = URGENT_BYTES_MAXIMUM
    assert http("POST /v1/locks/other").status == 503
    assert http(f"PUT /v1/locks/job?token={token}&ttl=600").status == 200
    world.log._backlog.size_bytes += 1
    assert http(f"PUT /v1/locks/job?token={token}&ttl=900").status == 503
    assert world.store.ttl_s(KEY) == 600
