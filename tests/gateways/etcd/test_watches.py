"""Streams of watches, with a replica in memory: where they start, what they cost, and that they
outlast slow callers and a lost quorum.
"""

import asyncio
import gc
import json
from collections import Counter
from typing import Any
from unittest.mock import AsyncMock

import pytest

from raftudp import AsyncClient
from raftudp.client.requests import ReadChanges, ReadRange
from raftudp.core.store.commands import Delete, Put
from raftudp.errors import NoAnswer
from raftudp.gateways.etcd.context import latest_revision, open_streams, watch_sources
from raftudp.gateways.etcd.etcd_settings import EtcdSettings
from raftudp.gateways.etcd.loading import etcd_api
from raftudp.gateways.etcd.protocol.messages import pb
from raftudp.gateways.etcd.services import watch_events, watch_service
from raftudp.gateways.shared import authentication
from raftudp.gateways.shared.change_feed import Batch
from raftudp.limits import MIB
from tests.gateways.etcd.grpc_caller import Http2, framed
from tests.gateways.etcd.watch_stream import Watches
from tests.gateways.http.conftest import world as world  # noqa: PLC0414  # the fixture
from tests.gateways.http.world import ADMINISTRATOR_TOKEN, GatewayWorld, Served
from tests.in_memory_async_client import Pause, no_fault

NO_LEADER = (14, "etcdserver: no leader")


@pytest.fixture
def served(world: GatewayWorld, monkeypatch: pytest.MonkeyPatch) -> Served:
    monkeypatch.setattr(latest_revision, "PATIENCE_S", 0.02)
    monkeypatch.setattr(watch_sources, "RETRY_S", 0.01)
    return world.gateway(api=etcd_api(EtcdSettings()))


def recorded(served: Served) -> list[Any]:
    """The requests that the gateway sends to the replica from now on."""
    requests: list[Any] = []

    async def record(operation: Any) -> None:
        requests.append(operation)

    served.client.before = record
    return requests


def own_reads(requests: list[Any]) -> int:
    """Those of watches that are behind."""
    return sum(isinstance(each, ReadChanges) and each.range.key != b"\0" for each in requests)


async def without_quorum(operation: Any) -> None:
    """A replica still answers stale reads, and tells the changes that it has."""
    if not (isinstance(operation, ReadChanges) or getattr(operation, "stale", False)):
        raise NoAnswer("no answer", "silent")


