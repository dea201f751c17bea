"""Calls that arrive together share their work, but each has its own result."""

import asyncio
import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from raftudp.client.async_state import AsyncState
from raftudp.client.client_base import keyspace_of, state_of
from raftudp.client.requests import Get, Question
from raftudp.core.store.commands import Delete, Put
from raftudp.core.store.keys.commands import GrantLease, PlainPut, PutKey, RevokeLease, Txn
from raftudp.errors import ClientError, OutcomeUnknown
from raftudp.formats.wire.client_messages import LeaseRequest
from raftudp.gateways.etcd.calls import call_limits
from raftudp.gateways.etcd.calls.unary_call import UnaryCall
from raftudp.gateways.etcd.protocol.answer_formats import PROTOBUF
from raftudp.gateways.etcd.protocol.messages import pb
from raftudp.gateways.etcd.services import kv_service
from raftudp.gateways.etcd.transport import http2_socket
from raftudp.gateways.shared import authentication, known_caller
from raftudp.gateways.shared.access.tokens import record_key
from raftudp.gateways.shared.turns import ITERATION_WORK, SMALL_CALL_WORK
from raftudp.limits import ETCD_GATEWAY_CALLS_MAXIMUM
from tests.gateways.etcd import raw_http2 as raw
from tests.gateways.etcd.logins import log_in
from tests.gateways.etcd.raw_http2 import RawClient
from tests.gateways.http.world import GatewayWorld, Served
from tests.in_memory_async_client import Pause, failing

Call = tuple[raw.Fields, bytes]
GET: Call = raw.grpc_fields(), raw.READ


@pytest.fixture
def served(world: GatewayWorld) -> Iterator[Served]:
    """Afterwards, no call counts for any limit."""
    served = raw.serve(world)
    world.run(keyspace_of(served.client).enable())
    assert RawClient(world, served).works()
    yield served
    limits = served.connections.api.limits
    assert limits.work == limits.open_calls == 0
    assert limits._slots._free == ETCD_GATEWAY_CALLS_MAXIMUM


def put(key: bytes, **headers: str | None) -> Call:
    return raw.grpc_fields("KV/Put", headers), raw.put(key, b"v")


def txn(**fields: Any) -> Call:
    return raw.grpc_fields("KV/Txn"), raw.message(pb.TxnRequest(**fields))


def together(client: RawClient, *calls: Call) -> list[int]:
    """Send calls with one write. Returns their streams."""
    streams = [client.next_stream + 2 * at for at in range(len(calls))]
    client.next_stream += 2 * len(calls)
    client.send(*(raw.request(one, *call) for one, call in zip(streams, calls, strict=True)))
    return streams


def statuses(client: RawClient, streams: list[int]) -> list[int | None]:
    return [client.response(stream).status for stream in streams]


def audited(world: GatewayWorld) -> list[tuple[str, str]]:
    return sorted((line["keys"][0], line["outcome"]) for line in world.lines("audit"))


def is_put_of(key: bytes) -> Any:
    return lambda operation: isinstance(operation, PlainPut) and operation.key == key


def test_a_batch_has_one_check_and_its_calls_no_tasks(served: Served, client: RawClient) -> None:
    """That includes both branches of Kubernetes' transaction."""
    create = txn(
        compare=[{"key": b"k", "target": 2, "mod_revision": 0}],
        success=[{"request_put": {"key": b"k", "value": bytes(2_000)}}],
        failure=[{"request_range": {"key": b"k"}}],
    )
    checks = served.gateway.authenticator
    with (
        mock.patch.object(checks, "identify", wraps=checks.identify) as identify,
        mock.patch.object(UnaryCall, "_wait", side_effect=AssertionError),
    ):
        streams = together(client, *[create, put(b"b"), GET] * 3)
        assert statuses(client, streams) == [0] * 9
    assert identify.call_count == 3
    first, second, _ = (client.response(one).messages(pb.TxnResponse)[0] for one in streams[::3])
    assert first.succeeded and not second.succeeded
    assert second.responses[0].response_range.kvs[0].mod_revision == first.header.revision


