"""The leader tells clients that wait for a lock whose turn it is."""

from itertools import product

import pytest

from raftudp.core.consensus.state import NEVER
from raftudp.core.store.commands import Delete, Outcome, Put, PutWithTtl, Transaction
from raftudp.core.store.keys.changes import Loss, Place
from raftudp.core.store.keys.history import HistoryLimits
from raftudp.formats.wire.client_messages import (
    Answer,
    Called,
    LockTurn,
    LockWait,
    RefusalReason,
    RequestRefused,
    WatchPage,
    WriteAnswer,
    WriteResult,
)
from raftudp.limits import WATCHES_MAXIMUM
from raftudp.server.replica.received import Origin
from raftudp.server.replica.requests.lock_queues import (
    ATTEMPT_US,
    CONTENDED_US,
    KEPT_US,
    LockQueues,
)
from raftudp.server.replica.requests.watch_requests import TICK_US
from tests.core.store.applying import SHORT_HISTORY
from tests.in_memory_cluster import (
    ELECTION_US,
    InMemoryClient,
    InMemoryCluster,
    Node,
    only,
)
from tests.server.replica.watched_store import SECOND, WatchedStore

KEY = b"raftudp/lock/a"
TAKEN = Put(KEY, b"1 me")
FREE = Delete(KEY)
ATTEMPT = PutWithTtl(KEY, b"me", 10_000, 0, 1)
RELEASE = Transaction((), (), (KEY,))


