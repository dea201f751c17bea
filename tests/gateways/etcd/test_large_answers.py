"""Large answers: their bytes, and how they share a gateway's memory. The store is a real
replica.
"""

import asyncio
import json
from base64 import b64encode
from typing import Any

import pytest
from google.protobuf.json_format import MessageToDict, ParseDict
from hypothesis import given
from hypothesis import strategies as st

from raftudp.client.requests import ReadRange
from raftudp.core.store.keys.changes import KeyChange
from raftudp.core.store.keys.records import KeyValue, record_of
from raftudp.errors import Compacted, ConfigurationError
from raftudp.gateways.etcd.etcd_settings import default_answer_bytes, parse_etcd_settings
from raftudp.gateways.etcd.protocol.answer_formats import JSON, PROTOBUF, field_of
from raftudp.gateways.etcd.protocol.messages import Proto, pb
from raftudp.gateways.etcd.services.watch_events import encode_event
from raftudp.gateways.shared.quota import Reservation
from raftudp.gateways.shared.shared_reads import SharedReads
from raftudp.limits import HTTP_TRANSFER_TIMEOUT_S, INTEGER_MAXIMUM, KIB, MIB
from tests.gateways.etcd.raw_http2 import PUT, RawClient, grpc_fields, message, put
from tests.gateways.etcd.small_gateway import ALL, Gateway
from tests.gateways.http.conftest import world as world  # noqa: PLC0414  # the fixture
from tests.gateways.http.world import GatewayWorld
from tests.ready_tasks import settle

NUMBERS = st.integers(0, 2) | st.integers(0, INTEGER_MAXIMUM)
ITEMS = st.builds(
    KeyValue,
    st.binary(min_size=1),
    st.binary() | st.integers(100, 20_000).map(bytes),
    NUMBERS,
    NUMBERS,
    NUMBERS,
    st.integers(-INTEGER_MAXIMUM - 1, INTEGER_MAXIMUM),
)


@given(st.lists(ITEMS | st.just(KeyValue(b"short", b"record", 1, 1, 1, 0)), max_size=4))
def test_keys_are_encoded_as_protobuf_does_it(items: list[KeyValue]) -> None:
    """In the binary form and in JSON."""
    keys = tuple([one.key for one in items])
    records = tuple([record_of(1, one) for one in items])
    kvs = [item._asdict() for item in items]
    field = field_of(pb.RangeResponse, "kvs")
    encoded = pb.RangeResponse(kvs=kvs).SerializeToString()
    assert PROTOBUF.items(field, keys, records) == encoded
    others = {"header": {"revision": 3}, "more": True, "count": 9}
    elements = [JSON.items(field, keys, records)] if items else []
    text = b"".join(JSON.whole(pb.RangeResponse(**others), field, elements)).decode()
    whole = pb.RangeResponse(kvs=kvs, **others)
    fields = MessageToDict(whole, preserving_proto_field_name=True)
    assert text == json.dumps(fields, separators=(",", ":"))


@given(ITEMS, st.booleans(), st.none() | ITEMS)
def test_events_are_encoded_as_protobuf_does_it(
    item: KeyValue, is_deletion: bool, before: KeyValue | None
) -> None:
    key, value, created, revision, version, lease = item
    change = KeyChange(
        key, None if is_deletion else value, revision, created, version, lease, before
    )
    event = pb.Event(
        type="DELETE" if is_deletion else "PUT",
        kv={**item._asdict(), "value": change.value},
        prev_kv=before and before._asdict(),
    )

    encoded = pb.WatchResponse(events=[event]).SerializeToString()
    assert encode_event(change, before, is_json=False) == encoded

    fields = MessageToDict(event, preserving_proto_field_name=True)
    text = json.dumps(fields, separators=(",", ":"))
    assert encode_event(change, before, is_json=True).decode() == text


