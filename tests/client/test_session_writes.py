"""Writes are sent to the leader, run exactly once, and need few datagrams."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from raftudp.client.requests import Get
from raftudp.client.results import Deleted, Found, Swapped, Written
from raftudp.client.session import request_transport
from raftudp.core.store.commands import CompareAndSet, Delete, OpenSession, Outcome, Put
from raftudp.core.store.keys.items import Item
from raftudp.errors import ClientError, InvalidRequest, NotDone
from raftudp.formats.encoding.records import decode_command
from raftudp.formats.wire import client_messages as messages
from raftudp.formats.wire.client_messages import (
    Answer,
    GetResult,
    Hello,
    Read,
    ReadAnswer,
    Write,
    WriteResult,
)
from raftudp.limits import KEY_BYTES_MAXIMUM, MIB, SESSION_OUTSTANDING_MAXIMUM, VALUE_BYTES_MAXIMUM
from tests.client.world import (
    MS,
    SECOND,
    SessionWorld,
    expect,
    for_kind,
    ignores,
    once,
    opened,
    refusal_of,
)


def test_results_of_writes() -> None:
    """Put, delete and compare-and-set return the revision and the outcome."""
    world = SessionWorld()
    put = expect(world.ask(Put(b"a", b"1")), Written)
    assert put.request_id == b"clie".hex() + "-1"
    assert world.ask(Get(b"a")) == Found(Item(b"a", b"1", put.revision), put.revision)
    expect(world.ask(CompareAndSet(b"a", b"1", b"2")), Swapped, swapped=True)
    expect(world.ask(CompareAndSet(b"a", None, b"3")), Swapped, swapped=False)
    expect(world.ask(Delete(b"a")), Deleted, found=True)
    expect(world.ask(Delete(b"a")), Deleted, found=False)


def test_a_session_is_opened_once() -> None:
    """All its writes use the same opening."""
    world = SessionWorld()
    for number in range(20):
        world.ask(Put(b"k", b"%d" % number))
    openings = [c for c in world.state.applied if isinstance(c.operation, OpenSession)]
    assert len(openings) == 1
    assert [c.sequence for c in world.state.applied[1:]] == list(range(1, 21))


def test_writes_of_one_iteration_are_sent_together() -> None:
    """A hundred small writes need far fewer than a hundred datagrams."""
    world = SessionWorld()
    world.ask(Put(b"a", b"1"))
    before = len(world.received(Write))
    handles = [world.submit(Put(b"key-%d" % n, b"value")) for n in range(100)]
    world.run(lambda: all(handle in world.completed for handle in handles))
    later = world.received(Write)[before:]
    assert sum(len(write.commands) for write in later) == 100
    assert len(later) <= 10


@pytest.mark.parametrize("operation", [Put(b"a", b"1"), Get(b"a")])
def test_a_slow_leader_is_not_asked_twice_each_time(operation: Put | Get) -> None:
    """The client measures how long answers take. Repetitions would only delay them more."""
    world = SessionWorld(delay_us=(80 * MS, 90 * MS))
    for _ in range(5):
        world.ask(operation)
    before = world.datagrams
    for _ in range(20):
        world.ask(operation)
    assert world.datagrams - before == 20


def test_each_silent_leader_is_replaced_equally_fast() -> None:
    """The search for a leader does not count in the measured time of answers."""
    world = SessionWorld()
    for leader in ("ss-0", "ss-1"):
        world.state.leader = leader
        world.ask(Put(b"a", b"1"))
        world.ask(Put(b"a", b"2"))
        world[leader].is_up = False
        world.state.leader = "ss-2"
        began_us = world.now_us
        world.ask(Put(b"a", b"3"))
        assert world.now_us - began_us < 150 * MS
        world[leader].is_up = True


def test_gets_of_one_iteration_are_sent_together() -> None:
    """Many gets become few Reads. Each has its own number and answer."""
    world = SessionWorld()
    world.ask(Put(b"a", b"1"))
    handles = [world.submit(Get(b"a" if n % 2 else b"b")) for n in range(50)]
    world.run(lambda: all(handle in world.completed for handle in handles))
    assert len(world.received(Read)) <= 3
    values = [world.completed[handle] for handle in handles]
    assert [isinstance(v, Found) and v.item is not None for v in values] == [
        bool(n % 2) for n in range(50)
    ]


def test_the_number_of_outstanding_writes_is_limited() -> None:
    """The store keeps only so many results, counted from the lowest incomplete write."""
    world = SessionWorld()
    world.ask(Put(b"a", b"1"))
    world["ss-0"].script = ignores(Write)
    for _ in range(SESSION_OUTSTANDING_MAXIMUM + 50):
        world.submit(Put(b"k", b"v"), 60 * SECOND)
    world.run_for(50 * MS)
    sent = {c for write in world.received(Write) for c in write.commands}
    assert len(sent) == 2 + SESSION_OUTSTANDING_MAXIMUM
    world["ss-0"].script = lambda _: None
    world.run(lambda: len(world.completed) == SESSION_OUTSTANDING_MAXIMUM + 51)
    assert all(isinstance(value, Written) for value in world.completed.values())


def test_a_leader_that_is_not_in_the_list_is_found() -> None:
    """A hint may have an address that the user didn't give."""
    world = SessionWorld(configured=("host-1:6000",))
    assert isinstance(world.ask(Put(b"a", b"1"), SECOND), Written)


