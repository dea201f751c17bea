"""The fast path accepts only the answer to its request, and passes all else to the session."""

from typing import Any

import pytest

from raftudp.client.requests import ClientOperation, Get, Release
from raftudp.client.results import Written
from raftudp.client.session.roster import AnswerSource
from raftudp.core.congestion.repetitions import SLACK_US
from raftudp.core.store.commands import (
    CallStatus,
    CompareAndSet,
    Delete,
    Outcome,
    Put,
    PutWithTtl,
    RenewTtl,
    Transaction,
)
from raftudp.core.store.keys.commands import Failure, Increment, Receipt
from raftudp.errors import ClientError, InvalidRequest, OutcomeUnknown
from raftudp.formats.encoding.keyspace import encode_result
from raftudp.formats.wire.client_messages import (
    BLOCK_BROKEN,
    Answer,
    Called,
    CalledBatch,
    GetResult,
    Part,
    ReadAnswer,
    WriteAnswer,
    WriteResult,
)
from raftudp.limits import BODY_BYTES_MINIMUM, KEY_BYTES_MAXIMUM, SMALL_REQUEST_BYTES
from tests.client import (
    world as worlds,  # with the name `SessionWorld`, conftest tries both sessions
)
from tests.client.world import CLUSTER, RECOVERED, SECOND, expect, opened

PUT = Put(b"k", b"v")
INCREMENT = Increment(b"n", 1)
RELEASE = Release(Transaction(((b"k", b"1 owner"),), (), (b"k",)), None)
OWN = b"client-id-000000"
OTHER = bytes(16)
RESULT = WriteResult(2, Outcome.DONE, 9)
WRITTEN = WriteAnswer(OWN, (RESULT,))
CALLED = Called(OWN, 2, 9, CallStatus.DONE, encode_result(Receipt(Failure.NONE, 8, 9), ()))


def sent(operation: ClientOperation) -> tuple[worlds.SessionWorld, Any]:
    """A world whose fast path waits for an answer, and the request. No replica gets it."""
    world = opened()
    world.submit(operation)
    assert world.session.is_quiet
    return world, world.session.take_requests(world.now_us)[0][2]


def accepts_only(world: worlds.SessionWorld, right: Answer, *wrong: Answer) -> bool:
    take = world.session.take_usual_answer
    leader = world["ss-0"]
    sender = (leader.identity, leader.process, CLUSTER)
    for answer in wrong:
        assert not take(sender, answer, world.now_us), answer
    for other in ((leader.identity, OTHER, CLUSTER), (leader.identity, leader.process, RECOVERED)):
        assert not take(other, right, world.now_us), other
    return take(sender, right, world.now_us) and not take(sender, right, world.now_us)


def test_a_put_takes_only_its_answer() -> None:
    assert accepts_only(
        sent(PUT)[0],
        WRITTEN,
        WriteAnswer(OTHER, (RESULT,)),
        WriteAnswer(OWN, (RESULT._replace(sequence=1),)),
        WriteAnswer(OWN, (RESULT._replace(outcome=Outcome.SESSION_EXPIRED),)),
        ReadAnswer(9, (GetResult(2, None, 0),)),
    )


@pytest.mark.parametrize("right", [CALLED, CalledBatch((CALLED,))])
def test_an_increment_takes_only_its_answer(right: Answer) -> None:
    assert accepts_only(
        sent(INCREMENT)[0],
        right,
        CALLED._replace(client_id=OTHER),
        CALLED._replace(sequence=1),
        CALLED._replace(status=CallStatus.FAILED),
        CALLED._replace(data=b""),
        WriteAnswer(OWN, (RESULT._replace(outcome=Outcome.ANSWERED),)),
    )


@pytest.mark.parametrize(
    "write",
    [
        Delete(b"k"),
        CompareAndSet(b"k", b"old", b"new"),
        PutWithTtl(b"k", b"owner", 10_000, 0, 1),
        RenewTtl(b"k", b"1 owner", 10_000),
        RELEASE,
    ],
)
def test_any_small_write_gets_the_result_of_the_ordinary_session(write: ClientOperation) -> None:
    results = []
    for is_fast in (True, False):
        world, _ = sent(write)
        leader = world["ss-0"]
        source = AnswerSource(leader.address, leader.identity, leader.process, CLUSTER)
        answer = WriteAnswer(OWN, (RESULT._replace(outcome=Outcome.DIFFERENT),))
        if not is_fast:
            world.session.cancel(0)  # no operation has this handle, but the fast path is left

        world.session.receive_answer(source, answer, world.now_us)
        assert world.session.is_quiet == is_fast
        assert not world.session.is_ending_locks
        ((_, value),) = world.session.take_completions()
        results.append((type(value), value))

    assert results[0] == results[1]


