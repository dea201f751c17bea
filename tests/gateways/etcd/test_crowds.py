"""The parts that keep the work for many calls, keys, leases and watches small."""

import asyncio
import json
from contextlib import nullcontext
from typing import Any

import pytest
from google.protobuf.json_format import MessageToDict
from hypothesis import given
from hypothesis import strategies as st

from raftudp.client.keys.failures import LeaseForbidden
from raftudp.client.keys.keyspace import Keyspace
from raftudp.client.keys.types import Range
from raftudp.core.store.keys.commands import Failure, PlainPut
from raftudp.errors import NoAnswer
from raftudp.formats.wire.client_messages import LeaseAnswer
from raftudp.gateways.etcd import api
from raftudp.gateways.etcd.calls import call_limits
from raftudp.gateways.etcd.context.lease_rights import LeaseRights
from raftudp.gateways.etcd.protocol.key_ranges import prefix_end
from raftudp.gateways.etcd.protocol.messages import pb
from raftudp.gateways.etcd.transport.json_call import json_of
from raftudp.gateways.shared.key_ranges import KeyRange, RangeIndex, in_range
from raftudp.gateways.shared.shared_reads import SharedReads
from raftudp.gateways.shared.turns import Share, Turns
from raftudp.limits import ETCD_WATCHES_MAXIMUM
from tests.gateways.etcd.grpc_caller import MEMBERS, Http2, framed, serve
from tests.gateways.etcd.key_ranges import BOUNDS, KEYS
from tests.gateways.http.conftest import world as world  # noqa: PLC0414  # the fixture
from tests.gateways.http.world import ADMINISTRATOR_TOKEN, GatewayWorld
from tests.gateways.shared.loop_iterations import Iterations
from tests.ready_tasks import settle


@given(st.lists(st.tuples(BOUNDS, BOUNDS), unique=True), st.integers(0, 3))
def test_the_index_finds_the_ranges_of_a_key(ranges: list[KeyRange], removed: int) -> None:
    """Each of them once."""
    index = RangeIndex()
    for one in ranges:
        index.add(one)
    for one in ranges[:removed]:
        index.remove(one)
    for key in KEYS:
        wanted = sorted(one for one in ranges[removed:] if in_range(key, *one))
        assert sorted(index.find(key)[0]) == wanted


def test_the_index_does_not_test_other_prefixes() -> None:
    """So an event costs little, however many prefixes are watched."""
    index = RangeIndex()
    for prefix in (b"app/%d/" % number for number in range(10_000)):
        index.add((prefix, prefix_end(prefix)))
    assert index.find(b"app/77/x") == ([(b"app/77/", b"app/770")], 5)


def test_a_large_answer_in_json_takes_many_turns() -> None:
    """Its text is the same."""
    items = [{"key": b"%d" % n, "value": b"", "lease": n} for n in range(3_000)]
    items[3]["value"] = bytes(5_000)
    found = pb.RangeResponse(header={"revision": 2}, kvs=items, more=True, count=9)
    answers = (
        pb.TxnResponse(succeeded=True, responses=[{"response_range": found}]),
        pb.LeaseTimeToLiveResponse(ID=-1, keys=[b"key"] * 20_000),
    )

    async def main() -> None:
        for answer in answers:
            iterations = Iterations()
            text = await json_of(answer, Share(Turns()))
            fields = MessageToDict(answer, preserving_proto_field_name=True)
            assert text == json.dumps(fields, separators=(",", ":"))
            assert iterations.count > 5

    asyncio.run(main())


class Space:
    """In place of a `Keyspace`."""

    def __init__(self) -> None:
        self.reads = 0

    async def range(self, *_: object, **__: object) -> None:
        self.reads += 1
        try:
            await asyncio.Event().wait()
        finally:
            self.reads -= 1