def test_hints_are_followed_at_once() -> None:
    """If the new leader is known, no request waits for a timer."""
    world = SessionWorld()
    world.ask(Put(b"a", b"1"))
    world.state.leader = "ss-1"
    before_us = world.now_us
    assert isinstance(world.ask(Put(b"a", b"2")), Written)
    assert world.now_us - before_us < 10 * MS


def test_two_servers_that_name_each_other_are_not_asked_without_end() -> None:
    """They cost a few messages in each round."""
    world = SessionWorld(2)

    def naming(other: str) -> None:
        me = "ss-1" if other == "ss-0" else "ss-0"
        hint = messages.LeaderHint(other, world[other].address)

        def script(request: messages.Request) -> list[messages.Answer] | None:
            if isinstance(request, Hello):
                return [
                    messages.HelloAnswer(
                        request.request, world[me].process, hint, True, messages.PROTOCOL, 0
                    )
                ]
            if isinstance(request, Read):
                return [refusal_of(request, messages.RefusalReason.NOT_LEADER, hint)]
            return None

        world[me].script = script

    naming("ss-0")
    naming("ss-1")
    world.ask(Get(b"a"), 2 * SECOND)
    assert world.datagrams < 300


def test_a_silent_leader_is_replaced_by_the_next_one() -> None:
    """The write is sent to the new leader as soon as that one is known."""
    world = SessionWorld()
    world.ask(Put(b"a", b"1"))
    world["ss-0"].is_up = False
    handle = world.submit(Put(b"a", b"2"))
    world.run_for(500 * MS)
    world.state.leader = "ss-2"
    before_us = world.now_us
    assert isinstance(world.outcome(handle), Written)
    assert world.now_us - before_us < SECOND


def test_a_restarted_leader_is_asked_who_it_is() -> None:
    """A write that names the earlier process is refused, and then sent to the new one."""
    world = SessionWorld()
    world.ask(Put(b"a", b"1"))
    world["ss-0"].restart()
    assert isinstance(world.ask(Put(b"a", b"2")), Written)
    assert world.ask(Get(b"a")) == Found(Item(b"a", b"2", 3), 3)


def test_a_write_waits_for_a_leader() -> None:
    """It is not sent to servers that don't lead. One whose time ends meanwhile is never sent."""
    world = SessionWorld()
    world.state.leader = None
    handle = world.submit(Put(b"a", b"1"))
    assert isinstance(world.ask(Put(b"b", b"2"), 2 * SECOND), NotDone)
    assert not world.received(Write)
    world.state.leader = "ss-1"
    assert isinstance(world.outcome(handle), Written)
    assert world.state.machine.get(b"b") is None


def test_a_server_without_a_leader_is_asked_again_after_a_pause() -> None:
    """The client does not ask all the time."""
    world = SessionWorld()
    world.state.leader = None
    world.ask(Put(b"a", b"1"), 2 * SECOND)
    assert world.datagrams < 60


@settings(max_examples=30, deadline=None)
@given(seed=st.integers(0, 2**32), loss=st.sampled_from([0.05, 0.2, 0.5]))
def test_all_writes_end_exactly_once_on_a_bad_network(seed: int, loss: float) -> None:
    """Lost, repeated and reordered datagrams delay writes.

    Each write takes effect once and in order.
    """
    world = SessionWorld(seed=seed, loss=loss, doubling=0.2, delay_us=(200, 30 * MS))
    handles = [world.submit(Put(b"%d" % n, b"%d" % n), 600 * SECOND) for n in range(30)]
    world.run_for(300 * MS)
    world.state.leader = "ss-1"
    handles += [world.submit(Put(b"%d" % n, b"%d" % n), 600 * SECOND) for n in range(30, 40)]
    world.run(lambda: len(world.completed) == 40)
    values = [world.completed[handle] for handle in handles]
    assert all(isinstance(value, Written) for value in values)
    revisions = {value.revision for value in values if isinstance(value, Written)}
    assert len(revisions) == 40
    items = list(world.state.machine.store.items())
    assert {item.revision for item in items} == revisions


