"""Keys with a time to live expire after it, and never before, whichever replica leads."""

from unittest import mock

import pytest

from raftudp.core.consensus.inputs import CommandsProposed, Input
from raftudp.core.consensus.state import NEVER
from raftudp.core.store.commands import (
    CompareAndSet,
    ExpireKey,
    Operation,
    Outcome,
    Put,
    PutWithTtl,
    RenewTtl,
    Transaction,
)
from raftudp.core.store.keys import ordered_records
from raftudp.core.store.keys.commands import DeletePrefix, PutKey, Txn
from raftudp.core.store.keys.history import HistoryLimits
from raftudp.core.store.keys.items import Item
from raftudp.feature_level import TIMED_TRANSACTIONS
from raftudp.formats.wire.admin_messages import RaiseLevel
from raftudp.formats.wire.client_messages import (
    LifetimeAnswer,
    LifetimeRequest,
    RefusalReason,
    RequestRefused,
    WriteRefused,
)
from raftudp.limits import LOCK_PREFIX, SMALL_WORK, SYSTEM_PREFIX
from raftudp.server.replica.expiry import ttl_expiry
from raftudp.server.replica.scheduling.log_work import LogWork
from tests.core.store.applying import execute
from tests.core.store.keyspace_programs import enabled
from tests.in_memory_cluster import (
    ELECTION_US,
    TIME_OF_DAY_US,
    InMemoryClient,
    InMemoryCluster,
    Node,
    one_replica,
)
from tests.server.replica.leader_proposals import proposals

SECOND = 1_000_000
TTL_MS = 10_000
TTL_US = TTL_MS * 1_000
LATEST_US = TTL_US * 5 // 4
"""By then a key has expired, unless it was renewed."""
LEASED = PutWithTtl(b"k", b"me", TTL_MS, None, None)


@pytest.fixture(autouse=True)
def feature_level(client: InMemoryClient, leader: Node) -> None:
    """The cluster may have times to live."""
    client.command(leader, RaiseLevel(2))


def stored(node: Node) -> Item | None:
    return node.state.get(b"k")


def test_a_key_expires_after_its_time_to_live(
    cluster: InMemoryCluster, client: InMemoryClient
) -> None:
    """On all replicas, soon after the time is over. There is nothing to do afterwards."""
    client.result(LEASED)
    cluster.run(TTL_US)
    assert stored(cluster.leader())
    cluster.run(LATEST_US - TTL_US)
    assert not any(stored(node) for node in cluster.nodes.values())
    cluster.run(LATEST_US)
    expiry = cluster.leader().replica.service.ttl_expiry
    assert expiry.alarm.due_us == NEVER
    assert not expiry._ends


