"""A client and replicas that have too much work. Time is simulated, and messages are counted."""

import gc
import weakref
from collections import Counter
from itertools import chain, pairwise

import pytest

from raftudp.client import calls
from raftudp.client.requests import (
    LONG_VALUE_BYTES,
    ClientOperation,
    Get,
    ListKeys,
    Question,
    ReadChanges,
)
from raftudp.client.results import Changes, Listing, Renewed, Transacted, Written
from raftudp.client.session.writes import LONG_WRITES_MINIMUM
from raftudp.core.congestion.repetitions import CREDITS_MAXIMUM
from raftudp.core.store.commands import Put, RenewTtl, Transaction
from raftudp.errors import ClientError, NoAnswer, NotDone
from raftudp.formats.encoding.records import decode_command
from raftudp.formats.wire.client_messages import (
    NO_PROCESS,
    Answer,
    Hello,
    LeaseRequest,
    RangePages,
    Read,
    RefusalReason,
    RenewLeases,
    Request,
    Watch,
    Write,
    renewal_of,
)
from raftudp.limits import LIST_ITEMS_MAXIMUM, LONG_CALLS_AT_A_TIME
from tests.client.load import busy, done_since, errors, keep_running, offer, world_with_slow_lists
from tests.client.world import CLUSTER, MS, SECOND, expect, for_kind, opened, refuses

pytestmark = pytest.mark.thorough

PUT = Put(b"a", b"1")
GET = Get(b"a")
WATCH = ReadChanges(b"quiet", CLUSTER, 2, 1_000)


@pytest.mark.parametrize("patience_s", [0, 2])
@pytest.mark.parametrize(("operation", "rate"), [(PUT, 30), (PUT, 200), (GET, 30)])
def test_ten_times_the_load_completes_most_of_the_best_rate(
    operation: ClientOperation, rate: int, patience_s: int
) -> None:
    """Also long after the first timeouts, and if callers cancel their calls before the timeout."""
    world = busy(rate)
    offer(world, operation, 10 * rate, 12, patience_s)
    since_us = world.now_us
    offer(world, operation, 10 * rate, 12, patience_s)
    assert done_since(world, since_us) >= 0.7 * 12 * rate


@pytest.mark.parametrize("operation", [PUT, GET])
def test_new_calls_do_not_wait_for_the_backlog(operation: ClientOperation) -> None:
    """Two seconds after an overload. The backlog would take until its timeouts."""
    world = busy(1_000)
    offer(world, operation, 5_000, 2)
    offer(world, operation, 100, 2)
    later = offer(world, operation, 100, 1)
    world.run_for(2 * SECOND)
    assert not any(isinstance(world.completed[handle], ClientError) for handle in later)
    assert max(world.ended_us[handle] - began_us for handle, began_us in later.items()) < 2 * SECOND


@pytest.mark.parametrize(
    "long_write",
    [
        Transaction((), tuple((b"%d" % number, b"") for number in range(300)), ()),
        Put(b"large", bytes(LONG_VALUE_BYTES)),
    ],
    ids=["transaction", "value"],
)
def test_long_writes_are_sent_a_few_at_a_time(long_write: ClientOperation) -> None:
    """A small write is sent at once, and in another message."""
    world = busy(1_000)
    assert isinstance(world.ask(Transaction((), ((b"a", b""),), ())), Transacted)
    writes: list[list[int]] = []

    def note(request: Request) -> list[Answer] | None:
        if not isinstance(request, Write):
            return None
        assert len({len(data) > 1_000 for data in request.commands}) == 1
        writes.append([decode_command(data).sequence for data in request.commands])
        return []

    for replica in world.replicas.values():
        replica.script = note
    for operation in [long_write] * 20 + [PUT]:
        world.submit(operation)
    world.run_for(2 * SECOND)
    assert len(set(chain(*writes))) == LONG_WRITES_MINIMUM + 1


def test_callers_that_wait_for_their_answers_all_get_them() -> None:
    """Those that were just served do not keep the others from their turn."""
    world = busy(1_000)
    keep_running(world, PUT, 4_000, 15)
    assert not errors(world)
    assert done_since(world, 0) >= 14_000


def test_a_burst_is_sent_in_its_order() -> None:
    """Also if it takes seconds."""
    world = busy(1_000, delay_us=(300, 300))
    handles = [world.submit(Put(b"a", b"%d" % number)) for number in range(4_000)]
    world.run(lambda: len(world.ended_us) == len(handles))
    assert list(world.completed)[1:] == handles


@pytest.mark.parametrize("operation", [PUT, GET, ListKeys(b"a")])
def test_a_stalled_leader_gets_few_repetitions(operation: ClientOperation) -> None:
    """It answers Hello. The followers get no requests, and few Hellos."""
    world = opened()
    world.change(script=lambda request: None if isinstance(request, Hello) else [])
    for _ in range(5_000):
        world.submit(operation)
    world.run_for(8 * SECOND)
    probes = [write for write in world.received(Write) if write.process == NO_PROCESS]
    assert len(probes) <= CREDITS_MAXIMUM
    asked = sum(len(write.commands) for write in world.received(Write) if write not in probes)
    asked += sum(len(read.gets) for read in world.received(Read)) + len(world.received(RangePages))
    first = 256 if isinstance(operation, ListKeys) else 1_024
    assert first < asked < first + 600
    assert all(isinstance(request, Hello) for request in world["ss-1"].received)
    assert len(world["ss-1"].received) < 40


