"""The leader refuses writes that add data beyond the limit, and no others."""

from dataclasses import dataclass
from itertools import count

import pytest

from raftudp.core.store.commands import CompareAndSet, Delete, Operation, Outcome, Put, Transaction
from raftudp.core.store.keys.commands import DeleteRange, GetRange, PutKey, Txn
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.formats.encoding.records import decode_command
from raftudp.formats.wire.admin_messages import RaiseLevel
from raftudp.formats.wire.client_messages import RefusalReason, WriteAnswer, WriteRefused
from raftudp.limits import (
    CERTIFICATE_REPORT_PREFIX,
    CODE_PREFIX,
    ETCD_GATEWAY_PREFIX,
    KEY_MEMORY_BYTES,
    LOGIN_RECORD_PREFIX,
    REQUEST_RECORD_PREFIX,
    SYSTEM_RESERVE_BYTES,
    TOKEN_MARK_PREFIX,
    TOKEN_RECORD_PREFIX,
    TRANSACTION_KEYS_MAXIMUM,
)
from raftudp.server.replica.guards.data_limit import DataLimit
from raftudp.server.replica.received import ReceivedRequest
from raftudp.server.runtime.log.data_warnings import DataWarnings, Fullness
from tests.core.store.restoring import state_with
from tests.in_memory_cluster import CLUSTER, InMemoryCluster

LIMIT = 20_000
VALUE = bytes(1_000)


class Writer:
    """A client with a session at the leader of a cluster with a small limit."""

    def __init__(self, limit: int = LIMIT) -> None:
        self.replicas = InMemoryCluster(3, data_bytes_maximum=limit).create_cluster()
        self.leader = self.replicas.leader()
        self.client = self.replicas.connect()

    def write(self, operation: Operation) -> Outcome | RefusalReason:
        """Send one operation, and return its outcome or the reason of its refusal."""
        (outcome,) = self.write_at_once([operation])
        return outcome

    def write_at_once(self, operations: list[Operation]) -> list[Outcome | RefusalReason]:
        """Send operations in one iteration; returns what happened to each."""
        numbered = dict(zip(self.client.sequences, operations, strict=False))
        outcomes: dict[int, Outcome | RefusalReason] = {}
        writes = [self.client.write(self.leader, {n: one}) for n, one in numbered.items()]
        answers = self.client.send(self.leader, *writes)
        self.replicas.run(0)  # long commands need several iterations, but no time
        for answer in answers + self.client.take(self.leader):
            if isinstance(answer, WriteRefused):
                outcomes.update(dict.fromkeys(answer.sequences, answer.reason))
            else:
                assert isinstance(answer, WriteAnswer)
                outcomes.update({result.sequence: result.outcome for result in answer.results})
        return [outcomes[number] for number in numbered]

    def fill(self) -> int:
        """Write new keys until one is refused. Returns how many there are."""
        for number in count():
            if self.write(Put(b"%04d" % number, VALUE)) is RefusalReason.STORE_FULL:
                return number
        raise AssertionError("unreachable")

    @property
    def used(self) -> int:
        return self.leader.replica.state_machine.memory_bytes


def test_a_full_store_takes_only_what_adds_no_data() -> None:
    """After a key was deleted, there is room for another one."""
    writer = Writer()
    keys = writer.fill()
    assert keys == LIMIT // (KEY_MEMORY_BYTES + 4 + len(VALUE))
    last_index = writer.leader.replica.last_applied
    assert writer.write(Put(b"new", VALUE)) is RefusalReason.STORE_FULL
    assert writer.leader.replica.last_applied == last_index, "a refused write is not in the log"
    assert writer.write(Put(b"0000", VALUE[::-1])) is Outcome.DONE
    assert writer.write(CompareAndSet(b"0000", VALUE, VALUE)) is Outcome.DONE
    assert writer.write(CompareAndSet(b"0000", None, VALUE * 9)) is Outcome.DIFFERENT
    assert writer.write(Put(b"0000", VALUE * 2)) is RefusalReason.STORE_FULL
    assert writer.write(Delete(b"0000")) is Outcome.DONE
    assert writer.write(Put(b"new", VALUE)) is Outcome.DONE
    assert writer.write(Put(b"0000", VALUE)) is RefusalReason.STORE_FULL