def test_a_release_outlives_its_caller() -> None:
    world = opened()
    handle = world.submit(RELEASE)
    assert world.session.take_requests(world.now_us)
    assert world.session.is_ending_locks

    world.session.cancel(handle)
    world.run_for(SECOND)
    assert world.state.applied[-1].operation == RELEASE.write
    assert not world.session.is_ending_locks


@pytest.mark.parametrize(
    "write",
    [CompareAndSet(b"k", bytes(SMALL_REQUEST_BYTES), b"v"), RELEASE._replace(cluster=RECOVERED)],
    ids=["large", "of another epoch"],
)
def test_other_writes_are_left_to_the_ordinary_session(write: ClientOperation) -> None:
    world = opened()
    world.submit(write)
    assert not world.session.take_requests(world.now_us)


@pytest.mark.parametrize(
    "write",
    [Put(b"k", bytes(4_000)), CompareAndSet(b"k", None, bytes(4_000))],
    ids=["put", "compare-and-set"],
)
def test_a_write_that_fits_a_block_is_repeated_in_parts_when_the_block_is_broken(
    write: ClientOperation,
) -> None:
    world = opened()
    world.block_bytes = 50_000
    handle = world.submit(write)
    assert world.session.take_requests(world.now_us)

    world.block_bytes = BODY_BYTES_MINIMUM
    leader = world["ss-0"]
    source = AnswerSource(leader.address, leader.identity, leader.process, CLUSTER)
    reported_us = world.now_us
    world.session.receive_answer(source, BLOCK_BROKEN, reported_us)

    assert not isinstance(world.outcome(handle), ClientError)
    assert world.now_us - reported_us < SLACK_US  # no timer has expired
    assert [command.operation for command in world.state.applied].count(write) == 1


def test_a_key_that_is_too_long_is_refused_although_it_fits_a_block() -> None:
    world = opened()
    world.block_bytes = 50_000
    with pytest.raises(InvalidRequest):
        world.submit(Put(bytes(KEY_BYTES_MAXIMUM + 1), b"v"))


def test_several_writes_use_blocks_only_as_parts() -> None:
    """Only parts are paced, and repeated at once when blocks end."""
    world = opened()
    world.block_bytes = 50_000
    for key in (b"a", b"b"):
        world.submit(Put(key, bytes(4_000)))

    (outgoing,) = world.session.take_outgoing(world.now_us)
    assert isinstance(outgoing.request, Part)
    assert outgoing.request.count == 1


def test_a_get_takes_only_its_answer() -> None:
    world, read = sent(Get(b"k"))
    number = read.gets[0].request
    assert accepts_only(
        world,
        ReadAnswer(9, (GetResult(number, None, 0),)),
        ReadAnswer(9, (GetResult(number - 1, None, 0),)),
        WriteAnswer(OWN, (RESULT._replace(sequence=number),)),
    )


@pytest.mark.parametrize("is_closed", [False, True])
def test_a_write_without_a_caller_is_not_repeated(is_closed: bool) -> None:
    world = opened()
    handle = world.submit(PUT)
    assert world.session.take_requests(world.now_us)
    if is_closed:
        world.session.abandon("closed")
    else:
        world.session.cancel(handle)
    expect(world.outcome(handle), OutcomeUnknown)
    world.run_for(SECOND)
    assert world.state.machine.get(PUT.key) is None


@pytest.mark.parametrize("operation", [PUT, RELEASE, Get(b"k")], ids=["put", "release", "get"])
def test_a_request_is_repeated_after_the_leader_has_moved(operation: ClientOperation) -> None:
    world = opened()
    handle = world.submit(operation)
    assert world.session.take_requests(world.now_us)

    world.session.note_moved(world["ss-0"].address, world.now_us)

    assert not isinstance(world.outcome(handle), ClientError)


def test_a_further_operation_ends_the_quiet() -> None:
    """Otherwise the link would not send it."""
    world, _ = sent(PUT)
    for _ in range(2):
        world.submit(PUT)
        assert not world.session.is_quiet
        world.session.take_outgoing(world.now_us)


def test_a_write_needs_an_open_session() -> None:
    world = worlds.SessionWorld()
    world.ask(Get(b"k"))
    expect(world.ask(PUT), Written)
    assert [command.sequence for command in world.state.applied] == [0, 1]
