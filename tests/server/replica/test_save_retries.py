"""A replica calls a failed `save` of a user's state machine again, also if no calls arrive."""

from itertools import pairwise
from unittest.mock import Mock

import pytest

from raftudp.core.store.commands import Call
from raftudp.core.store.user_machine import own_machine
from raftudp.formats.wire.admin_messages import StartMachine
from raftudp.formats.wire.client_messages import Backup, BackupBlock
from raftudp.server.replica.snapshots.compaction import Compaction
from raftudp.server.replica.snapshots.save_retries import SaveRetries
from tests.core.store.words_machine import Words, in_use
from tests.in_memory_cluster import ELECTION_US, InMemoryClient, InMemoryCluster

SECOND = 1_000_000


@pytest.fixture
def cluster() -> InMemoryCluster:
    """A quiet cluster whose log no longer has the first calls."""
    cluster = InMemoryCluster(3, Compaction(entries=4), machine=Words).create_cluster()
    client = cluster.connect()
    client.command(cluster.leader(), StartMachine())
    client.execute(*[Call(b"a")] * 40)
    cluster.run(5 * ELECTION_US)
    return cluster


def test_an_empty_replica_catches_up_after_a_failed_save(
    cluster: InMemoryCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    """After a success, the pauses begin with the shortest one again."""
    for _ in range(3):
        with monkeypatch.context() as patch:
            patch.setattr(Words, "save", Mock(side_effect=OSError))
            empty = cluster.restart(cluster.follower().name)
            cluster.run(ELECTION_US)
        assert empty.replica.state(cluster.now_us) == "returning"

        cluster.run(2 * ELECTION_US)
        assert empty.replica.state(cluster.now_us) == "ready"


def test_the_pause_doubles_up_to_a_minute(
    cluster: InMemoryCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    attempts_us = []

    def save(_machine: Words) -> bytes:
        attempts_us.append(cluster.now_us)
        raise OSError

    monkeypatch.setattr(Words, "save", save)
    cluster.restart(cluster.follower().name)
    cluster.run(130 * SECOND)

    pauses_s = [(later - earlier) // SECOND for earlier, later in pairwise(attempts_us)]
    assert pauses_s == [1, 2, 4, 8, 16, 32, 60]


def test_no_time_ends_the_pause_if_nobody_waits(
    cluster: InMemoryCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A snapshot for the disk asks like this in each step. Each attempt could cost an election."""
    save = Mock(side_effect=OSError)
    monkeypatch.setattr(Words, "save", save)

    for _ in range(3):
        assert not cluster.leader().state.own_machine.try_save()
        cluster.run(ELECTION_US)
    assert save.call_count == 1


def test_a_backup_succeeds_after_a_failed_save(
    cluster: InMemoryCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    client = InMemoryClient(cluster)
    leader = cluster.leader()
    request = Backup(1, b"a" * 16, 0)
    with monkeypatch.context() as patch:
        patch.setattr(Words, "save", Mock(side_effect=OSError))
        client.send(leader, request)
        cluster.run(SECOND // 2)
    assert not client.ask(leader, request, BackupBlock).data

    cluster.run(SECOND)
    assert client.ask(leader, request, BackupBlock).data


@pytest.mark.parametrize(
    ("duration_ms", "expected_s"),
    [(50, [1, 2, 4]), (300, [3, 6, 12]), (5_000, [50, 60, 60]), (90_000, [60, 60, 60])],
)
def test_the_pause_follows_a_slow_save_and_is_ten_times_as_long(
    monkeypatch: pytest.MonkeyPatch, duration_ms: int, expected_s: list[int]
) -> None:
    cluster = InMemoryCluster(1, machine=Words).create_cluster()
    client = cluster.connect()
    client.command(cluster.leader(), StartMachine())
    attempts_us = []

    def save(_machine: Words) -> bytes:
        attempts_us.append(cluster.now_us)
        cluster.now_us += duration_ms * 1_000
        raise MemoryError

    monkeypatch.setattr(Words, "save", save)
    while len(attempts_us) < 4:
        client.send(cluster.leader(), Backup(1, b"a" * 16, 0))
        cluster.run(SECOND // 10)

    ends_us = [began_us + duration_ms * 1_000 for began_us in attempts_us]
    pauses_s = [(attempts_us[one + 1] - ends_us[one]) // SECOND for one in range(3)]
    assert pauses_s == expected_s


def test_calls_do_not_end_the_pause(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(own_machine, "COMMANDS_UNTIL_RETRY", 2)
    machine = in_use().machine.own_machine
    save = Mock(side_effect=OSError)
    monkeypatch.setattr(Words, "save", save)
    retries = SaveRetries()

    for now_us in range(5):
        assert not retries.try_to_save(machine, now_us)
        machine.apply(b"a")

    assert save.call_count == 1
