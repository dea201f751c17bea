"""A session at a cluster whose replicas have or support a lower feature level."""

import pytest

from raftudp.client import calls
from raftudp.client.inspection.levels import feature_level_of
from raftudp.client.keys.watches import new_watch
from raftudp.client.requests import Get, ListKeys
from raftudp.client.results import ServerReport
from raftudp.core.store.commands import Put
from raftudp.core.store.keys.commands import Increment
from raftudp.errors import ClientError
from raftudp.feature_level import FLOOR
from raftudp.formats.wire import admin_messages as admin_wire
from tests.client.world import SessionWorld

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
            0, (), "", (("level", FLOOR), ("level_supported", level))
        )
        for report, level in zip(reports, supported, strict=True)
    }

    found = feature_level_of(reports, told)
    assert (found.newest, found.outdated) == (newest, outdated)
