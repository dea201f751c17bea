"""A session at a cluster of 0.6.0 below the floor, and at replicas that are older."""

from __future__ import annotations

import asyncio

import pytest

from raftudp.client import calls
from raftudp.client.inspection.levels import feature_level_of
from raftudp.client.keys.keyspace import Keyspace
from raftudp.client.keys.watches import new_watch
from raftudp.client.requests import Administer, Get, ListKeys, Operation, Question, ReadChanges
from raftudp.client.results import Fetched, Found, Listing, RangeKeys, ServerReport, Written
from raftudp.compat.data.commands import first_level_of
from raftudp.compat.levels import MACHINES
from raftudp.diagnosis.versions import unusable_cluster
from raftudp.errors import ClientError, NotDone
from raftudp.feature_level import FLOOR
from raftudp.store.commands import Put
from raftudp.store.keys.commands import Failure, PutKey
from raftudp.wire import client_messages as wire
from raftudp.wire.replica_states import CATCHING_UP
from tests.client.world import CLUSTER, MS, SECOND, World, expect, for_kind, refuses

PUT, TIMES_TO_LIVE = Put(b"k", b"v"), Question(wire.LeasesRequest(0, None))
MEMBER_DOWN = refuses(
    wire.RefusalReason.VERSION_UNKNOWN, wire.Admin, hint=wire.LeaderHint("ss-2", "host-2:6000")
)


def below_the_floor(version: str = "0.6.0", *, is_member_down: bool = False) -> World:
    world = World(delay_us=(MS, MS))
    world.state.level = MACHINES

    def script(request: wire.Request) -> list[wire.Answer] | None:
        if isinstance(request, wire.LeasesRequest):
            failure = Failure.NOT_ENABLED if world.state.level < FLOOR else Failure.NONE
            return [wire.LeasesAnswer(request.request, failure, 1, (), False)]
        return MEMBER_DOWN(request) if is_member_down else None

    world.change(version=version, script=script)
    return world


@pytest.mark.parametrize(
    ("operation", "kind"),
    [
        (PUT, Written),
        (TIMES_TO_LIVE, wire.LeasesAnswer),
        (new_watch("", 1).next_request(1), RangeKeys),
    ],
)
def test_the_level_is_raised_once(operation: Operation, kind: type) -> None:
    """By the first write, or by a read that needs it."""
    world = below_the_floor()
    for handle in [world.submit(operation) for _ in range(3)]:
        assert not getattr(expect(world.outcome(handle), kind), "failure", None)
    expect(world.ask(operation), kind)
    assert [one.action for one in world.received(wire.Admin)] == [wire.RaiseLevel(FLOOR)]


def test_a_get_waits_for_nothing() -> None:
    """It takes two round trips, and raises no level."""
    world = below_the_floor()
    expect(world.ask(Get(b"k"), 4 * MS + 1), Found)
    expect(world.ask(ListKeys(stale=True)), Listing)
    assert not world.received(wire.Admin)


def test_a_member_that_is_down_stops_only_what_needs_the_floor() -> None:
    """The error names it. Nothing is sent after the calls have ended."""
    world = below_the_floor(is_member_down=True)
    for operation in (PUT, calls.put("lock", "1", 5), PUT):
        expect(world.ask(operation, 50 * MS), Written)
    assert len(world.received(wire.Admin)) == 1
    for operation in (TIMES_TO_LIVE, Put(bytes(2_000), b"")):
        expect(world.ask(operation, 3 * SECOND), NotDone, "ss-2 has not answered")
    world.ask(TIMES_TO_LIVE, 20 * MS)
    world.run_for(SECOND)
    datagrams = world.datagrams
    world.run_for(10 * SECOND)
    assert world.datagrams == datagrams