@pytest.mark.parametrize("foreign", [None, b"0", b"b", b"d"])
def test_the_rights_on_a_lease_cost_a_page_for_each_prefix(foreign: bytes | None) -> None:
    """A renewal that was permitted is not checked again soon, except for other prefixes."""
    keys = [b"%b/%03d" % (prefix, n) for prefix in (b"a", b"c") for n in range(500)]
    keys = sorted([*keys, foreign] if foreign else keys)
    pages = []

    async def result_of(question: Any, _timeout_s: float) -> LeaseAnswer:
        rest = [key for key in keys if key >= question.message.first_key]
        pages.append(rest)
        return LeaseAnswer(0, Failure.NONE, 1, 1, 1, tuple(rest[:10]), len(rest) > 10)

    async def main() -> None:
        rights = LeaseRights(Keyspace(result_of, 1, lambda: None))
        for _ in range(2):
            with pytest.raises(LeaseForbidden) if foreign else nullcontext():
                await rights.check([7], (b"a/", b"c/"))
        assert foreign or len(pages) == 3
        with pytest.raises(LeaseForbidden):
            await rights.check([7], (b"a/",))

    asyncio.run(main())


def test_reads_of_one_key_share_a_request_while_an_equal_one_runs() -> None:
    """The first one has its own, which no later read joins. The next time, all share one."""
    space: Any = Space()

    async def main() -> None:
        reads = SharedReads(space.range)
        for requests in (3, 2):
            calls = [reads.read_short(Range(key)) for key in (b"a", b"a", b"a", b"b")]
            callers = list(map(asyncio.create_task, calls))
            await settle()
            assert space.reads == requests
            for caller in callers:
                caller.cancel()
            await settle()
            assert space.reads == 0

    asyncio.run(main())


def test_a_shared_read_ends_with_its_last_caller() -> None:
    """Its further pages are not read."""
    space: Any = Space()

    async def main() -> None:
        reads = SharedReads(space.range)
        callers = [asyncio.create_task(reads.read(Range(b"a"))) for _ in range(2)]
        for caller in callers:
            await settle()
            assert space.reads == 1
            caller.cancel()
        await settle()
        assert space.reads == 0

    asyncio.run(main())


def test_calls_beyond_the_limit_wait(world: GatewayWorld, monkeypatch: pytest.MonkeyPatch) -> None:
    """But not the first ones of a connection. If too many wait, further ones are refused.
    Cancelled calls make room.
    """
    monkeypatch.setattr(call_limits, "ETCD_GATEWAY_CALLS_MAXIMUM", 10 - call_limits.FEW_CALLS)
    monkeypatch.setattr(call_limits, "ETCD_WAITING_BYTES_MAXIMUM", 2 * call_limits.CALL_BYTES)
    served = serve(world)
    begun = []

    async def hold_puts(operation: object) -> None:
        if isinstance(operation, PlainPut):
            begun.append(int(operation.key))
            await asyncio.Event().wait()
        raise NoAnswer("no answer", "silent")

    served.client.before = hold_puts
    crowd = Http2(world, served)
    other = Http2(world, served)
    puts = [framed(pb.PutRequest(key=b"%d" % number)) for number in range(13)]
    calls = [crowd.begin("KV/Put", put, headers={"token": ADMINISTRATOR_TOKEN}) for put in puts]
    assert crowd.status(calls[12]) == (8, "etcdserver: too many requests")
    assert other.urls(other.begin(MEMBERS))
    assert begun == list(range(10))
    for number in (10, 9, 8):
        crowd.http2.reset_stream(calls[number])
    crowd.socket.sendall(crowd.http2.data_to_send())
    world.until(lambda: len(world.lines("audit")) == 2)
    assert crowd.urls(crowd.begin(MEMBERS))
    assert begun == [*range(10), 11]


def test_a_backlog_stays_in_the_client(world: GatewayWorld) -> None:
    """One call can send 64 KiB ahead."""
    caller = Http2(world, serve(world))
    assert caller.urls(caller.begin(MEMBERS))
    assert caller.http2.local_flow_control_window(caller.begin(MEMBERS, b"", ends=False)) < 2**16


def test_one_token_cannot_have_all_watches(world: GatewayWorld) -> None:
    """It gets half of them, which is more than 100,000."""
    quota = serve(world).connections.api.shared.watch_quota
    quota.take(ETCD_WATCHES_MAXIMUM // 2, "app")
    with pytest.raises(api.HttpError, match="the token 'app' has reached its limit of 131,072"):
        quota.take(1, "app")
    quota.take(1, "other")