def test_a_key_lives_long_enough_for_a_client_with_a_slow_clock(
    cluster: InMemoryCluster, client: InMemoryClient
) -> None:
    """Programs that set the clocks make the leader's a twelfth faster, and the client's a twelfth
    slower.
    """
    client.result(LEASED)
    cluster.run(TTL_US * 13 // 11)
    assert stored(cluster.leader())


def test_the_keys_of_transactions_expire_one_by_one(
    cluster: InMemoryCluster, client: InMemoryClient, leader: Node
) -> None:
    client.command(leader, RaiseLevel(TIMED_TRANSACTIONS))
    client.execute(Transaction((), ((b"a", b"1"), (b"renewed", b"1")), (), TTL_MS))
    client.execute(Txn((), (PutKey(b"b", b"1"),), ttl_ms=TTL_MS))
    keys = (b"a", b"b", b"renewed")

    cluster.run(TTL_US - SECOND)
    assert all(map(leader.state.get, keys))
    client.execute(RenewTtl(b"renewed", b"1", TTL_MS))

    cluster.run(LATEST_US - TTL_US + SECOND)
    for node in cluster.nodes.values():
        assert list(filter(node.state.get, keys)) == [b"renewed"]


def test_a_renewed_key_lives_on(cluster: InMemoryCluster, client: InMemoryClient) -> None:
    """Each renewal begins the whole time again, and does not change the revision."""
    revision = client.result(LEASED).revision
    for _ in range(4):
        cluster.run(TTL_US - SECOND)
        assert client.result(RenewTtl(b"k", revision, TTL_MS)).outcome is Outcome.DONE
    cluster.run(TTL_US)
    assert stored(cluster.leader()) == Item(b"k", b"me", revision)
    cluster.run(LATEST_US - TTL_US)
    assert client.result(RenewTtl(b"k", revision, TTL_MS)).outcome is Outcome.DIFFERENT
    assert not stored(cluster.leader())


def test_a_shorter_time_to_live_counts_at_once(
    cluster: InMemoryCluster, client: InMemoryClient
) -> None:
    """The key does not live on until the end of the earlier, longer time."""
    client.result(LEASED._replace(ttl_ms=100 * TTL_MS))
    client.result(LEASED)
    cluster.run(LATEST_US)
    assert not stored(cluster.leader())


@pytest.mark.parametrize("change", [Put(b"k", b"it"), CompareAndSet(b"k", b"me", b"it")])
def test_an_ordinary_write_makes_the_key_stay(
    cluster: InMemoryCluster, client: InMemoryClient, change: Operation
) -> None:
    """The leader does not let it expire later."""
    client.result(LEASED)
    client.result(change)
    cluster.run(2 * LATEST_US)
    assert stored(cluster.leader())


def test_a_new_leader_begins_the_time_again(
    cluster: InMemoryCluster, client: InMemoryClient
) -> None:
    """It does not know how much of it is over. Keys that were written before are included."""
    client.result(LEASED)
    cluster.run(TTL_US * 9 // 10)
    old = cluster.leader()
    cluster.cut_off.add(old.name)
    cluster.run(ELECTION_US)
    cluster.run(TTL_US - ELECTION_US)
    assert stored(cluster.leader())
    cluster.run(LATEST_US)
    assert not stored(cluster.leader())
    # The old leader is behind, and can't have let the key expire by itself.
    assert stored(old)
    cluster.cut_off.clear()
    cluster.run(ELECTION_US)
    assert not stored(old)


def test_many_keys_are_read_and_expire_in_steps() -> None:
    """A new leader reads them page by page, and lets a limited number expire at a time."""
    steps: list[int] = []
    step = ttl_expiry.TtlExpiry.step

    def counted(self: ttl_expiry.TtlExpiry, now_us: int) -> tuple[list[Input], int]:
        proposed, work = step(self, now_us)
        steps.extend(len(each.commands) for each in proposed)
        return proposed, work

    with (
        mock.patch.multiple(ordered_records, BLOCK_KEYS_MAXIMUM=4),
        mock.patch.object(ttl_expiry.TtlExpiry, "step", counted),
    ):
        cluster = InMemoryCluster(3).create_cluster()
        client = cluster.connect()
        for number in range(40):
            client.result(LEASED._replace(key=b"%d" % number))
        cluster.cut_off.add(cluster.leader().name)
        cluster.run(ELECTION_US + LATEST_US)
        assert not cluster.leader().state.ttls.records
    assert sum(steps) == 40
    assert 1 < max(steps) < 20


def test_the_leader_tells_how_long_a_key_lives(
    cluster: InMemoryCluster, client: InMemoryClient, leader: Node
) -> None:
    """At most, if nobody renews it. Other replicas refuse the question."""
    client.result(LEASED)
    client.result(Put(b"stays", b""))
    cluster.run(4 * SECOND)
    (life,) = client.send(leader, LifetimeRequest(client.request(), b"k"))
    assert isinstance(life, LifetimeAnswer) and life.left_us is not None
    assert TTL_US - 4 * SECOND <= life.left_us <= LATEST_US - 4 * SECOND
    for key in (b"stays", b"absent"):
        (life,) = client.send(leader, LifetimeRequest(client.request(), key))
        assert isinstance(life, LifetimeAnswer) and life.left_us is None
    follower = cluster.follower()
    assert client.ask(follower, LifetimeRequest(client.request(), b"k"), RequestRefused)


def test_clients_cannot_let_a_key_expire(
    cluster: InMemoryCluster, client: InMemoryClient, leader: Node
) -> None:
    """Only a leader knows the time."""
    revision = client.result(LEASED).revision
    other = InMemoryClient(cluster)
    request = other.write(leader, {0: ExpireKey(b"k", revision)})
    (refused,) = other.send(leader, request)
    assert isinstance(refused, WriteRefused) and refused.reason is RefusalReason.INVALID
    cluster.run(SECOND)
    assert stored(cluster.leader())


def test_a_token_is_at_least_the_time_of_day(
    cluster: InMemoryCluster, client: InMemoryClient
) -> None:
    """So a new cluster, or one that lost writes, gives out higher ones. Two are never equal."""
    for number in range(3):
        client.result(LEASED._replace(token_minimum=0))
        item = stored(cluster.leader())
        assert item is not None and item.value == b"%d me" % (TIME_OF_DAY_US + number)
    client.result(LEASED._replace(token_minimum=2 * TIME_OF_DAY_US))
    item = stored(cluster.leader())
    assert item is not None and item.value == b"%d me" % (2 * TIME_OF_DAY_US)


def test_a_new_key_that_is_deleted_with_a_large_range_does_not_expire() -> None:
    """Both commands are applied in one iteration. Other keys still expire."""
    machine = enabled(HistoryLimits(single_deletions=1))
    expiry = ttl_expiry.TtlExpiry(machine, LogWork(1))
    expiry.lead()
    assert proposals(expiry, 0) == []
    execute(machine, *(LEASED._replace(key=key) for key in (b"k1", b"k2", b"k3", b"other")))
    execute(machine, DeletePrefix(b"k"))
    expiry.note_renewals(0)
    expired = [ttl_expiry.leader_command(ExpireKey(b"other", 6))]
    assert proposals(expiry, LATEST_US) == [CommandsProposed(ttl_expiry.PROPOSAL, expired)]


def test_the_leader_tells_how_far_no_key_has_a_time_to_live(
    client: InMemoryClient, leader: Node
) -> None:
    """It names no key of the system, and only the beginning of a long key."""
    for key in (b"k", SYSTEM_PREFIX + b"secret", b"x" * 1_000):
        client.result(LEASED._replace(key=key))
    bounds = {b"a": b"k", b"k": b"", b"l": SYSTEM_PREFIX, b"s": b"x" * 256, b"y": b"\xff" * 256}
    for key, bound in bounds.items():
        (life,) = client.send(leader, LifetimeRequest(client.request(), key))
        assert isinstance(life, LifetimeAnswer) and life.no_ttl_before == bound


@pytest.mark.parametrize("prefix", [b"", LOCK_PREFIX])
@pytest.mark.parametrize("steps", [1, 100], ids=["during", "after"])
def test_a_sweep_has_small_steps_and_changes_no_end(prefix: bytes, steps: int) -> None:
    """Keys expire on time, during the sweep and after it."""
    machine = one_replica().leader().state
    expiry = ttl_expiry.TtlExpiry(machine, mock.Mock(LogWork))
    expiry.lead()
    expiry.step(0)
    keys = [b"%b%d" % (prefix, number) for number in range(2_000)]
    for ttl_ms in (1_000 * TTL_MS, TTL_MS):
        for key in keys:
            machine.ttls.begin(key, 7, ttl_ms)
        expiry.note_renewals(0)
    for key in keys[1:]:
        machine.ttls.end(key)
    expiry.note_renewals(0)
    end_us = TTL_US * 6 // 5
    assert expiry.alarm.deadline_us() == 0
    for _ in range(steps):
        proposed, work = expiry.step(end_us - 1)
        assert not proposed and work <= SMALL_WORK + 1
    assert expiry.is_late(end_us + SECOND)
    if steps > 1:
        assert expiry._queue + expiry._lock_queue == [(end_us, keys[0])]
        assert list(expiry._ends) == list(expiry._queued) == keys[:1]
    (proposal,) = proposals(expiry, end_us)
    assert proposal.commands == [ttl_expiry.leader_command(ExpireKey(keys[0], 7))]


def test_a_sweep_waits_while_keys_are_due() -> None:
    machine = one_replica().leader().state
    expiry = ttl_expiry.TtlExpiry(machine, mock.Mock(LogWork))
    expiry.lead()
    expiry.step(0)
    for number in range(SMALL_WORK):
        machine.ttls.begin(b"due-%d" % number, 7, TTL_MS)
    for ttl_ms in range(10 * TTL_MS + 1_000, 10 * TTL_MS, -1):
        machine.ttls.begin(b"shortened", 7, ttl_ms)
        expiry.note_renewals(0)
    assert expiry._unswept
    with mock.patch.object(expiry, "_sweep", wraps=expiry._sweep) as sweep:
        while expiry.is_late(LATEST_US):
            assert not sweep.called
            expiry.step(LATEST_US)
        assert sweep.called


def test_a_former_leader_ends_its_sweep() -> None:
    machine = one_replica().leader().state
    expiry = ttl_expiry.TtlExpiry(machine, mock.Mock(LogWork))
    expiry.lead()
    expiry.step(0)
    for ttl_ms in range(TTL_MS + 1_000, TTL_MS, -1):
        machine.ttls.begin(b"shortened", 7, ttl_ms)
        expiry.note_renewals(0)
    assert expiry._unswept
    expiry.stop()
    assert not expiry.is_late(100 * TTL_US) and not expiry._unswept
