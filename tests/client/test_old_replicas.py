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
from tests.client.world import CLUSTER, MS, SECOND, SessionWorld, for_kind, ignores, once

PUT = Put(b"k", b"v")
AT_ONCE_US = SECOND // 2
"""The timeout of calls that must be refused at once."""


def below_the_floor(version: str = "0.10.0") -> SessionWorld:
    """Replicas of this version, one feature level below the floor. A datagram takes 1 ms."""
    world = SessionWorld(delay_us=(MS, MS))
    world.state.level = FLOOR - 1
    world.change(version=version)
    return world


def was_asked_to_raise_the_level(world: SessionWorld) -> bool:
    """Any request for administration counts."""
    return bool(world.received(admin_wire.Admin))


def is_stored(world: SessionWorld, key: bytes) -> bool:
    return world.state.machine.get(key) is not None


def test_reads_and_writes_raise_no_level() -> None:
    """So such a cluster can still go back to the release before it."""
    world = below_the_floor()
    two_round_trips_us = 4 * MS
    assert isinstance(world.ask(Get(b"k"), timeout_us=two_round_trips_us + 1), Found)
    assert isinstance(world.ask(ListKeys(stale=True)), Listing)
    assert isinstance(world.ask(new_watch("", 1).next_request(1)), RangeKeys)
    for operation in (PUT, calls.put("lock", "1", 5), Put(bytes(2_000), b"")):
        assert isinstance(world.ask(operation), Written)
    assert not was_asked_to_raise_the_level(world)


def test_increment_raises_no_level(silent_server: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Its command needs the floor. So it reads and compares until somebody raises the level."""
    world = below_the_floor()
    monkeypatch.setattr(counting, "ASK_LEVEL_AGAIN_S", 0)
    swap = Mock(return_value=True)
    monkeypatch.setattr(Client, "compare_and_set", swap)

    def result_of(operation: ClientOperation, _timeout_s: float) -> object:
        result = world.ask(operation)
        assert not was_asked_to_raise_the_level(world)
        assert not is_stored(world, b"n")
        return result

    with Client(silent_server) as client:
        client._result_of = AsyncMock(side_effect=result_of)
        for increments in (1, 2):
            assert client.increment("n") == 1  # the mock stores nothing, so each call starts at 0
            assert swap.call_count == increments
            for _ in range(2):  # the next call finds an open session, and the fast path
                assert isinstance(world.ask(PUT), Written)
    # At the floor, the replicas apply the command itself.
    world.state.level = FLOOR
    world.ask(Increment(b"n", 5))
    assert world.state.machine.get(b"n").value == b"5"


@pytest.mark.parametrize("version", ["0.6.0", "0.7.0", "0.8.0", "0.9.0"])
def test_nothing_is_written_before_the_version_is_known(version: str) -> None:
    """The first request for the status is lost. The session asks again, and refuses the write."""
    world = below_the_floor(version)
    world.change(script=once(ignores(wire.Status)))
    error = world.ask(PUT)
    assert isinstance(error, NotDone)
    assert f"runs {version}" in str(error)
    assert not is_stored(world, b"k")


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
        error = world.ask(operation, timeout_us=AT_ONCE_US)
        assert isinstance(error, NotDone)
        assert "runs 0.6.0" in str(error)
        assert "Install 0.10.0" in str(error)
    assert not was_asked_to_raise_the_level(world)
    assert not is_stored(world, b"k")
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
    error = world.ask(Administer(None, action), timeout_us=AT_ONCE_US)
    assert isinstance(error, NotDone)
    assert "runs 0.9.0" in str(error)


def test_older_replicas_give_a_backup() -> None:
    """Also after the session has refused other calls."""
    world = below_the_floor("0.9.0")
    world.change(
        script=for_kind(wire.Backup, lambda one: [wire.BackupBlock(one.request, 1, 1, 1, b"x")])
    )
    assert isinstance(world.ask(PUT), NotDone)
    assert isinstance(world.ask(Question(wire.Backup(0, bytes(16), 0))), Fetched)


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
        assert isinstance(world.ask(Question(wire.Status(0), old.address)), wire.StatusAnswer)
        assert not isinstance(world.ask(operation), ClientError)


@pytest.mark.parametrize("version", ["0.9.0", "0.10.0", "0.10.0+native", "0.11.0"])
def test_an_older_follower_stops_no_gateway(version: str) -> None:
    """A leader of 0.11.0 serves without it. An earlier one counts on it, so the gateway stops."""
    old = next(iter(SessionWorld().replicas.values())).status(0)._replace(version="0.9.0")
    leader = old._replace(role="leader", version=version)
    objection = unusable_cluster([leader, old])
    if version == "0.11.0":
        assert objection is None
    else:
        assert objection is not None


def test_an_empty_replica_does_not_know_the_level() -> None:
    """It reports 0. If no other one reports a level, as in a stopped rollout, that is unknown."""
    status = next(iter(SessionWorld().replicas.values())).status(0)._replace(cluster=None)
    told = {"a:1": admin_wire.DiagnosisAnswer(0, (), "", (("level", 0),))}
    empty_replica = ServerReport("a:1", "a", status, None)
    assert feature_level_of([empty_replica], told).level is None