def test_each_call_fails_by_itself(world: GatewayWorld, served: Served, client: RawClient) -> None:
    """Only changes that have begun have an audit line, each with its own outcome and token."""
    token = world.add_token("app", write=["a"])
    served.client.after = failing(OutcomeUnknown("lost", ""), is_put_of(b"a2"))
    calls = [put(key, token=token) for key in (b"a1", b"b", b"", b"a2", b"a3")]
    calls += [(raw.PUT, raw.prefixed(b"\xff")), put(b"raftudp/a"), put(b"c")]
    calls += [put(b"d", token="wrong"), put(b"e", token=None)]
    assert statuses(client, together(client, *calls)) == [0, 7, 3, 14, 0, 13, 7, 0, 16, 3]
    assert audited(world) == [
        ("a1", "done"),
        ("a2", "unknown"),
        ("a3", "done"),
        ("c", "done"),
        ("raftudp/a", "not done"),
    ]
    assert served.gateway.written_bytes == {"app": 6, "administrator": 2}
    assert not any(map(world.store.value, (b"b", b"d", b"e")))


def test_a_bug_in_one_response_ends_only_its_call(world: GatewayWorld, client: RawClient) -> None:
    """The results after it are still answered."""
    with mock.patch.object(kv_service, "_written", side_effect=[KeyError(), pb.PutResponse()]):
        assert statuses(client, together(client, put(b"a"), put(b"b"))) == [13, 0]
    assert "KeyError" in world.take_failure()


def test_each_change_has_its_audit_line_before_its_answer(
    world: GatewayWorld, client: RawClient
) -> None:
    """Also if the lines need several writes."""
    keys = [f"{number:03}" for number in range(100)]
    assert not any(statuses(client, together(client, *(put(key.encode()) for key in keys))))
    assert audited(world) == [(key, "done") for key in keys]


@pytest.mark.parametrize("kind", ["token", "user", "certificate"])
def test_rights_end_on_an_open_connection(
    world: GatewayWorld, users: Path, monkeypatch: pytest.MonkeyPatch, kind: str
) -> None:
    """The next batch is refused, also its call in JSON. Another token beside it still works."""
    monkeypatch.setattr(authentication, "RECORD_AGE_US_MAXIMUM", 0)
    served = raw.serve(world, users_file=users)
    tokens = {"token": world.add_token("job", write=["a"]), "user": log_in(served)}
    client = RawClient(world, served)
    token = tokens.get(kind)
    for connection in served.connections.open:
        monkeypatch.setattr(connection, "certificate_name", None if token else "app")
    in_json = raw.json_fields("POST /v3/kv/put", {"authorization": token}), b'{"key": "YQ=="}'
    calls = put(b"a", token=token), put(b"b"), put(b"a", token=token), in_json
    for code, status in ((0, "200"), (16, "401") if token else (7, "403")):
        streams = together(client, *calls)
        assert statuses(client, streams[:3]) == [code, 0, code]
        assert client.response(streams[3]).headers[":status"] == status
        world.store.write(Delete(record_key("job")))
        users.write_text('[users.other]\nread = ["a"]\n')
        served.gateway.reload()


def test_calls_that_end_during_the_check(
    world: GatewayWorld, served: Served, client: RawClient
) -> None:
    """They never begin. The check delays no other token, and goes on for the rest of its batch."""
    token = world.add_token("app", write=[""])
    served.client.before = pause = Pause(
        lambda operation: operation == Get(record_key("app"), False)
    )
    hurried = put(b"b", **{"token": token, "grpc-timeout": "1H"})
    a, b, c, d = together(
        client, put(b"a", token=token), hurried, put(b"c", token=token), put(b"d")
    )
    assert statuses(client, [d]) == [0] and pause.is_reached
    client.send(raw.reset(a))
    world.pause(3_601)
    assert statuses(client, [b]) == [4]
    pause.resume()
    assert statuses(client, [c]) == [0]
    assert audited(world) == [("c", "done"), ("d", "done")]


@pytest.mark.parametrize("end", ["reset", "deadline", "close"])
def test_a_call_that_ends_at_the_cluster(
    world: GatewayWorld, served: Served, client: RawClient, end: str
) -> None:
    """Its outcome is unknown, and it is not sent afterwards."""
    served.client.before = pause = Pause(is_put_of(b"b"))
    a, b, c = together(client, put(b"a"), put(b"b", **{"grpc-timeout": "1H"}), put(b"c"))
    assert statuses(client, [a, c]) == [0, 0]
    if end == "reset":
        client.send(raw.reset(b))
    elif end == "close":
        client.socket.close()
    else:
        world.pause(3_601)
        assert statuses(client, [b]) == [4]
    world.until(lambda: ("b", "unknown") in audited(world))
    pause.resume()
    assert RawClient(world, served).works() and world.store.value(b"b") is None


