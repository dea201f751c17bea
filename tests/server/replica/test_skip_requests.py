"""An administrator skips a command that an earlier leader has executed and acknowledged."""

from unittest.mock import Mock

import pytest

from raftudp.core.store import sessions
from raftudp.core.store.commands import Call, Outcome, Put
from raftudp.formats.wire import admin_messages as admin_wire
from raftudp.formats.wire import client_messages as w
from tests.core.store.words_machine import Words
from tests.in_memory_cluster import ELECTION_US, InMemoryClient, InMemoryCluster


class Once(Words):
    """There is enough memory only for the first attempt to execute `big`."""

    has_memory = True

    def apply(self, command: bytes) -> bytes:
        if command != b"big":
            return super().apply(command)
        if not Once.has_memory:
            raise MemoryError
        Once.has_memory = False
        return b""


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> InMemoryCluster:
    """Sessions keep three results of the largest size. A check takes several steps."""
    monkeypatch.setattr(Once, "has_memory", True)
    monkeypatch.setattr(sessions, "CALL_RESULTS_BYTES_MAXIMUM", 200_000)
    cluster = InMemoryCluster(3, machine=Once).create_cluster()
    for node in cluster.nodes.values():
        node.replica.budget.share = 64
    InMemoryClient(cluster).command(cluster.leader(), admin_wire.StartMachine())
    return cluster


def skip(cluster: InMemoryCluster, action: admin_wire.AdminAction) -> w.RefusalReason | None:
    """Repeat the request, as a client does. Returns the final refusal."""
    for _ in range(20):
        reason = getattr(InMemoryClient(cluster).command(cluster.leader(), action), "reason", None)
        cluster.run(ELECTION_US // 10)
        if reason is not w.RefusalReason.NOT_READY:
            break
    return reason


def logged_skips(cluster: InMemoryCluster) -> list[tuple[str, object]]:
    """The operation and the index of each skip that a replica has reported for its log."""
    actions = [one.action for node in cluster.nodes.values() for one in node.watcher.reports]
    return [(one.operation, one.facts["index"]) for one in actions if one and "index" in one.facts]


def lose_leader(cluster: InMemoryCluster) -> None:
    cluster.cut_off.add(cluster.leader().name)
    cluster.run(ELECTION_US)


@pytest.mark.parametrize("value", [b"v", bytes(5_000)], ids=["one entry", "in parts"])
def test_a_write_that_was_refused_needs_force(cluster: InMemoryCluster, value: bytes) -> None:
    """Large results ended its session. Without them, the write would be executed."""
    idle = cluster.connect()
    busy = cluster.connect()
    index = busy.execute(Call(b"big"))[0].revision
    for _ in range(4):
        cluster.connect().execute(Call(b"long65000"))
    assert idle.result(Put(b"k", value)).outcome is Outcome.SESSION_EXPIRED
    lose_leader(cluster)
    refusal = skip(cluster, admin_wire.SkipCommand(index))
    assert cluster.leader().replica.state_machine.keys_count == 0
    assert refusal is w.RefusalReason.CHANGES_KEYS
    assert skip(cluster, admin_wire.ForceSkip(index)) is None
    assert cluster.leader().replica.state_machine.keys_count == 1
    assert logged_skips(cluster) == [("force-skip", index)]


def test_an_acknowledged_write_is_lost_only_by_force(cluster: InMemoryCluster) -> None:
    """The answer `MemoryError` is longer than the first result, and would end a session."""
    idle = cluster.connect()
    busy = cluster.connect()
    for size in (65_000, 65_000, 65_000, 5_000 - 5 * 129):
        busy.execute(Call(b"long%d" % size))
    index = busy.execute(Call(b"big"))[0].revision
    assert idle.result(Put(b"k", b"v")).outcome is Outcome.DONE
    lose_leader(cluster)
    assert skip(cluster, admin_wire.SkipCommand(index)) is w.RefusalReason.CHANGES_KEYS
    assert skip(cluster, admin_wire.ForceSkip(index)) is None
    assert cluster.leader().replica.state_machine.keys_count == 0


def test_a_safe_skip_keeps_the_keys_and_reports_no_difference(
    cluster: InMemoryCluster, client: InMemoryClient
) -> None:
    """The log has comparisons with digests of the results that are lost."""
    client.execute(Call(b"a"))
    cluster.run(3 * ELECTION_US)
    client.execute(Put(b"before", b"v"))
    index = client.execute(Call(b"big"))[0].revision
    for operation in (Put(b"k", b"v"), Call(b"a"), Put(b"l", b"v")):
        cluster.run(3 * ELECTION_US)
        client.execute(operation)
    lose_leader(cluster)
    assert skip(cluster, admin_wire.SkipCommand(index)) is None
    assert cluster.leader().replica.state_machine.keys_count == 3
    assert cluster.leader().replica.state_machine.own_machine.differs_at == 0
    assert logged_skips(cluster) == [("skip", index)]


@pytest.mark.parametrize("method", ["copy", "keep_call_result"])
def test_a_check_without_memory_ends_no_replica(
    cluster: InMemoryCluster, client: InMemoryClient, monkeypatch: pytest.MonkeyPatch, method: str
) -> None:
    """The check copies the sessions, on a replica that lacks memory already."""
    index = client.execute(Call(b"big"))[0].revision
    lose_leader(cluster)
    with monkeypatch.context() as patch:
        patch.setattr(sessions.Sessions, method, Mock(side_effect=MemoryError))
        assert skip(cluster, admin_wire.SkipCommand(index)) is w.RefusalReason.CHANGES_KEYS
    assert skip(cluster, admin_wire.ForceSkip(index)) is None


def test_a_follower_sends_the_administrator_to_the_leader(
    cluster: InMemoryCluster, client: InMemoryClient
) -> None:
    """With and without force, although it has stopped at the same command."""
    index = client.execute(Call(b"big"))[0].revision
    cluster.run(ELECTION_US)
    for action in (admin_wire.SkipCommand(index), admin_wire.ForceSkip(index)):
        assert client.command(cluster.follower(), action).reason is w.RefusalReason.NOT_LEADER
