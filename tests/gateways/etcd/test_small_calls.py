"""The most frequent calls take shorter ways, with the same answers, rights and audit lines."""

import asyncio
from typing import Any

import pytest
from google.protobuf.json_format import MessageToDict, Parse

from raftudp.client.client_base import keyspace_of
from raftudp.core.store.keys.commands import PlainPut, Txn
from raftudp.gateways.etcd.etcd_settings import EtcdSettings
from raftudp.gateways.etcd.loading import etcd_api
from raftudp.gateways.etcd.protocol.messages import pb
from raftudp.gateways.shared.turns import Share
from tests.gateways.etcd.grpc_caller import Http2, framed
from tests.gateways.http.conftest import world as world  # noqa: PLC0414  # the fixture
from tests.gateways.http.world import ADMINISTRATOR_TOKEN, GatewayWorld, Served

PUT = {"request_put": {"key": b"app/a", "value": b"1"}}


@pytest.fixture
def served(world: GatewayWorld) -> Served:
    served = world.gateway(api=etcd_api(EtcdSettings()))
    world.run(keyspace_of(served.client).enable())
    return served


def transact(served: Served, token: str = ADMINISTRATOR_TOKEN, **fields: Any) -> Any:
    body = MessageToDict(pb.TxnRequest(**fields))
    answer = served("POST /v3/kv/txn", body, {"Authorization": token})
    return Parse(answer.body, pb.TxnResponse()) if answer.status == 200 else answer.status


def test_a_transaction_of_one_put_is_like_any_other(world: GatewayWorld, served: Served) -> None:
    """Its command, its answer and its audit line are those of a transaction."""
    writes = []

    async def record(operation: object) -> None:
        writes.append(type(operation))

    served.client.before = record
    whole = transact(served, success=[PUT], failure=[{"request_range": {"key": b"a"}}])
    plain = transact(served, success=[PUT])
    assert writes[-2:] == [Txn, Txn]
    whole.header.revision += 1
    whole.responses[0].response_put.header.revision += 1
    assert plain == whole
    first, second = [line | {"timestamp": ""} for line in world.lines("audit")]
    assert first == second


def test_a_transaction_of_one_put_has_all_checks(world: GatewayWorld, served: Served) -> None:
    """Rights, reserved and empty keys, comparisons and options."""
    token = world.add_token("app", write=["app/"])
    assert transact(served, token, success=[PUT]).succeeded
    assert transact(served, token, success=[{"request_put": {"key": b"other"}}]) == 403
    assert transact(served, success=[{"request_put": {"key": b"raftudp/locks/a"}}]) == 403
    assert transact(served, success=[{"request_put": {}}]) == 400
    assert transact(served, success=[{"request_put": {"key": b"a", "lease": 7}}]) == 404
    assert not transact(served, compare=[{"key": b"a", "version": 1}], success=[PUT]).succeeded
    answer = transact(served, success=[{"request_put": {"key": b"app/a", "prev_kv": True}}])
    assert answer.responses[0].response_put.prev_kv.value == b"1"


def test_a_nested_transaction_has_the_same_answers(served: Served) -> None:
    """Each step has the revision that it would have in a flat one."""
    deletes = [{"request_delete_range": {"key": key}} for key in (b"absent", b"b")]
    answers = []
    for steps in ([*deletes, PUT], [{"request_txn": {"success": [*deletes, PUT]}}]):
        before = transact(served, success=[{"request_put": {"key": b"b"}}]).header.revision
        answer = transact(served, success=steps)
        inner = answer.responses[0].response_txn.responses or answer.responses
        for each in inner:
            getattr(each, each.WhichOneof("choice")).header.revision -= before
        answers.append(list(inner))
    assert len(answers[0]) == 3 and answers[0] == answers[1]


@pytest.mark.parametrize(("parts", "takes_turns"), [(1, False), (16, True)])
def test_hundreds_of_small_calls_need_no_turns(
    world: GatewayWorld,
    served: Served,
    monkeypatch: pytest.MonkeyPatch,
    parts: int,
    takes_turns: bool,
) -> None:
    """Turns would divide their batches. Calls with more work do take them."""
    held = []
    shares = []
    queue = Share.queue

    async def hold(operation: object) -> None:
        if isinstance(operation, PlainPut | Txn):
            held.append(operation)
            await asyncio.Event().wait()

    def record(share: Share, work: int) -> asyncio.Future[None]:
        shares.append(share)
        return queue(share, work)

    monkeypatch.setattr(Share, "queue", record)
    caller = Http2(world, served)
    served.client.before = hold
    txn = framed(pb.TxnRequest(success=[{"request_delete_range": {"key": b"a"}}] * parts))
    for _ in range(200):
        caller.begin("KV/Txn", txn, headers={"token": ADMINISTRATOR_TOKEN})
    world.until(lambda: len(held) == 200)
    assert any(share.turns is served.gateway.turns for share in shares) == takes_turns