@pytest.mark.parametrize(
    "operation",
    [
        PUT,
        Get(b"k"),
        ListKeys(),
        ListKeys(stale=True),
        ReadChanges(b"", CLUSTER, 0, 0),
        calls.RAISE_LEVEL,
    ],
)
def test_older_replicas_are_named_at_once(operation: Operation) -> None:
    """Nothing is changed. The same session works after they were upgraded."""
    world = below_the_floor("0.5.0")
    for _ in range(3):
        expect(world.ask(operation, SECOND // 2), NotDone, "runs 0.5.0", "Install 0.6.0")
    assert not world.received(wire.Admin) and world.state.machine.get(b"k") is None
    world.run_for(SECOND)
    for replica in world.replicas.values():
        replica.restart()
        replica.version = "0.6.0"
    assert not isinstance(world.ask(operation), ClientError)


@pytest.mark.parametrize("action", [wire.ForceLevel(FLOOR + 1), wire.OpenForRestore(CLUSTER)])
def test_older_replicas_are_named_to_a_restore(action: wire.Action) -> None:
    """They can't decode its requests, so it would wait for its whole timeout."""
    world = below_the_floor("0.5.0")
    world.change(script=for_kind(wire.Admin, lambda _: []))
    expect(world.ask(Administer(None, action), SECOND // 2), NotDone, "runs 0.5.0")


def test_older_replicas_give_a_backup() -> None:
    """Also after the session has refused other calls."""
    world = below_the_floor("0.5.0")
    world.change(
        script=for_kind(wire.Backup, lambda one: [wire.BackupBlock(one.request, 1, 1, 1, b"x")])
    )
    expect(world.ask(PUT), NotDone)
    expect(world.ask(Question(wire.Backup(0, bytes(16), 0))), Fetched)


@pytest.mark.parametrize("state", ["ready", CATCHING_UP])
@pytest.mark.parametrize("operation", [ListKeys(stale=True), ReadChanges(b"", CLUSTER, 0, 0)])
def test_an_older_follower_fails_no_call(operation: Operation, state: str) -> None:
    """The others serve without it. With a disk it follows the leader, and says that it is ready."""
    for seed in range(12):
        world = World(seed=seed)
        old = next(one for one in world.replicas.values() if one.name != one.hint.name)
        status = old.status(0)._replace(version="0.5.0", state=state)
        if state == CATCHING_UP:
            status = status._replace(leader=wire.LeaderHint("", ""))
        old.script = for_kind(wire.Status, lambda one, s=status: [s._replace(request=one.request)])
        expect(world.ask(Question(wire.Status(0), old.address)), wire.StatusAnswer)
        assert not isinstance(world.ask(operation), ClientError)


@pytest.mark.parametrize("version", ["0.5.0", "0.6.0", "0.6.0+native", "0.7.0"])
def test_an_older_follower_stops_no_gateway(version: str) -> None:
    """Unless the leader needs it to raise the level."""
    old = next(iter(World().replicas.values())).status(0)._replace(version="0.5.0")
    leader = old._replace(role="leader", version=version)
    assert (unusable_cluster([leader, old]) is None) == (version == "0.7.0")


def test_an_empty_replica_does_not_know_the_level() -> None:
    """When a rollout has stopped, no other one tells a level."""
    status = next(iter(World().replicas.values())).status(0)._replace(cluster=None)
    told = {"a:1": wire.DiagnosisAnswer(0, (), "", (("level", 0),))}
    assert feature_level_of([ServerReport("a:1", "a", status, None)], told).level is None


def test_leases_of_etcd_need_the_floor_only_for_rights() -> None:
    """So they work at a cluster of 0.6.0 that can't be raised, because a member is down."""
    levels = []

    async def result_of(operation: Operation, _timeout_s: float) -> ClientError:
        levels.append(first_level_of(operation))
        return NotDone("")

    space = Keyspace(result_of, 1, lambda: CLUSTER)
    for within in (None, (b"k",)):
        for call, wanted in ((space.put, PutKey(b"k", b"", 7)), (space.revoke, 7)):
            with pytest.raises(NotDone):
                asyncio.run(call(wanted, within=within))
    assert levels == [FLOOR - 1, FLOOR - 1, FLOOR, FLOOR]