def test_only_reads_that_arrive_together_share_a_request(
    world: GatewayWorld, served: Served, client: RawClient
) -> None:
    """A later one sees a later write. The shared request outlasts a call that is cancelled."""
    served.client.after = pause = Pause(lambda operation: operation == Get(b"a", False))
    first, second = together(client, GET, GET)
    world.until(lambda: pause.is_reached)
    world.store.write(Put(b"a", b"new"))
    client.send(raw.reset(first))
    assert client.call().messages(pb.RangeResponse)[0].count == 1
    assert not client.responses[second].has_ended
    pause.resume()
    assert client.response(second).messages(pb.RangeResponse)[0].count == 0


def test_equal_ranges_encode_their_keys_once_for_each_format(
    world: GatewayWorld, served: Served, client: RawClient
) -> None:
    """A filtered range needs the same page, but has its own answer."""
    world.store.write(Put(b"a/1", b"old"))
    world.store.write(Put(b"a/2", b"new"))
    revision = world.run(served.client.get("a/2")).revision

    def listing(**fields: Any) -> Call:
        request = pb.RangeRequest(key=b"a/", range_end=b"a0", **fields)
        return raw.grpc_fields(), raw.message(request)

    in_json = raw.json_fields("POST /v3/kv/range"), b'{"key": "YS8=", "range_end": "YTA="}'
    calls = (listing(), listing(), listing(), listing(min_mod_revision=revision), in_json)
    with mock.patch.object(PROTOBUF, "items", wraps=PROTOBUF.items) as encode:
        *answers, json_answer = map(client.response, together(client, *calls))

    values = [[item.value for item in one.messages(pb.RangeResponse)[0].kvs] for one in answers]
    assert values == [[b"old", b"new"]] * 3 + [[b"new"]]
    assert [item["value"] for item in json.loads(json_answer.body)["kvs"]] == ["b2xk", "bmV3"]
    assert encode.call_count == 2


def time_to_live(lease: int, *, keys: bool = False, **headers: str) -> Call:
    request = pb.LeaseTimeToLiveRequest(ID=lease, keys=keys)
    return raw.grpc_fields("Lease/LeaseTimeToLive", headers), raw.message(request)


def test_reads_of_a_lease_share_only_a_request_that_was_not_sent(
    world: GatewayWorld, served: Served, client: RawClient
) -> None:
    """So they see a revocation that ended before they began."""
    world.store.write(GrantLease(1, 600_000))
    world.store.write(GrantLease(2, 700_000))
    served.client.after = pause = Pause(lambda operation: isinstance(operation, Question))
    (early,) = together(client, time_to_live(1))
    world.until(lambda: pause.is_reached)

    world.store.write(RevokeLease(1))
    asked = []

    async def note(operation: object) -> None:
        if isinstance(operation, Question) and isinstance(operation.message, LeaseRequest):
            asked.append(operation.message.lease)

    def granted_s(stream: int) -> int:
        return client.response(stream).messages(pb.LeaseTimeToLiveResponse)[0].grantedTTL

    served.client.before = note
    late = together(client, *[time_to_live(1)] * 4, time_to_live(2))
    assert list(map(granted_s, late)) == [0, 0, 0, 0, 700]
    assert sorted(asked) == [1, 2]

    pause.resume()
    assert granted_s(early) == 600


def test_reads_of_a_lease_that_arrive_together_keep_their_own_rights(
    world: GatewayWorld, client: RawClient
) -> None:
    token = world.add_token("app", read=["other/"])
    world.store.write(GrantLease(1, 600_000))
    world.store.write(Txn(success=(PutKey(b"secret", b"", 1),)))

    allowed = time_to_live(1, keys=True)
    without_keys = time_to_live(1, token=token)
    forbidden = time_to_live(1, keys=True, token=token)
    streams = together(client, allowed, without_keys, without_keys, forbidden)

    assert statuses(client, streams) == [0, 0, 0, 7]
    answers = [client.response(one).messages(pb.LeaseTimeToLiveResponse)[0] for one in streams[:3]]
    assert [list(answer.keys) for answer in answers] == [[b"secret"], [], []]