@pytest.mark.thorough
@pytest.mark.parametrize("loss", [0.0, 0.05])
def test_the_largest_value(loss: float) -> None:
    """A value of 1 MiB is written and read in parts, with losses in both directions."""
    world = SessionWorld(loss=loss, doubling=loss)
    value = bytes(range(256)) * (MIB // 256)
    key = b"k" * KEY_BYTES_MAXIMUM
    assert isinstance(world.ask(Put(key, value), 60 * SECOND), Written)
    found = expect(world.ask(Get(key), 60 * SECOND), Found)
    assert found.item.value == value
    swapped = expect(world.ask(CompareAndSet(key, value, value[::-1]), 60 * SECOND), Swapped)
    assert swapped.swapped
    assert {command.sequence for command in world.state.applied} == {0, 1, 2}


def test_many_large_writes_take_turns() -> None:
    """Only a few are sent at the same time, and all end."""
    world = SessionWorld(loss=0.02)
    for number in range(8):
        world.submit(Put(b"%d" % number, bytes(100_000)), 60 * SECOND)
    small = world.submit(Put(b"small", b"1"), 60 * SECOND)
    world.run(lambda: small in world.completed)
    assert len(world.completed) < 5
    world.run(lambda: len(world.completed) == 9)
    assert all(isinstance(value, Written) for value in world.completed.values())


@pytest.mark.parametrize(
    "operation",
    [
        Put(b"", b""),
        Put(b"k" * (KEY_BYTES_MAXIMUM + 1), b""),
        Put(b"k", bytes(VALUE_BYTES_MAXIMUM + 1)),
        Get(b""),
        Delete(b"k" * (KEY_BYTES_MAXIMUM + 1)),
        CompareAndSet(b"k", bytes(VALUE_BYTES_MAXIMUM + 1), b""),
    ],
)
def test_what_no_replica_would_take_is_refused_before_it_is_sent(operation: Put) -> None:
    """A key or value that is too large raises an exception, and no datagram is sent."""
    world = SessionWorld()
    with pytest.raises(InvalidRequest):
        world.submit(operation)
    assert world.session.next_deadline() is None
    assert world.session.take_outgoing(world.now_us) == []


def test_many_writes_cost_the_next_one_nothing() -> None:
    """Completed writes are skipped as a group, not one by one."""
    world = SessionWorld()
    for number in range(50):
        world.ask(Put(b"k", b"%d" % number))
    steps = 0
    session = world.session._writes._current

    class Counted(dict[int, object]):
        def __contains__(self, key: object) -> bool:
            nonlocal steps
            steps += 1
            return super().__contains__(key)

    session.pending = Counted()
    assert isinstance(world.ask(Delete(b"k")), Deleted)
    assert steps < 10


def test_an_idle_client_is_silent() -> None:
    """If no caller waits for a write, the opening of its session is not repeated either."""
    world = SessionWorld()
    world["ss-0"].script = ignores(Write)
    assert isinstance(world.ask(Put(b"a", b"1"), SECOND // 2), ClientError)
    world.run_for(5 * SECOND)
    before = world.datagrams
    world.run_for(60 * SECOND)
    assert world.datagrams == before


def test_a_late_answer_of_another_kind_is_ignored() -> None:
    """Writes and reads are numbered separately. So a read that was answered twice may have the
    number of the next write, and the other way round.
    """
    world = SessionWorld()
    for _ in range(2):
        assert isinstance(world.ask(Put(b"k", b"old")), Written)

    def as_read(write: Write) -> list[Answer]:
        sequence = decode_command(write.commands[0]).sequence
        return [ReadAnswer(1, (GetResult(sequence, b"old", 1),))]

    def as_write(read: Read) -> list[Answer]:
        result = WriteResult(read.gets[0].request, Outcome.DONE, 1)
        return [messages.WriteAnswer(world.state.applied[-1].client_id, (result,))]

    world["ss-0"].script = once(for_kind(Write, as_read))
    assert isinstance(world.ask(Put(b"k", b"new")), Written)
    world["ss-0"].script = once(for_kind(Read, as_write))
    found = world.ask(Get(b"k"))
    assert isinstance(found, Found) and found.item is not None
    assert found.item.value == b"new"


def test_large_writes_wait_for_room(monkeypatch: pytest.MonkeyPatch) -> None:
    """Small ones pass them meanwhile. Each one is executed once."""
    monkeypatch.setattr(request_transport, "TRANSFER_BYTES_PER_PEER_MAXIMUM", 40_000)
    world = opened()
    puts = [*(Put(b"%d" % number, bytes(30_000)) for number in range(5)), Put(b"small", b"")]
    handles = [world.submit(put) for put in puts]
    *large, small = (expect(world.outcome(handle), Written).revision for handle in handles)
    assert large == sorted(large) and small < large[-1]
    assert sorted(command.operation for command in world.state.applied[2:]) == puts
