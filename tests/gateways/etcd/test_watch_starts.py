"""A watch gets a write that follows its request at once, but no write from before its request."""

from __future__ import annotations

from typing import Any
from unittest.mock import AsyncMock

import pytest

from raftudp.client.requests import ReadRange
from raftudp.client.results import Reported
from raftudp.core.store.commands import Put
from raftudp.gateways.etcd.context.watch_starts import WatchStarts
from raftudp.gateways.etcd.etcd_settings import EtcdSettings
from raftudp.gateways.etcd.loading import etcd_api
from raftudp.gateways.etcd.protocol.messages import pb
from raftudp.gateways.shared.gateway import MONITOR_INTERVAL_S
from tests.gateways.etcd.grpc_caller import framed
from tests.gateways.etcd.watch_stream import Watches
from tests.gateways.http.world import GatewayWorld, Served
from tests.in_memory_async_client import Pause
from tests.suites.reads.outdated_leader import KEY, ChangingCluster


def settled_gateway(world: GatewayWorld) -> Served:
    """A gateway that has read the revision in the present term."""
    served = world.gateway(api=etcd_api(EtcdSettings()))
    for _ in range(300):
        world.pause(MONITOR_INTERVAL_S / 100)
    return served


def values_until_the_end(world: GatewayWorld, stream: Watches) -> list[bytes]:
    """Write a last value, and return the values that the watch has got before it."""
    world.store.write(Put(b"a", b"end"))
    values: list[bytes] = []
    while b"end" not in values:
        values += [event.kv.value for event in stream.receive().events]
    return values[:-1]


def answer_stale_reads_with(served: Served, revision: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """Imitate a leader that has applied its log only up to `revision`."""
    read = served.gateway.keyspace.revision

    async def behind(*, stale: bool = False, **options: Any) -> int:
        return revision if stale else await read(**options)

    monkeypatch.setattr(served.gateway.keyspace, "revision", behind)


@pytest.mark.parametrize("has_feed", [False, True])
def test_a_watch_gets_a_write_that_overtakes_its_linearizable_read(
    world: GatewayWorld, has_feed: bool
) -> None:
    served = settled_gateway(world)
    if has_feed:
        Watches(world, served).create(b"other")
    world.store.write(Put(b"a", b"before"))
    before = world.store.leader().state.revision

    stream = Watches(world, served)
    slow_read = Pause(lambda each: isinstance(each, ReadRange) and not each.stale)
    served.client.before = slow_read
    request = pb.WatchRequest(create_request={"key": b"a"})
    stream.caller.send(stream.call, framed(request), ends=False)
    world.until(lambda: slow_read.is_reached)
    served.read_what_has_arrived()

    world.store.write(Put(b"a", b"next"))
    served.read_what_has_arrived()
    slow_read.resume()

    assert stream.receive().header.revision == before  # a client resumes from there
    assert values_until_the_end(world, stream) == [b"next"]


@pytest.mark.parametrize("knows_it", [False, True])
def test_a_watch_does_not_start_at_the_revision_of_a_former_leader(
    world: GatewayWorld, monkeypatch: pytest.MonkeyPatch, knows_it: bool
) -> None:
    cluster = world.store = ChangingCluster()
    served = settled_gateway(world)
    if not knows_it:
        statuses = world.run(served.client.ask_status([cluster.first_leader.address], timeout=1))

        async def as_before(*_: Any, **__: Any) -> Any:
            return statuses

        monkeypatch.setattr(served.client, "ask_status", as_before)

    cluster.replace_leader_and_write()
    stream = Watches(world, served)

    assert stream.create(KEY.encode()).header.revision >= cluster.revision


def test_a_watch_gets_no_write_of_an_earlier_term_that_the_leader_has_not_applied(
    world: GatewayWorld, monkeypatch: pytest.MonkeyPatch
) -> None:
    applied = world.store.leader().state.revision
    world.store.write(Put(b"a", b"before"))
    served = settled_gateway(world)
    answer_stale_reads_with(served, applied, monkeypatch)

    stream = Watches(world, served)
    stream.create(b"a")

    assert values_until_the_end(world, stream) == []


def test_a_watch_gets_no_earlier_write_if_the_same_replica_was_elected_again(
    world: GatewayWorld, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Another leader has acknowledged the write in between, and the gateway has noticed nothing."""
    served = settled_gateway(world)
    answer_stale_reads_with(served, world.store.leader().state.revision, monkeypatch)
    world.store.write(Put(b"a", b"before"))
    ask_status = served.client.ask_status

    async def in_a_later_term(servers: list[str], *, timeout: float) -> dict[str, Reported]:
        ((server, found),) = (await ask_status(servers, timeout=timeout)).items()
        return {server: Reported(found.answer._replace(term=found.answer.term + 2))}

    monkeypatch.setattr(served.client, "ask_status", in_a_later_term)
    stream = Watches(world, served)
    stream.create(b"a")

    assert values_until_the_end(world, stream) == []


def test_a_watch_does_not_start_at_the_revision_of_a_lagging_follower(
    world: GatewayWorld, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster = world.store = ChangingCluster()
    served = settled_gateway(world)
    follower = cluster.follower()
    cluster.cut_off.add(follower.name)
    cluster.write(Put(b"a", b"before"))
    read = served.gateway.keyspace.revision

    async def prefer_follower(*, stale: bool = False, **options: Any) -> int:
        if stale and options.get("server") is None:
            return follower.state.revision
        return await read(stale=stale, **options)

    monkeypatch.setattr(served.gateway.keyspace, "revision", prefer_follower)
    stream = Watches(world, served)
    stream.create(b"a")

    assert values_until_the_end(world, stream) == []


def test_a_watch_does_not_start_at_the_higher_revision_of_a_replaced_cluster(
    world: GatewayWorld, monkeypatch: pytest.MonkeyPatch
) -> None:
    served = settled_gateway(world)
    stream = Watches(world, served)
    current = world.store.leader().state.revision
    monkeypatch.setattr(WatchStarts, "find", AsyncMock(return_value=current + 100))

    assert stream.create(b"a").header.revision <= current
