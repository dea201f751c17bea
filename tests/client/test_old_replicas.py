"""A session at a cluster of 0.10.0 below the floor, and at replicas that are older."""

from __future__ import annotations

from unittest.mock import AsyncMock, Mock

import pytest

from raftudp import Client
from raftudp.client import admin_calls, calls, counting
from raftudp.client.inspection.levels import feature_level_of
from raftudp.client.keys.watches import new_watch
from raftudp.client.requests import (
    Administer,
    ClientOperation,
    Get,
    ListKeys,
    Question,
    ReadChanges,
)
from raftudp.client.results import Fetched, Found, Listing, RangeKeys, ServerReport, Written
from raftudp.core.store.commands import Put
from raftudp.core.store.keys.commands import Increment
from raftudp.diagnosis.versions import unusable_cluster
from raftudp.errors import ClientError, NotDone
from raftudp.feature_level import FLOOR
from raftudp.formats.wire import admin_messages as admin_wire
from raftudp.formats.wire import client_messages as wire
from raftudp.formats.wire.replica_states import CATCHING_UP
from tests.client.world import CLUSTER, MS, SECOND, SessionWorld, expect, for_kind, ignores, once

PUT = Put(b"k", b"v")


def below_the_floor(version: str = "0.10.0") -> SessionWorld:
    world = SessionWorld(delay_us=(MS, MS))
    world.state.level = FLOOR - 1
    world.change(version=version)
    return world


def test_reads_and_writes_raise_no_level() -> None:
    """So such a cluster can still go back to the release before it."""
    world = below_the_floor()
    expect(world.ask(Get(b"k"), 4 * MS + 1), Found)
    expect(world.ask(ListKeys(stale=True)), Listing)
    expect(world.ask(new_watch("", 1).next_request(1)), RangeKeys)
    for operation in (PUT, calls.put("lock", "1", 5), Put(bytes(2_000), b"")):
        expect(world.ask(operation), Written)
    assert not world.received(admin_wire.Admin)


def test_increment_raises_no_level(silent_server: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Its command needs the floor. So it reads and compares until somebody raises the level."""
    world = below_the_floor()
    monkeypatch.setattr(counting, "ASK_LEVEL_AGAIN_S", 0)
    monkeypatch.setattr(Client, "compare_and_set", swap := Mock(return_value=True))

    def result_of(operation: ClientOperation, _timeout_s: float) -> object:
        result = world.ask(operation)
        assert not world.received(admin_wire.Admin) and world.state.machine.get(b"n") is None
        return result

    with Client(silent_server) as client:
        client._result_of = AsyncMock(side_effect=result_of)
        for swaps in (1, 2):
            assert client.increment("n") == 1 and swap.call_count == swaps
            for _ in range(2):  # the next call finds an open session, and the fast path
                expect(world.ask(PUT), Written)
    world.state.level = FLOOR
    world.ask(Increment(b"n", 5))
    assert world.state.machine.get(b"n").value == b"5"


@pytest.mark.parametrize("version", ["0.6.0", "0.7.0", "0.8.0", "0.9.0"])
def test_nothing_is_written_before_the_version_is_known(version: str) -> None:
    """The question for it is repeated."""
    world = below_the_floor(version)
    world.change(script=once(ignores(wire.Status)))
    expect(world.ask(PUT), NotDone, f"runs {version}")
    assert world.state.machine.get(b"k") is None


@pytest.mark.parametrize(
    "operation",
    [
        PUT,
        Get(b"k"),
        ListKeys(),
        ListKeys(stale=True),
        ReadChanges(b"", CLUSTER, 0, 0),
        admin_calls.RAISE_LEVEL,
    ],
)
def test_older_replicas_are_named_at_once(operation: ClientOperation) -> None:
    """Nothing is changed. The same session works after they were upgraded."""
    world = below_the_floor("0.6.0")
    for _ in range(3):
        expect(world.ask(operation, SECOND // 2), NotDone, "runs 0.6.0", "Install 0.10.0")
    assert not world.received(admin_wire.Admin) and world.state.machine.get(b"k") is None
    world.run_for(SECOND)
    for replica in world.replicas.values():
        replica.restart()
        replica.version = "0.10.0"
    assert not isinstance(world.ask(operation), ClientError)


@pytest.mark.parametrize(
    "action", [admin_wire.ForceLevel(FLOOR + 1), admin_wire.OpenForRestore(CLUSTER)]
)
def test_older_replicas_are_named_to_a_restore(action: admin_wire.AdminAction) -> None:
    """They can't decode its requests, so it would wait for its whole timeout."""
    world = below_the_floor("0.9.0")
    world.change(script=for_kind(admin_wire.Admin, lambda _: []))
    expect(world.ask(Administer(None, action), SECOND // 2), NotDone, "runs 0.9.0")


def test_older_replicas_give_a_backup() -> None:
    """Also after the session has refused other calls."""
    world = below_the_floor("0.9.0")
    world.change(
        script=for_kind(wire.Backup, lambda one: [wire.BackupBlock(one.request, 1, 1, 1, b"x")])
    )
    expect(world.ask(PUT), NotDone)
    expect(world.ask(Question(wire.Backup(0, bytes(16), 0))), Fetched)


@pytest.mark.parametrize("state", ["ready", CATCHING_UP])
@pytest.mark.parametrize("operation", [ListKeys(stale=True), ReadChanges(b"", CLUSTER, 0, 0)])
def test_an_older_follower_fails_no_call(operation: ClientOperation, state: str) -> None:
    """The others serve without it. With a disk it follows the leader, and says that it is ready."""
    for seed in range(12):
        world = SessionWorld(seed=seed)
        old = next(one for one in world.replicas.values() if one.name != one.hint.name)
        status = old.status(0)._replace(version="0.9.0", state=state)
        if state == CATCHING_UP:
            status = status._replace(leader=wire.LeaderHint("", ""))
        old.version = "0.9.0"
        old.script = for_kind(wire.Status, lambda one, s=status: [s._replace(request=one.request)])
        expect(world.ask(Question(wire.Status(0), old.address)), wire.StatusAnswer)
        assert not isinstance(world.ask(operation), ClientError)


@pytest.mark.parametrize("version", ["0.9.0", "0.10.0", "0.10.0+native", "0.11.0"])
def test_an_older_follower_stops_no_gateway(version: str) -> None:
    """Unless the leader counts on it."""
    old = next(iter(SessionWorld().replicas.values())).status(0)._replace(version="0.9.0")
    leader = old._replace(role="leader", version=version)
    assert (unusable_cluster([leader, old]) is None) == (version == "0.11.0")


def test_an_empty_replica_does_not_know_the_level() -> None:
    """When a rollout has stopped, no other one tells a level."""
    status = next(iter(SessionWorld().replicas.values())).status(0)._replace(cluster=None)
    told = {"a:1": admin_wire.DiagnosisAnswer(0, (), "", (("level", 0),))}
    assert feature_level_of([ServerReport("a:1", "a", status, None)], told).level is None