def test_a_call_that_waits_for_a_slot_is_checked_again(
    world: GatewayWorld, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The limits count each call of a batch: one runs, one waits, and one is refused."""
    monkeypatch.setattr(call_limits, "ETCD_GATEWAY_CALLS_MAXIMUM", 1)
    monkeypatch.setattr(call_limits, "ETCD_WAITING_BYTES_MAXIMUM", 1)
    monkeypatch.setattr(call_limits, "FEW_CALLS", 0)
    monkeypatch.setattr(authentication, "RECORD_AGE_US_MAXIMUM", 0)
    monkeypatch.setattr(known_caller, "CHECK_AGE_US_MAXIMUM", 0)
    token = world.add_token("app", write=[""])
    served = raw.serve(world)
    client = RawClient(world, served)
    served.client.before = pause = Pause(is_put_of(b"a"))
    streams = together(client, *(put(key, token=token) for key in (b"a", b"b", b"c")))
    assert statuses(client, streams[2:]) == [8]
    world.store.write(Delete(record_key("app")))
    pause.resume()
    assert statuses(client, streams) == [0, 16, 8]


def test_a_quiet_connection_passes_a_crowd_in_its_batch(
    world: GatewayWorld, served: Served, client: RawClient
) -> None:
    """Its call is the last one of the batch, but runs in the next event-loop iteration."""
    quiet = RawClient(world, served)
    batches = served.connections.api._batches
    opened = asyncio.Event()

    def count() -> int:
        return sum(len(batch.calls) for batch in batches._open.values())

    async def run_later(key: Any) -> None:
        await opened.wait()
        await type(batches)._run(batches, key)

    with mock.patch.object(batches, "_run", run_later):
        crowd = together(client, *[put(b"a")] * 1_000)
        world.until(lambda: count() == 1_000)
        together(quiet, put(b"b"))
        world.until(lambda: count() == 1_001)
        opened.set()
    assert not any(statuses(client, crowd))
    earlier = [line["keys"] for line in world.lines("audit")].index(["b"])
    assert earlier * SMALL_CALL_WORK < call_limits.WORK_WITHOUT_TURNS + 2 * ITERATION_WORK


@pytest.mark.parametrize("end", ["cancel", "begin_anew", "close"])
def test_an_operation_without_a_task_ends_once(
    world: GatewayWorld, served: Served, end: str
) -> None:
    """It is not sent afterwards, and a late cancellation does not end another one."""
    client = served.client
    outcomes = list[object]()
    cancel = AsyncState.begin_for(state_of(client), PlainPut(b"a", b""), 5, outcomes.append)
    if end == "close":
        world.run(client.close())
    else:
        if end == "cancel":
            cancel()
        else:
            client.begin_anew()
        world.until(lambda: outcomes)
        cancel()
        world.run(client.put("b", ""))
        assert isinstance(outcomes[0], ClientError) and world.store.value(b"a") is None
    assert len(outcomes) == 1 and not state_of(client).receivers


def test_the_calls_of_a_crowd_wait_in_their_sockets(
    world: GatewayWorld, served: Served, monkeypatch: pytest.MonkeyPatch
) -> None:
    """No single connection has very many. In the gateway, most calls would need a task to wait."""
    monkeypatch.setattr(http2_socket, "CROWD_CALLS", 0)
    crowd = [RawClient(world, served) for _ in range(12)]
    assert all(client.works() for client in crowd)
    # All arrive before the gateway reads.
    with mock.patch.object(RawClient, "send", lambda own, *data: own.socket.sendmsg(data)):
        streams = [together(client, *[GET] * 100) for client in crowd]
    batches = served.connections.api._batches

    async def parsed_in_each_iteration() -> list[int]:
        counts: list[int] = []
        while sum(counts) < 1_200:
            await asyncio.sleep(0)
            counts.append(add.call_count - sum(counts))
        return counts

    with mock.patch.object(batches, "add", wraps=batches.add) as add:
        counts = world.run(parsed_in_each_iteration())
    assert list(map(statuses, crowd, streams, strict=True)) == [[0] * 100] * 12
    assert len(counts) >= 10, "the calls of one connection are more than a budget"


@pytest.mark.parametrize(
    ("idle_s", "lasting_calls", "pays"), [(0, 0, True), (3, 0, False), (0, 1, False)]
)
def test_earlier_calls_delay_neither_renewals_nor_a_quiet_connection(
    world: GatewayWorld, served: Served, idle_s: int, lasting_calls: int, pays: bool
) -> None:
    """Among a thousand busy connections, a turn for much work comes only after seconds."""
    others = set(served.connections.open)
    client = RawClient(world, served)
    assert client.works()
    (connection,) = served.connections.open - others
    turns = connection.urgent_share.turns
    with (
        mock.patch.object(http2_socket, "CROWD_CALLS", 0),
        mock.patch.object(http2_socket, "UNPAID_S", 2 if idle_s else 1_000),
        mock.patch.object(turns, "take_now", return_value=False),
        mock.patch.object(turns, "wait", wraps=turns.wait) as wait,
    ):
        assert statuses(client, together(client, *[GET] * 40)) == [0] * 40
        world.skip(idle_s)
        with mock.patch.object(connection._http2, "lasting_calls", lasting_calls):
            assert client.works()
    assert any(call.args[1] > ITERATION_WORK for call in wait.call_args_list) == pays