@pytest.mark.parametrize(("operation", "kind"), [(PUT, NotDone), (GET, NoAnswer)])
def test_a_call_that_was_never_sent_names_the_overload(
    operation: ClientOperation, kind: type
) -> None:
    """For a write, the caller knows that it is not done."""
    world = busy(10)
    handles = [world.submit(operation) for _ in range(2_000)]
    expect(world.outcome(handles[-1]), kind, "the cluster is overloaded", "Make fewer calls")


@pytest.mark.parametrize("operation", [PUT, GET, ListKeys(b"a"), WATCH])
def test_the_pause_after_a_refusal_for_overload_grows(operation: ClientOperation) -> None:
    """The pauses are random. The error names the overload."""
    world = busy(0)
    world.change(script=refuses(RefusalReason.OVERLOADED, Write, Read, RangePages, Watch))
    expect(world.ask(operation), ClientError, "is overloaded, and refused the request")
    times_us = sorted({time_us for time_us, _ in world.sent})
    pauses_us = [after - before for before, after in pairwise(times_us)]
    assert len(pauses_us) < 16
    assert min(pauses_us[-5:]) >= 750 * MS
    assert len(set(pauses_us[-5:])) == 5


@pytest.mark.parametrize("operation", [PUT, GET, ListKeys(b"a"), WATCH])
def test_a_long_round_trip_causes_few_repetitions(operation: ClientOperation) -> None:
    """It takes a second."""
    world = busy(10_000, delay_us=(500 * MS, 510 * MS))
    for _ in range(5):
        world.ask(operation)
    world.sent.clear()
    for _ in range(20):
        world.ask(operation)
    assert not errors(world)
    assert len(world.sent) <= 20 * 4


def test_a_slow_disk_does_not_shrink_the_window() -> None:
    """Each write takes three seconds, however many there are."""
    world = busy(10_000)
    serve = world.serve
    world.serve = lambda *write: world.after(3 * SECOND, lambda: serve(*write))
    keep_running(world, PUT, 500, 20)
    assert not errors(world)
    assert done_since(world, 0) >= 500 * 5
    assert sum(len(write.commands) for write in world.received(Write)) < 4 * done_since(world, 0)


def test_a_new_leader_gets_all_requests_at_once() -> None:
    """No repetition waits for a credit then."""
    world = opened()
    world["ss-0"].is_up = False
    handles = [world.submit(operation) for operation in (PUT, GET) for _ in range(1_000)]
    world.run_for(300 * MS)
    world.state.leader = "ss-1"
    world.run_for(200 * MS)
    assert all(handle in world.completed for handle in handles)


class Value(bytes):
    """Its objects can be found by the garbage collector."""

    def __new__(cls) -> Value:
        return super().__new__(cls, b"1")

    def __init__(self) -> None:
        self.marker: set[int] = set()


@pytest.mark.parametrize("has_leader", [True, False])
def test_a_cancelled_call_is_not_sent_and_is_freed(has_leader: bool) -> None:
    """Also while an older call still waits."""
    world = busy(0)
    if not has_leader:
        world.stop_all()
    for _ in range(1_100):
        world.submit(PUT, 60 * SECOND)
    world.run_for(SECOND)
    value = Value()
    marker = weakref.ref(value.marker)
    handle = world.submit(Put(b"cancelled", value))
    del value
    world.run_for(SECOND)
    world.session.cancel(handle)
    gc.collect()
    assert marker() is None
    world.rate = 10_000
    world.change(is_up=True)
    world.run_for(3 * SECOND)
    assert done_since(world, 0) == 1_100
    assert world.state.machine.get(b"cancelled") is None


@pytest.mark.parametrize("backlog", [100, 1_024, 5_000])
def test_renewals_go_first_and_alone(backlog: int) -> None:
    """No other write is answered, so the session gets no room for more."""
    world = busy(0)
    written = expect(world.ask(calls.put("lock", "", ttl=10)), Written)
    for _ in range(backlog):
        world.submit(PUT, 60 * SECOND)
    for _ in range(40):
        renewal = RenewTtl(b"lock", written.revision, 10_000)
        handles = [world.submit(operation) for operation in [PUT, renewal] * 30][1::2]
        world.run_for(20 * MS)
        assert all(expect(world.completed.get(handle), Renewed).done for handle in handles)
    for write in world.received(Write):
        kinds = [type(decode_command(data).operation) for data in write.commands]
        assert RenewTtl not in kinds or kinds == [RenewTtl]