def test_the_keys_of_the_gateway_have_a_reserve() -> None:
    """Records of requests can't use up the room for tokens and sign-in codes."""
    writer = Writer()
    value = bytes(SYSTEM_RESERVE_BYTES // 5)
    writer.fill()
    done = Outcome.DONE
    full = RefusalReason.STORE_FULL
    records = [writer.write(Put(REQUEST_RECORD_PREFIX + b"%d" % n, value)) for n in range(3)]
    assert records == [done, done, full]
    assert writer.write(CompareAndSet(TOKEN_RECORD_PREFIX + b"a", None, value)) is done
    assert [writer.write(Put(CODE_PREFIX + key, value)) for key in (b"a", b"b")] == [done, full]
    assert writer.write(Put(b"new", b"")) is full


def test_the_records_of_servers_have_a_reserve() -> None:
    """A server that starts while the store is full must get into the list of members."""
    writer = Writer()
    writer.fill()
    for prefix in (ETCD_GATEWAY_PREFIX, CERTIFICATE_REPORT_PREFIX):
        assert writer.write(Put(prefix + b"a", bytes(200))) is Outcome.DONE
    assert writer.write(Put(b"new", b"")) is RefusalReason.STORE_FULL


def test_a_write_that_was_done_is_not_refused_when_it_is_repeated() -> None:
    """The client did not get the first answer."""
    writer = Writer()
    command = writer.client.write(writer.leader, {1: Put(b"first", VALUE)})
    next(writer.client.sequences)
    (first,) = writer.client.send(writer.leader, command)
    writer.fill()
    assert writer.client.send(writer.leader, command) == [first]


@pytest.mark.parametrize("size", [0, 1_000])
def test_a_burst_does_not_pass_the_limit(size: int) -> None:
    """Writes that are accepted and not applied yet count too."""
    writer = Writer()
    burst: list[Operation] = [Put(b"%04d" % number, bytes(size)) for number in range(500)]
    outcomes = writer.write_at_once(burst)
    assert set(outcomes) == {Outcome.DONE, RefusalReason.STORE_FULL}
    assert LIMIT // 2 < writer.used <= LIMIT


def test_writes_that_wait_for_a_majority_count() -> None:
    """They were accepted in earlier iterations."""
    writer = Writer()
    others = {name for name in writer.replicas.nodes if name != writer.leader.name}
    writer.replicas.cut_off = others
    for number in range(50):
        writer.client.execute(Put(b"%04d" % number, VALUE))
    writer.replicas.cut_off = set()
    writer.replicas.run(1_000_000)
    assert LIMIT // 2 < writer.used <= LIMIT


def test_pending_deletes_take_no_room() -> None:
    """Otherwise clients that all delete keys and then write would keep each other out."""
    writer = Writer()
    writer.fill()
    burst: list[Operation] = [Delete(b"%04d" % number) for number in range(1, 400)]
    outcomes = writer.write_at_once([*burst, Put(b"0000", VALUE), Delete(b"0000")])
    assert RefusalReason.STORE_FULL not in outcomes
    assert writer.write_at_once([*burst, Put(b"0000", VALUE)])[-1] is Outcome.DONE


def test_a_new_leader_counts_what_it_has_in_its_log() -> None:
    """The previous leader accepted these writes, and they are not applied yet."""
    writer = Writer()
    cluster = writer.replicas
    before = writer.leader
    first, second = (node for node in cluster.nodes.values() if node is not before)
    keys = writer.fill()
    for number in range(keys):
        writer.write(Delete(b"%04d" % number))
    cluster.run(1_000_000)
    # Both followers get the writes, and the leader hears nothing of it.
    for number in range(keys):
        write = writer.client.write(before, {1_000 + number: Put(b"%04d" % number, VALUE)})
        before.replica.handle(
            [], [ReceivedRequest(writer.client.origin, write, CLUSTER)], cluster.now_us
        )
    for addressed in before.addressed_messages:
        node = cluster.nodes[addressed.receiver.name]
        node.replica.handle([addressed], [], cluster.now_us)
    first.addressed_messages.clear()
    second.addressed_messages.clear()
    cluster.cut_off = {before.name}
    cluster.run(5_000_000)
    writer.leader = cluster.leader()
    assert writer.leader is not before
    writer.fill()
    assert LIMIT // 2 < writer.used <= LIMIT


@dataclass
class Log:
    """A log in which nothing is applied."""

    last_log_index: int = 0
    size_bytes: int = 0

    def log_bytes_after(self, index: int) -> int:
        """All of it."""
        assert index == 0
        return self.size_bytes


def test_a_leader_that_is_elected_again_counts_the_log_again() -> None:
    """In between it got the writes of another leader, and no request of a client."""
    log = Log()
    limit = DataLimit(LIMIT, ReplicatedState(decode_command), log)
    put = Put(b"k", VALUE)
    limit.begin_iteration(leads=True)
    assert limit.admits((bytes(16), 1, 1), put)
    limit.forget_all()
    log.last_log_index = 100
    log.size_bytes = LIMIT
    limit.begin_iteration(leads=True)
    assert not limit.admits((bytes(16), 1, 2), put)


def test_a_transaction_counts_as_a_whole() -> None:
    """It is refused only if it adds data in sum."""
    writer = Writer()
    writer.client.command(writer.leader, RaiseLevel(1))
    writer.fill()
    swap = Transaction((), ((b"new", VALUE),), (b"0000",))
    assert writer.write(swap) is Outcome.DONE
    more = Transaction((), ((b"0000", VALUE), (b"other", VALUE)), (b"new",))
    assert writer.write(more) is RefusalReason.STORE_FULL
    assert writer.write(more._replace(expected=((b"new", b"else"),))) is Outcome.DIFFERENT


def test_many_small_keys_in_transactions_do_not_pass_the_limit() -> None:
    """Such a transaction is much smaller in the log than the memory that its keys take."""
    limit = 3 * KEY_MEMORY_BYTES * TRANSACTION_KEYS_MAXIMUM
    writer = Writer(limit)
    writer.client.command(writer.leader, RaiseLevel(1))
    burst: list[Operation] = [
        Transaction(
            (),
            tuple((b"%d-%d" % (number, key), b"") for key in range(TRANSACTION_KEYS_MAXIMUM)),
            (),
        )
        for number in range(6)
    ]
    outcomes = writer.write_at_once(burst)
    assert outcomes.count(RefusalReason.STORE_FULL) == 4
    assert writer.used <= limit
    # The refused ones left nothing behind that would count.
    assert writer.write(Delete(b"0-0")) is Outcome.DONE
    assert writer.write(Transaction((), ((b"a", b""),), ())) is Outcome.DONE


def test_a_follower_applies_what_its_own_limit_would_refuse() -> None:
    """Only the leader's limit counts, so replicas with different limits hold the same data."""
    writer = Writer()
    nodes = writer.replicas.nodes.values()
    for node in nodes:
        if node is not writer.leader:
            node.replica.limit_data(1)
    assert writer.write(Put(b"k", VALUE)) is Outcome.DONE
    writer.replicas.run(1_000_000)
    assert [node.replica.state_machine.size_bytes for node in nodes] == [1 + len(VALUE)] * 3


def test_only_a_leader_says_that_the_store_is_full() -> None:
    """The client must turn to the leader, which may have a higher limit."""
    writer = Writer()
    writer.client.command(writer.leader, RaiseLevel(1))
    follower = writer.replicas.follower()
    follower.replica.limit_data(1)
    for operation in (Put(b"k", VALUE), Transaction((), ((b"k", VALUE),), ())):
        write = writer.client.write(follower, {1: operation})
        refused = writer.client.ask(follower, write, WriteRefused)
        assert refused.reason is RefusalReason.NOT_LEADER


def test_each_change_of_the_fullness_is_logged_once() -> None:
    """At 80 percent, at the limit, and when there is room again."""
    warnings = DataWarnings()
    steps = [
        (79, 0, Fullness.NORMAL),
        (80, 0, Fullness.NEARLY_FULL),
        (76, 0, Fullness.NEARLY_FULL),
        (98, 1, Fullness.FULL),
        (98, 5, Fullness.FULL),
        (97, 5, Fullness.FULL),
        (90, 5, Fullness.NEARLY_FULL),
        (100, 5, Fullness.FULL),
        (50, 5, Fullness.NORMAL),
        (60, 6, Fullness.FULL),  # one very large value was refused
        (60, 6, Fullness.FULL),
        (30, 6, Fullness.NORMAL),
    ]
    before = Fullness.NORMAL
    for memory_bytes, refused, expected in steps:
        assert warnings.update(memory_bytes, 100, refused) is (expected is not before)
        assert warnings.fullness is expected
        before = expected


def test_access_can_be_ended_in_a_full_store() -> None:
    """Records of logins can't use up the room that the removal of a token needs."""
    writer = Writer()
    value = bytes(SYSTEM_RESERVE_BYTES // 3)
    writer.fill()
    records = [writer.write(Put(LOGIN_RECORD_PREFIX + key, value)) for key in (b"a", b"b")]
    assert records == [Outcome.DONE, RefusalReason.STORE_FULL]
    assert writer.write(CompareAndSet(TOKEN_MARK_PREFIX + b"a", None, value)) is Outcome.DONE


def test_only_a_deletion_makes_room_in_a_transaction() -> None:
    state = state_with(Put(b"a", VALUE))
    put = PutKey(b"b", VALUE)
    assert state.growth_of(Txn((), (DeleteRange(b"a"), put))) <= 0
    for step in (GetRange(b"a"), PutKey(b"a", keeps_value=True)):
        assert state.growth_of(Txn((), (step, put))) >= len(VALUE)