class Leader(WatchedStore):
    """A store with a lock that is taken, and with queues in place of watches."""

    def __init__(self, limits: HistoryLimits | None = None) -> None:
        super().__init__(limits)
        self.watches = self.queues = LockQueues(self.machine, self.responses, self.budget)
        self.change(TAKEN)

    def wait(self, number: int, after: int, wait_ms: int = 1_000) -> list[Answer]:
        """A client, known by the number, waits since this revision."""
        return self.ask(LockWait(number, KEY, after, wait_ms))

    def _answer_requests(self) -> None:
        self.queues.answer(self.budget.share // 4, self.now_us)


def test_the_client_that_has_waited_for_longest_is_told() -> None:
    """Not the one that asked first: each asks again from time to time."""
    leader = Leader()
    assert [leader.wait(*client) for client in ((1, 30), (2, 10), (3, 20))] == [[], [], []]
    assert leader.change(FREE) == [LockTurn(2)]
    assert leader.change(TAKEN) == []
    assert leader.run_for(ATTEMPT_US + TICK_US) == []
    assert leader.change(FREE) == [LockTurn(3)]


def test_a_client_that_does_not_try_is_followed_by_the_next() -> None:
    """It may have died since it asked."""
    leader = Leader()
    for number in (1, 2, 3):
        leader.wait(number, number)
    assert leader.change(FREE) == [LockTurn(1)]
    assert leader.run_for(ATTEMPT_US - 1) == []
    assert leader.run_for(TICK_US) == [LockTurn(2)]
    leader.change(TAKEN)
    assert leader.run_for(SECOND // 2) == []


def test_a_client_is_told_at_once_if_the_lock_is_free() -> None:
    """The lock was released before it asked. Another client is not told at the same time."""
    leader = Leader()
    leader.change(FREE)
    assert leader.wait(1, 1) == [LockTurn(1)]
    assert leader.wait(2, 2) == []
    assert leader.run_for(ATTEMPT_US + TICK_US) == [LockTurn(2)]


def test_a_release_is_found_although_the_history_does_not_have_it() -> None:
    """The history may have dropped it within one iteration."""
    leader = Leader(SHORT_HISTORY)
    leader.wait(1, 1)
    assert leader.change(*[Put(b"other", b"")] * 20) == []
    assert leader.change(FREE, *[Put(b"other", b"")] * 20) == [LockTurn(1)]


def test_the_next_client_is_told_before_the_release_is_committed() -> None:
    """Its attempt comes after the release in the log. When that is applied, nobody else is told."""
    leader = Leader()
    leader.wait(1, 1)
    leader.wait(2, 2)
    leader.queues.expect_releases((b"other", KEY), leader.now_us)
    assert leader.answer() == [LockTurn(1)]
    assert leader.change(FREE) == []


def test_a_release_ends_the_time_for_an_attempt() -> None:
    """The client has had its turn, so a client that asks later does not wait for it."""
    leader = Leader()
    for number in range(3):
        leader.queues.expect_releases((KEY,), leader.now_us)
        leader.change(FREE)
        assert leader.wait(number, number) == [LockTurn(number)]
        leader.change(TAKEN)


@pytest.mark.parametrize("wait_ms", [0, 1_000])
def test_waiting_ends(wait_ms: int) -> None:
    """The client learns that it is not its turn yet. A client that disappears leaves nothing."""
    leader = Leader()
    answers = leader.wait(1, 7, wait_ms) or leader.run_for(SECOND + TICK_US)
    assert answers == [WatchPage(1, Loss.NONE, 7, Place(7), b"")]
    assert leader.change(FREE) == []
    leader.run_for(KEPT_US + TICK_US)
    assert not leader.queues.by_key and leader.queues.alarm.deadline_us() == NEVER


def test_a_repeated_request_has_one_answer() -> None:
    """The later one counts."""
    leader = Leader()
    for _ in range(3):
        assert leader.wait(1, 1) == []
    assert leader.change(FREE) == [LockTurn(1)]
    assert leader.run_for(2 * SECOND) == []


def test_the_lock_is_never_left_free() -> None:
    """The next client is told at once, however long the lock has been wanted."""
    leader = Leader()
    for number in range(8):
        leader.wait(number, 1, 10_000)
    leader.run_for(6 * SECOND)
    assert leader.change(FREE) == [LockTurn(0)]
    leader.change(TAKEN)
    leader.run_for(ATTEMPT_US)
    assert leader.change(FREE) == [LockTurn(1)]


def test_a_leader_has_room_for_a_limited_number_of_clients() -> None:
    """Further ones are refused."""
    leader = Leader()
    for number in range(WATCHES_MAXIMUM):
        leader.queues.receive(Origin(("a", 1), number.to_bytes(16)), LockWait(1, KEY, 1, 1), 0)
    refused = only(leader.wait(WATCHES_MAXIMUM, 1)[-1:], RequestRefused)
    assert refused.reason is RefusalReason.OVERLOADED


def test_only_the_leader_has_queues(cluster: InMemoryCluster, client: InMemoryClient) -> None:
    """Another replica names the leader. A leader that is cut off sends its clients away."""
    leader = cluster.leader()
    follower = cluster.follower()
    client.execute(TAKEN)
    cluster.run(ELECTION_US)
    after = leader.replica.last_applied
    waits = LockWait(1, KEY, after, 10_000)
    assert client.send(leader, waits) == []
    assert client.ask(follower, waits, RequestRefused).leader.name == leader.name
    answers = client.execute(FREE)
    assert LockTurn(1) in answers and len(answers) == 2
    cluster.run(SECOND)

    client.execute(TAKEN)
    assert client.send(leader, waits) == []
    cluster.cut_off.add(leader.name)
    cluster.run(2 * ELECTION_US)
    assert only(client.take(leader), RequestRefused)


def test_a_release_says_if_nobody_wants_the_lock(
    cluster: InMemoryCluster, client: InMemoryClient, leader: Node
) -> None:
    """Its client may then take it again without asking for its turn."""

    def is_unwanted() -> bool:
        return Called in map(type, client.execute(RELEASE))

    client.execute(ATTEMPT)
    assert is_unwanted()
    for _ in range(2):
        client.execute(ATTEMPT)
    assert not is_unwanted(), "the client whose attempt has failed is not in the queue yet"
    cluster.run(CONTENDED_US)
    client.execute(ATTEMPT)
    client.send(leader, LockWait(1, KEY, 1, 1_000))
    assert not is_unwanted()
    client.execute(ATTEMPT)
    assert is_unwanted()


def test_only_recent_failed_attempts_are_kept() -> None:
    """One lock is wanted all the time, and each other one once."""
    queues = Leader().queues
    for number in range(9):
        now_us = number * CONTENDED_US * 2 // 3
        for key in (KEY, KEY + b"%d" % number):
            queues.note_failed_attempt(key, now_us)
            assert queues.is_wanted(key, now_us)
        assert len(queues._failed_us) <= 3


def test_a_repeated_attempt_gets_its_own_token_or_none(
    cluster: InMemoryCluster, client: InMemoryClient, leader: Node
) -> None:
    """Whatever has happened to the lock since its answer was lost."""
    other = cluster.connect()
    for meanwhile in product((RELEASE, ATTEMPT, TAKEN, Put(b"other", b"")), repeat=2):
        other.execute(FREE)
        attempt = {next(client.sequences): ATTEMPT}
        first = client.ask(leader, client.write(leader, attempt), Called)
        assert first.data == cluster.value(KEY)
        other.execute(*meanwhile)
        again = client.send(leader, client.write(leader, attempt))
        plain = WriteResult(first.sequence, Outcome.DONE, first.revision)
        assert again in ([first], [WriteAnswer(client.client_id, (plain,))]), meanwhile


def test_no_deadline_is_left_without_a_queue() -> None:
    """It would never be met, and the event loop would not rest."""
    leader = Leader()
    leader.wait(1, 1, 0)
    leader.wait(1, 1, 10_000)
    leader.wait(1, 1, 100)
    leader.run_for(2 * SECOND)
    assert not leader.queues.by_key and leader.queues.alarm.deadline_us() == NEVER


def test_the_deadline_of_a_removed_queue_does_not_disturb_another_lock() -> None:
    """The client has repeated its request with a shorter time."""
    leader = Leader()
    leader.change(Put(KEY + b"2", b"1 me"))
    leader.ask(LockWait(2, KEY + b"2", 1, 5_000))
    leader.wait(1, 1, 3_000)
    leader.wait(1, 1, 100)
    assert leader.run_for(4 * SECOND) == [WatchPage(1, Loss.NONE, 1, Place(1), b"")]
    assert leader.run_for(2 * SECOND) == [WatchPage(2, Loss.NONE, 1, Place(1), b"")]


@pytest.mark.parametrize("copy_ms", [990, 1_010])
def test_a_copy_of_a_wait_that_has_had_its_turn_takes_no_place(copy_ms: int) -> None:
    """Three tasks of one client wait. The longer copy is an original that was overtaken."""
    leader = Leader()
    for number in (1, 2, 3):
        leader.wait(number, number)
    for number in (1, 2):
        assert leader.change(FREE) == [LockTurn(number)]
        leader.change(TAKEN)
        leader.run_for(ATTEMPT_US + TICK_US)
    assert leader.wait(1, 1, copy_ms) == [LockTurn(1)]
    assert leader.change(FREE) == [LockTurn(3)]


def test_a_late_copy_of_a_wait_whose_time_was_up_takes_no_place() -> None:
    leader = Leader()
    leader.wait(1, 1, 100)
    leader.wait(2, 2)
    only(leader.run_for(100_000 + TICK_US), WatchPage)
    leader.wait(1, 1, 90)
    assert leader.change(FREE) == [LockTurn(2)]


def test_a_busy_queue_forgets_old_turns() -> None:
    leader = Leader()
    leader.change(FREE)
    for number in range(1, 20):
        assert leader.wait(number, number) == [LockTurn(number)]
        leader.run_for(KEPT_US // 2)
    assert len(leader.queues.by_key[KEY].turns) == 2
