"""A session at a cluster with a low feature level, and at replicas that are too old for it."""

import pytest

from raftudp.client import admin_calls, calls
from raftudp.client.inspection.levels import feature_level_of
from raftudp.client.keys.watches import new_watch
from raftudp.client.requests import ClientOperation, Get, ListKeys, Question, ReadChanges
from raftudp.client.results import ServerReport
from raftudp.client.session.client_session import PROTOCOL_MINIMUM
from raftudp.core.store.commands import Put
from raftudp.core.store.keys.commands import Increment
from raftudp.errors import ClientError, NoAnswer, NotDone
from raftudp.feature_level import FLOOR
from raftudp.formats.wire import admin_messages as admin_wire
from raftudp.formats.wire import client_messages as wire
from tests.client.world import CLUSTER, SECOND, SessionWorld, expect

PUT = Put(b"k", b"v")


def test_reads_and_writes_raise_no_level() -> None:
    """So an upgraded cluster can still go back."""
    world = SessionWorld()

    reads = (Get(b"k"), ListKeys(stale=True), new_watch("", 1).next_request(1))
    writes = (PUT, calls.put("lock", "1", 5), Put(bytes(2_000), b""), Increment(b"n", 5))
    for operation in (*reads, *writes):
        assert not isinstance(world.ask(operation), ClientError)

    assert world.state.machine.get(b"n").value == b"5"
    assert not world.received(admin_wire.Admin)


@pytest.mark.parametrize(
    ("operation", "kind"),
    [
        (PUT, NotDone),
        (Get(b"k"), NoAnswer),
        (ListKeys(), NoAnswer),
        (admin_calls.raise_level(FLOOR), NotDone),
    ],
)
def test_replicas_that_are_too_old_are_named(operation: ClientOperation, kind: type) -> None:
    """They get no request for the leader. The same session works after they were upgraded."""
    world = SessionWorld()
    world.change(protocol=PROTOCOL_MINIMUM - 1)

    for _ in range(2):
        expect(world.ask(operation, SECOND), kind, "ss-", "too old", "Upgrade the cluster")
    assert {type(request) for request in world.received(object)} == {wire.Hello}

    for replica in world.replicas.values():
        replica.restart()
        replica.protocol = PROTOCOL_MINIMUM
    assert not isinstance(world.ask(operation), ClientError)


def test_a_replica_that_is_too_old_still_tells_its_status() -> None:
    world = SessionWorld()
    world.change(protocol=PROTOCOL_MINIMUM - 1)
    expect(world.ask(PUT, SECOND), NotDone)

    expect(world.ask(Question(wire.Status(0), world["ss-1"].address)), wire.StatusAnswer)


@pytest.mark.parametrize("operation", [PUT, ListKeys(stale=True), ReadChanges(b"", CLUSTER, 0, 0)])
def test_a_follower_that_is_too_old_fails_no_call(operation: ClientOperation) -> None:
    """It ignores the requests that it does not know, and the others serve without it."""
    for seed in range(12):
        world = SessionWorld(seed=seed)
        world["ss-1"].protocol = PROTOCOL_MINIMUM - 1
        world["ss-1"].script = lambda request: None if isinstance(request, wire.Hello) else []

        assert not isinstance(world.ask(operation), ClientError)


def test_an_empty_replica_does_not_know_the_level() -> None:
    """It reports 0. If no other one reports a level, as in a stopped rollout, that is unknown."""
    status = next(iter(SessionWorld().replicas.values())).status(0)._replace(cluster=None)
    told = {"a:1": admin_wire.DiagnosisAnswer(0, (), "", (("level", 0),))}
    empty_replica = ServerReport("a:1", "a", status, None)
    assert feature_level_of([empty_replica], told).level is None


@pytest.mark.parametrize(
    ("supported", "newest", "outdated"),
    [((10, 10), 10, ()), ((11, 11), 11, ()), ((10, 11), 11, ("a",)), ((11, 12), 12, ("a",))],
)
def test_the_newest_level_is_one_that_a_server_supports(
    supported: tuple[int, int], newest: int, outdated: tuple[str, ...]
) -> None:
    """So a new client can raise a cluster of the previous release to its highest level."""
    status = next(iter(SessionWorld().replicas.values())).status(0)
    reports = [ServerReport(f"{name}:1", name, status, None) for name in "ab"]
    told = {
        report.server: admin_wire.DiagnosisAnswer(
            0, (), "", (("pause_us", 0), ("level", FLOOR), ("level_supported", level))
        )
        for report, level in zip(reports, supported, strict=True)
    }

    found = feature_level_of(reports, told)
    assert (found.newest, found.outdated) == (newest, outdated)