def test_a_lost_renewal_does_not_wait_for_other_repetitions() -> None:
    """They have used up the credits."""
    world = busy(0)
    written = expect(world.ask(calls.put("lock", "", ttl=10)), Written)
    for _ in range(400):
        world.submit(PUT)
    world.run_for(SECOND)
    handle = world.submit(RenewTtl(b"lock", written.revision, 10_000))
    world.loss = 1
    world.run_for(10 * MS)
    world.loss = 0
    world.run_for(200 * MS)
    expect(world.completed.get(handle), Renewed)


def test_renewals_of_leases_do_not_wait_for_other_questions() -> None:
    """Not even for other questions about leases."""
    world = opened()
    world.change(script=for_kind((LeaseRequest, RenewLeases), lambda _: []))
    for _ in range(1_000):
        world.submit(Question(LeaseRequest(0, 7, None)))
    world.run_for(SECOND)
    world.submit(Question(renewal_of(bytes(8))))
    world.run_for(MS)
    assert world.received(RenewLeases)


def test_thousands_of_watches_are_sent_in_small_bursts_and_seldom() -> None:
    """They only wait."""
    world = busy(20_000)
    keep_running(world, WATCH, 5_000, 3)
    assert max(Counter(time_us // (10 * MS) for time_us, _ in world.sent).values()) < 300
    world.sent.clear()
    keep_running(world, WATCH, 0, 5)
    keep_running(world, WATCH, 5_000, 10)
    assert not errors(world)
    assert len(world.sent) < 10 * 1_800


@pytest.mark.parametrize("count", [1, 5_000])
def test_watches_stay_with_a_replica_that_answers_nothing_but_its_status(count: int) -> None:
    """They repeat slowly, do not fail at their timeout, and continue when the replica does."""
    world = busy(20_000)
    if count > 1:  # a single watch would ask the leader, with which many do not stay
        world.session._search.leader = None
    world.ask(WATCH)
    (address,) = {address for _, address in world.sent}
    world.rate = 0
    world.sent.clear()
    handles = [world.submit(WATCH) for _ in range(count)]
    world.run_for(9 * SECOND)
    assert {address for _, address in world.sent} == {address}
    assert len(world.received(Watch)) < count + min(15 * count, 600)  # with early repetitions
    world.run_for(2 * SECOND)
    assert {world.completed[handle] for handle in handles} == {Changes((), 2, more=True)}
    handles = [world.submit(WATCH._replace(prefix=b"first", after=1)) for _ in range(count)]
    world.run_for(5 * SECOND)
    world.rate = 20_000
    world.run_for(2 * SECOND)
    assert all(expect(world.completed[handle], Changes).changes for handle in handles)


@pytest.mark.parametrize(("count", "seconds"), [(1, 1.5), (5_000, 6.5)])
def test_watches_leave_a_replica_that_has_died(count: int, seconds: float) -> None:
    """Soon after the time for which they may wait there."""
    world = busy(20_000)
    world.ask(WATCH)
    world.by_address[world.sent[0][1]].is_up = False
    handles = [world.submit(WATCH) for _ in range(count)]
    world.run_for(int(seconds * SECOND))
    assert not any(expect(world.completed.get(handle), Changes).more for handle in handles)


def test_watches_fail_if_no_replica_answers() -> None:
    """The error does not blame an overload."""
    world = busy(20_000)
    world.ask(WATCH)
    world.stop_all()
    world.run_for(MS)
    handles = [world.submit(WATCH) for _ in range(1_000)]
    world.run_for(11 * SECOND)
    for handle in handles:
        expect(world.completed[handle], NoAnswer, reason="silent")


def test_long_lists_take_turns_and_all_end() -> None:
    """Together they take much longer than the timeout. A short list does not wait for them."""
    world = world_with_slow_lists()
    handles = [world.submit(ListKeys(b"many/"), SECOND) for _ in range(80)]
    world.run_for(SECOND // 20)
    firsts = [one for one in world.received(RangePages) if one.fetch.key == b"many/"]
    whole = {one.request for one in firsts if one.fetch.limit in (None, LIST_ITEMS_MAXIMUM)}
    assert len(whole) == LONG_CALLS_AT_A_TIME
    world.run_for(SECOND)
    short = world.submit(ListKeys(b"first"), SECOND)
    world.run_for(SECOND // 5)
    assert len(expect(world.completed[short], Listing).items) == 1
    assert handles[-1] not in world.completed
    world.run_for(10 * SECOND)
    assert {len(expect(world.completed[handle], Listing).items) for handle in handles} == {2_500}


def test_lists_that_wait_end_at_their_timeout_if_none_makes_progress() -> None:
    """They do not wait for one timeout after the other."""
    world = world_with_slow_lists()
    handles = [world.submit(ListKeys(b"many/"), SECOND) for _ in range(80)]
    world.run_for(SECOND)
    world.rate = 0
    world.run_for(3 * SECOND)
    assert all(handle in world.completed for handle in handles)
    assert isinstance(world.completed[handles[-1]], NoAnswer)
