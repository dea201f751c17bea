"""A watch whose events wait gets them in one response, and a crowd is served in slices."""

import asyncio
import json
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from unittest import mock

import pytest

from raftudp.core.store.commands import Delete, Put
from raftudp.gateways.etcd.context.etcd_caller import EtcdCaller
from raftudp.gateways.etcd.etcd_settings import EtcdSettings
from raftudp.gateways.etcd.loading import etcd_api
from raftudp.gateways.etcd.protocol.messages import Proto, pb
from raftudp.gateways.etcd.services.watch_events import SharedResponse
from raftudp.gateways.etcd.services.watch_outbox import JOINED_BYTES, RESPONSES_MAXIMUM, Outbox
from tests.gateways.etcd.grpc_caller import framed
from tests.gateways.etcd.watch_stream import Watches
from tests.gateways.http.conftest import world as world  # noqa: PLC0414  # the fixture
from tests.gateways.http.world import ADMINISTRATOR_TOKEN, GatewayWorld, Served
from tests.gateways.shared.loop_iterations import Iterations


@pytest.fixture
def served(world: GatewayWorld) -> Served:
    return world.gateway(api=etcd_api(EtcdSettings()))


def write(world: GatewayWorld, served: Served, operation: Put | Delete) -> None:
    """Make a change, and wait until the feed has passed it on in a batch of its own."""
    feed = served.connections.api.shared.feed
    before = feed.revision
    world.store.write(operation)
    world.until(lambda: feed.revision > before)


@contextmanager
def held_up(world: GatewayWorld, served: Served) -> Iterator[None]:
    """Within this block, each stream is still sending the response with the value `first`."""
    may_send = asyncio.Event()

    with mock.patch.object(EtcdCaller, "confirm_with_patience", side_effect=may_send.wait) as wait:
        write(world, served, Put(b"a", b"first"))
        world.until(lambda: wait.called)
        yield
        may_send.set()


def values_in(response: Proto) -> list[bytes]:
    return [event.kv.value for event in response.events]


def test_waiting_events_share_a_response(world: GatewayWorld, served: Served) -> None:
    stream = Watches(world, served)
    stream.create(b"a")
    stream.create(b"a", filters=["NOPUT"])

    with held_up(world, served):
        for operation in (Put(b"a", b"1"), Delete(b"a"), Put(b"a", b"2")):
            write(world, served, operation)

    first, joined, filtered = (stream.receive() for _ in range(3))
    assert (first.watch_id, values_in(first)) == (0, [b"first"])
    assert (joined.watch_id, values_in(joined), joined.fragment) == (0, [b"1", b"", b"2"], False)
    assert joined.header.revision == joined.events[-1].kv.mod_revision
    assert (filtered.watch_id, values_in(filtered)) == (1, [b""])


def test_joined_events_are_valid_json(world: GatewayWorld, served: Served) -> None:
    body = {"create_request": {"key": "YQ==", "watch_id": "7"}}
    call = served.begin("POST /v3/watch", body, {"Authorization": ADMINISTRATOR_TOKEN})
    world.until(lambda: served.connections.api.shared.feed.reader_count)

    with held_up(world, served):
        for value in (b"1", b"2"):
            write(world, served, Put(b"a", value))

    call.until(lambda: call.answers and call.answers[0].body.count(b"\n") == 3)
    joined = json.loads(call.answers[0].body.splitlines()[-1])["result"]
    assert [event["kv"]["value"] for event in joined["events"]] == ["MQ==", "Mg=="]
    assert joined["watch_id"] == "7"


def test_no_event_gets_ahead_of_a_progress_notice(world: GatewayWorld, served: Served) -> None:
    """A caller that resumed at the notice's revision would get that event again."""
    stream = Watches(world, served)
    stream.create(b"a")

    with held_up(world, served):
        write(world, served, Put(b"a", b"1"))
        stream.caller.send(stream.call, framed(pb.WatchRequest(progress_request={})), ends=False)
        for _ in range(100):
            world.pause(0.001)
        write(world, served, Put(b"a", b"2"))

    responses = [stream.receive() for _ in range(4)]
    assert list(map(values_in, responses)) == [[b"first"], [b"1"], [], [b"2"]]


def test_joined_responses_stay_small_and_free_their_memory(
    world: GatewayWorld, served: Served
) -> None:
    stream = Watches(world, served)
    stream.create(b"a")
    unsent = served.connections.api.shared.unsent_events
    unsent.maximum = 1

    with held_up(world, served):
        for size_bytes in (1, JOINED_BYTES // 3, JOINED_BYTES // 3):  # previous values count too
            write(world, served, Put(b"a", bytes(size_bytes)))
        assert unsent.is_full

    assert [len(stream.receive().events) for _ in range(3)] == [1, 2, 1]
    world.until(lambda: not unsent.is_full)


def test_joined_events_give_back_the_room_that_they_took(
    world: GatewayWorld, served: Served
) -> None:
    """A stream that lost room would stop for ever, and one that gained room would have no limit."""
    stream = Watches(world, served)
    with mock.patch.object(Outbox, "grow_for_watch", autospec=True) as grow:
        stream.create(b"a")
    (outbox,) = grow.call_args.args
    room_bytes = outbox.room_bytes

    with held_up(world, served):
        for value in (b"1", b"2"):
            write(world, served, Put(b"a", value))

    assert [len(stream.receive().events) for _ in range(2)] == [1, 2]
    assert outbox.room_bytes == room_bytes


def test_a_stream_that_ends_frees_its_waiting_events(world: GatewayWorld, served: Served) -> None:
    stream = Watches(world, served)
    stream.create(b"a")
    unsent = served.connections.api.shared.unsent_events
    unsent.maximum = 1

    with held_up(world, served):
        write(world, served, Put(b"a", b"1"))
        stream.caller.socket.close()
        world.until(lambda: not unsent.is_full)


def test_one_iteration_serves_only_a_slice_of_a_crowd(world: GatewayWorld, served: Served) -> None:
    streams = [Watches(world, served) for _ in range(30)]
    for stream in streams:
        for _ in range(10):
            stream.create(b"a")

    async def begin_counting() -> Iterations:
        return Iterations()

    iterations = world.run(begin_counting())
    responses = Counter[int]()
    for_watch = SharedResponse.for_watch

    def counting(response: SharedResponse, encoded_id: bytes) -> object:
        responses[iterations.count] += 1
        return for_watch(response, encoded_id)

    with mock.patch.object(SharedResponse, "for_watch", counting):
        world.store.write(Put(b"a", b"1"))
        world.until(lambda: responses.total() == 300)

    assert max(responses.values()) <= RESPONSES_MAXIMUM


def test_a_lone_watch_does_not_wait_for_the_slices_of_a_crowd(
    world: GatewayWorld, served: Served
) -> None:
    """Nor does the answer to its request."""
    stream = Watches(world, served)
    stream.create(b"a")

    with mock.patch.object(served.gateway.event_turns, "take_now", side_effect=AssertionError):
        world.store.write(Put(b"a", b"1"))
        assert values_in(stream.receive()) == [b"1"]
        assert stream.ask(cancel_request={"watch_id": 0}).canceled