def test_an_event_is_encoded_once_for_each_form(
    world: GatewayWorld, served: Served, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Streams, ranges, filters and fragments make no difference. JSON and `prev_kv` do."""
    encode = watch_events.encode_event
    calls = Counter[tuple[bool, bool, bool]]()

    def counting(change: Any, before: Any, *, is_json: bool) -> bytes:
        calls[change.value is None, before is not None, is_json] += 1
        return encode(change, before, is_json=is_json)

    monkeypatch.setattr(watch_events, "encode_event", counting)
    world.store.write(Put(b"a", b"old"))
    kinds = [{}, {"range_end": b"b"}, {"fragment": True}, {"prev_kv": True}, {"filters": [1]}]
    streams = [Watches(world, served) for _ in range(2)]
    for stream in streams:
        for kind in kinds:
            stream.create(b"a", **kind)
    body = {"create_request": {"key": "YQ=="}}
    token = {"Authorization": ADMINISTRATOR_TOKEN}
    in_json = [served.begin("POST /v3/watch", body, token) for _ in range(2)]
    world.until(lambda: served.connections.api.shared.watch_quota.used == 12)

    world.store.write(Put(b"a", b"new"))
    for stream in streams:
        got = {each.watch_id: each.events[0] for each in (stream.receive() for _ in kinds)}
        assert [got[number].kv.value for number in range(5)] == [b"new"] * 5
        assert [got[number].prev_kv.value for number in range(5)] == [b"", b"", b"", b"old", b""]
    world.store.write(Delete(b"a"))
    for stream in streams:
        assert {stream.receive().watch_id for _ in range(4)} == {0, 1, 2, 3}
    for call in in_json:
        answer = call.answers
        call.until(lambda: answer and answer[0].body.count(b"\n") == 3)  # noqa: B023  # at once
        _, put, deletion = (json.loads(line)["result"] for line in answer[0].body.splitlines())
        assert (put["events"][0]["kv"]["value"], deletion["events"][0]["type"]) == (
            "bmV3",
            "DELETE",
        )
    assert list(calls.values()) == [1] * 6


def test_a_watch_starts_after_a_write_through_another_gateway(
    world: GatewayWorld, served: Served, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Although the feed does not have that write yet."""
    monkeypatch.setattr(watch_service, "BURST_S", 0)
    stream = Watches(world, served)
    served.client.after = late_feed = Pause(lambda each: isinstance(each, ReadChanges))
    first = stream.create(b"other").header.revision
    world.store.write(Put(b"a", b"before"))
    assert stream.create(b"a").header.revision > first
    late_feed.resume()
    world.store.write(Put(b"a", b"after"))
    assert [event.kv.value for event in stream.receive().events] == [b"after"]


def test_a_watch_from_a_negative_revision_is_refused(world: GatewayWorld, served: Served) -> None:
    """As in etcd. It must not get the whole history."""
    world.store.write(Put(b"a", b"old"))
    stream = Watches(world, served)
    refusal = stream.ask(create_request={"key": b"a", "start_revision": -5})
    assert (refusal.created, refusal.canceled, refusal.watch_id) == (True, True, -1)
    assert refusal.cancel_reason == "etcdserver: mvcc: required revision has been compacted"
    assert stream.create(b"a").watch_id == 0


def test_a_burst_of_watches_asks_the_cluster_once(
    world: GatewayWorld, served: Served, monkeypatch: pytest.MonkeyPatch
) -> None:
    """They still start after each write that this gateway has answered, and miss no later one."""
    monkeypatch.setattr(watch_service, "BURST_S", 1_000)
    stream = Watches(world, served)
    served.client.after = late_feed = Pause(lambda each: isinstance(each, ReadChanges))
    stream.create(b"other")
    requests = recorded(served)
    for number in range(50):
        stream.create(b"%d" % number)
    assert sum(isinstance(each, ReadRange) for each in requests) < 10  # one each second
    put = served("POST /v3/kv/put", {"key": "YQ=="}, {"Authorization": ADMINISTRATOR_TOKEN})
    assert stream.create(b"a").header.revision == int(put["header"]["revision"])
    world.store.write(Put(b"a", b"after"))
    late_feed.resume()
    assert [event.kv.value for event in stream.receive().events] == [b"after"]


def test_progress_is_answered_when_the_feed_has_caught_up(
    world: GatewayWorld, served: Served
) -> None:
    """The change is of another key, so only the feed itself can end the wait."""
    stream = Watches(world, served)
    stream.create(b"a")
    late_feed = served.client.before = Pause(lambda one: isinstance(one, ReadChanges))
    world.store.write(Put(b"b", b"1"))
    world.until(lambda: late_feed.is_reached)

    put = served("POST /v3/kv/put", {"key": "Yg=="}, {"Authorization": ADMINISTRATOR_TOKEN})
    stream.caller.send(stream.call, framed(pb.WatchRequest(progress_request={})), ends=False)
    world.skip(0.01)
    served.read_what_has_arrived()
    late_feed.resume()

    assert stream.receive().header.revision == int(put["header"]["revision"])


@pytest.mark.parametrize("name", ["administrator", "app"])
def test_a_stream_outlasts_a_lost_quorum(
    world: GatewayWorld, served: Served, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    """It can cancel, create and ask for progress, as in etcd."""
    monkeypatch.setattr(watch_service, "BURST_S", 0)
    monkeypatch.setattr(open_streams, "CHECK_INTERVAL_S", 0.001)
    monkeypatch.setattr(authentication, "RECORD_AGE_US_MAXIMUM", 0)
    token = world.add_token(name, [""]) if name == "app" else ADMINISTRATOR_TOKEN
    stream = Watches(world, served, token=token)
    revision = stream.create(b"a").header.revision
    stream.create(b"b")
    served.client.before = without_quorum
    assert stream.ask(cancel_request={"watch_id": 0}).canceled
    assert stream.create(b"c").header.revision == revision
    progress = stream.ask(progress_request={})
    assert (progress.watch_id, progress.header.revision) == (-1, revision)
    served.client.before = no_fault
    world.store.write(Put(b"c", b""))
    assert stream.receive().watch_id == 2


def test_events_wait_while_the_token_cannot_be_checked(
    world: GatewayWorld, served: Served, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It may have been removed meanwhile. Then they are never sent."""
    monkeypatch.setattr(authentication, "RECORD_AGE_US_MAXIMUM", 0)
    kept, removed = (Watches(world, served, token=world.add_token(name, [""])) for name in "ab")
    for stream in (kept, removed):
        revision = stream.create(b"a").header.revision
    served.client.before = without_quorum
    world.store.write(Delete(authentication.record_key("b")))
    world.store.write(Put(b"a", b"secret"))
    world.until(lambda: served.connections.api.shared.feed.revision > revision)
    world.run(asyncio.sleep(0))
    served.client.before = no_fault
    assert kept.receive().events[0].kv.value == b"secret"
    assert removed.caller.status(removed.call) == (16, "etcdserver: invalid auth token")
    assert not removed.caller.bodies[removed.call]


def test_only_streams_that_require_a_leader_end_without_one(
    world: GatewayWorld, served: Served
) -> None:
    """That holds for quiet streams of renewals too, even if a replica still claims to lead."""
    reports = world.run(AsyncClient.status(served.client))
    served.client.status = AsyncMock(return_value=reports)
    world.until(lambda: served.gateway.statuses)

    strict = Watches(world, served, hasleader="true")
    caller = Http2(world, served)
    strict.create(b"a")
    headers = {"token": world.add_token("app", [""], [""])}
    request = framed(pb.LeaseKeepAliveRequest(ID=5))
    patient, renewals = (
        caller.begin("Lease/LeaseKeepAlive", request, ends=False, headers=headers | more)
        for more in ({}, {"hasleader": "true"})
    )
    caller.until(lambda: caller.bodies[patient] and caller.bodies[renewals])
    served.client.before = without_quorum
    assert strict.caller.status(strict.call) == caller.status(renewals) == NO_LEADER
    served.client.before = no_fault
    caller.send(patient, request)
    assert caller.status(patient) == (0, "")


def test_a_first_watch_fails_if_no_replica_answers(world: GatewayWorld, served: Served) -> None:
    """The gateway knows no revision, so its caller should try another one."""

    async def silent(_operation: Any) -> None:
        raise NoAnswer("no answer", "silent")

    served.client.before = silent
    stream = Watches(world, served)
    stream.caller.send(stream.call, framed(pb.WatchRequest(create_request={})), ends=False)
    assert stream.caller.status(stream.call) == NO_LEADER


def test_watches_stay_in_the_feed_while_the_cluster_fails(
    world: GatewayWorld, served: Served
) -> None:
    """Otherwise each would read by itself afterwards."""
    stream = Watches(world, served)
    failed = []
    stream.create(b"a")

    async def fail(operation: Any) -> None:
        failed.append(operation)
        raise NoAnswer("no answer", "silent")

    served.client.before = fail
    world.store.write(Put(b"other", b""))
    world.until(lambda: sum(isinstance(each, ReadChanges) for each in failed) > 1)
    requests = recorded(served)
    world.store.write(Put(b"a", b""))
    assert stream.receive().events and not own_reads(failed + requests)


def unsent_bytes() -> int:
    gc.collect()
    return sum(each.size_bytes for each in gc.get_objects() if isinstance(each, Batch))


def test_a_slow_caller_misses_nothing_and_takes_little_memory(
    world: GatewayWorld, served: Served
) -> None:
    """Its watches have different ranges, so each reads by itself when it is behind."""
    slow = Watches(world, served)
    count = 8
    values = [bytes([n]) * 100_000 for n in range(40)]
    for number in range(count):
        slow.create(b"a", range_end=b"b%d" % number)
    feed = served.connections.api.shared.feed
    for number, value in enumerate(values):
        world.store.write(Put(b"a%d" % number, value))
        world.run(asyncio.sleep(0))
    world.until(lambda: not feed.reader_count)
    got: list[list[bytes]] = [[] for _ in range(count)]
    for number in range(count * len(values)):
        if number < 40 and number % 10 == 0:
            assert unsent_bytes() < 4 * MIB
        response = slow.receive()
        got[response.watch_id] += [event.kv.value for event in response.events]
        if sum(map(len, got)) >= count * len(values):
            break
    assert got == [values] * count


def test_many_watches_far_behind_take_little_memory(world: GatewayWorld, served: Served) -> None:
    """Their reads begin together, while the stream still has room. Most of them don't fit."""
    slow = Watches(world, served)
    count = 30
    start = slow.create(b"other").header.revision + 1
    world.store.write(Put(b"a", bytes(300_000)))
    shared = served.connections.api.shared
    answered = []
    world.until(lambda: shared.feed.revision >= start)

    async def record(operation: Any) -> None:
        answered.append(operation)

    served.client.after = record
    ranges = ({"key": b"a", "range_end": b"b%d" % n, "start_revision": start} for n in range(count))
    requests = (pb.WatchRequest(create_request=each) for each in ranges)
    slow.caller.send(slow.call, b"".join(map(framed, requests)), ends=False)
    world.until(lambda: own_reads(answered) >= count)
    assert unsent_bytes() < 2 * MIB
    responses = [slow.receive() for _ in range(2 * count)]
    assert sorted(each.watch_id for each in responses if each.events) == list(range(1, count + 1))


def test_watches_that_are_behind_together_share_their_reads(
    world: GatewayWorld, served: Served
) -> None:
    """As when a program with many watches of one key connects again."""
    stream = Watches(world, served)
    start = stream.create(b"other").header.revision + 1
    world.store.write(Put(b"a", b""))
    world.until(lambda: served.connections.api.shared.feed.revision >= start)
    requests = recorded(served)
    request = pb.WatchRequest(create_request={"key": b"a", "start_revision": start})
    stream.caller.send(stream.call, framed(request) * 50, ends=False)
    assert sum(len(stream.receive().events) for _ in range(100)) == 50
    assert own_reads(requests) < 5