def test_the_maximum_is_an_option() -> None:
    """Its default follows the memory of the machine."""
    assert parse_etcd_settings(None, "", "200MiB").answer_bytes_maximum == 200 * MIB
    sizes = [default_answer_bytes(size * MIB) // MIB for size in (128, 512, 1_024, 65_536)]
    assert sizes == [8, 176, 432, 2_047]
    for text in ("much", "200"):
        with pytest.raises(ConfigurationError, match="--answer-bytes-maximum"):
            parse_etcd_settings(None, "", text)


def test_ranges_that_arrive_while_an_equal_one_runs_share_the_next_request() -> None:
    """They never get the answer of the running one."""
    sent: list[str] = []
    answers = asyncio.Event()

    async def ask(request: str) -> int:
        sent.append(request)
        number = len(sent)
        await answers.wait()
        return number

    async def main() -> list[int]:
        reads = SharedReads(ask, wait_s=3_600)
        tasks = []
        for request in "aaab":
            tasks.append(asyncio.create_task(reads.read(request)))
            await settle()
        answers.set()
        return await asyncio.gather(*tasks)

    assert asyncio.run(main()) == [1, 3, 3, 2]


def keys_of(items: Any) -> list[bytes]:
    return [item.key for item in items]


def test_a_crowd_of_slow_readers_waits_in_order(world: GatewayWorld) -> None:
    """All of them get their keys. Small answers never wait."""
    served = Gateway(world, 2 * MIB, [100 * KIB] * 8)
    results = []
    for count in range(1, 7):
        results.append(served.range())
        world.until(lambda n=count: served.memory.used // (800 * KIB) == min(n, 2))
        world.until(lambda n=count: served.memory.waiting_count == max(n - 2, 0))
    assert keys_of(served.range(keys_only=True)().kvs) == served.keys
    for result in results:
        assert keys_of(result().kvs) == served.keys
    world.until(lambda: not served.memory.used)


def test_a_caller_that_never_reads_blocks_nobody_for_ever(world: GatewayWorld) -> None:
    """It loses its call."""
    served = Gateway(world, MIB, [100 * KIB] * 8)
    served.range()
    world.until(served.served.has_full_socket)
    waiting = served.range()
    world.until(lambda: served.memory.waiting_count)
    for _ in range(4):
        if served.memory.waiting_count:
            world.skip(HTTP_TRANSFER_TIMEOUT_S)
            served.served.read_what_has_arrived()
    assert keys_of(waiting().kvs) == served.keys


@pytest.mark.parametrize("options", [{}, {"sort_target": "MOD"}, {"serializable": True}])
def test_an_answer_that_can_never_fit_is_refused(world: GatewayWorld, options: Any) -> None:
    """It waits for no memory and takes none. Pages of it can be read."""
    served = Gateway(world, 2 * MIB, [300 * KIB] * 9)
    other = Reservation(served.memory)
    assert other.resize(2 * MIB)
    code, text = served.range(**options)()
    assert code == 8 and "more than 2.00 MiB" in text and "`limit`" in text
    assert served.in_json(**options).status == 429
    other.release()
    page = served.range(limit=2, **options)()
    assert (keys_of(page.kvs), page.more, page.count) == (served.keys[:2], True, 9)


@pytest.mark.parametrize("sizes", [[MIB, *[0] * 20], [*[0] * 20, MIB, MIB]], ids=["high", "low"])
def test_a_wrong_estimate_only_costs_time(world: GatewayWorld, sizes: list[int]) -> None:
    """The first page is not like the others."""
    served = Gateway(world, 3 * MIB, sizes)
    other = Reservation(served.memory)
    assert other.resize(2 * MIB)
    result = served.range()
    world.until(lambda: served.memory.waiting_count)
    assert served.memory.used == other.size
    other.release()
    assert [len(item.value) for item in result().kvs] == sizes
    found = ParseDict(json.loads(served.in_json().body), pb.RangeResponse())
    assert [len(item.value) for item in found.kvs] == sizes


@pytest.mark.parametrize(
    ("name", "request_"),
    [
        ("KV/Range", pb.RangeRequest(key=b"k001")),
        ("KV/Range", pb.RangeRequest(**ALL, sort_order="DESCEND", limit=2)),
        ("KV/Put", pb.PutRequest(key=b"k001", prev_kv=True)),
        ("KV/DeleteRange", pb.DeleteRangeRequest(**ALL, prev_kv=True)),
        ("KV/Txn", pb.TxnRequest(success=[{"request_txn": {"success": [{"request_range": ALL}]}}])),
    ],
)
def test_each_kind_of_large_answer_waits(world: GatewayWorld, name: str, request_: Proto) -> None:
    """A write is executed once, and its answer has the values from before."""
    served = Gateway(world, 2 * MIB, [100 * KIB] * 3)
    other = Reservation(served.memory)
    assert other.resize(2 * MIB)
    result = served.begin(name, request_)
    world.until(lambda: served.memory.waiting_count)
    other.release()
    assert b64encode(bytes(100 * KIB)).decode() in str(MessageToDict(result()))
    world.until(lambda: not served.memory.used)


def test_a_write_whose_answer_can_never_fit_is_not_reported_as_refused(world: GatewayWorld) -> None:
    """The log has the reason."""
    served = Gateway(world, MIB, [300 * KIB] * 5)
    result = served.begin("KV/DeleteRange", pb.DeleteRangeRequest(**ALL, prev_kv=True))
    assert result() == (14, "etcdserver: request timed out")
    assert world.store.value(served.keys[0]) is None
    assert "--answer-bytes-maximum" in world.lines("http_refused")[-1]["error"]


def test_a_range_that_loses_its_revision_begins_again(world: GatewayWorld) -> None:
    """It has each key once."""
    served = Gateway(world, 8 * MIB, [600 * KIB] * 3)
    lost = []

    async def lose_revision(operation: object) -> None:
        # The gateway also reads by itself, every second.
        if isinstance(operation, ReadRange) and operation.revision and operation.fetch.end == b"l":
            lost.append(operation)
            raise Compacted("not done: compacted")

    served.served.client.after = lose_revision
    assert keys_of(served.range()().kvs) == served.keys and len(lost) == 1


def test_a_connection_that_stalls_leaves_half_of_the_memory(world: GatewayWorld) -> None:
    """However many calls it has. Others don't wait for their 30 s, and the metrics show it."""
    served = Gateway(world, 4 * MIB, [100 * KIB] * 8)
    stalled = RawClient(world, served.served)
    for _ in range(8):
        stalled.begin(grpc_fields("KV/Range"), message(pb.RangeRequest(**ALL)))
    world.until(lambda: served.memory.waiting_count >= 3)
    assert served.memory.used <= 2 * MIB
    assert keys_of(served.range()().kvs) == served.keys
    assert b"raftudp_http_waiting_for_memory 6.0" in served.served("GET /metrics").body

    for _ in range(100):
        stalled.begin(grpc_fields("KV/Put"), put(b"a", bytes(MIB))[:100], ends=False)
    assert stalled.call(grpc_fields("KV/Missing")).status == 12
    assert RawClient(world, served.served).call(PUT, put(b"a", bytes(MIB))).status == 0
