"""What a session does for a lock whose caller waits no longer."""

import pytest

from raftudp.client import calls
from raftudp.client.locks.lock_progress import key_of
from raftudp.client.requests import ClientOperation, Get, Release
from raftudp.client.results import Swapped, Transacted
from raftudp.client.session.lock_endings import LockEndings
from raftudp.core.store.commands import Command, Delete, OpenSession, PutWithTtl, Transaction
from raftudp.errors import ClientError, NotDone, OutcomeUnknown
from raftudp.formats.encoding.records import encode_command
from raftudp.formats.wire.client_messages import Write
from tests.client.world import CLUSTER, MS, RECOVERED, SECOND, SessionWorld, expect, ignores

KEY = key_of("nightly")
ATTEMPT = PutWithTtl(KEY, b"me", 15_000, 0, 0)


def opened() -> SessionWorld:
    """A world in which the session has taken a lock before."""
    world = SessionWorld()
    assert not isinstance(world.ask(calls.put("first", "1", 5)), ClientError)
    return world


def is_free(world: SessionWorld) -> bool:
    return world.state.machine.get(KEY) is None


def ends_free(world: SessionWorld) -> bool:
    """Whether the lock is free when the session has done all that it does for it."""
    world.run(lambda: not world.session.is_ending_locks)
    return is_free(world)


def another_takes_it(world: SessionWorld) -> None:
    """Another client gets the lock, which is free or has expired."""
    client = b"another client.."
    opening = Command(client, 0, 0, 0, OpenSession())
    opened_at = world.state.commit(encode_command(opening)).revision
    for sequence, operation in enumerate((Delete(KEY), ATTEMPT), 1):
        command = Command(client, opened_at, sequence, sequence, operation)
        world.state.commit(encode_command(command))


def start(world: SessionWorld, operation: ClientOperation) -> int:
    """Send a request, and return before its answer has come."""
    handle = world.submit(operation)
    world.run_for(0)
    assert handle not in world.completed
    return handle


def cancel(world: SessionWorld, handle: int) -> None:
    world.session.cancel(handle)
    assert isinstance(world.outcome(handle), OutcomeUnknown)


def test_a_lock_that_nobody_waits_for_is_released() -> None:
    """Its write was on its way when the call was cancelled."""
    world = opened()
    cancel(world, start(world, ATTEMPT))
    assert world.session.is_ending_locks
    assert ends_free(world)
    assert [type(command.operation) for command in world.state.applied[-2:]] == [
        PutWithTtl,
        Transaction,
    ]


def test_the_same_holds_after_a_timeout() -> None:
    """Also if the answer comes much later, or the write must be repeated."""
    world = opened()
    world["ss-0"].script = ignores(Write)
    assert isinstance(world.ask(ATTEMPT, 50 * MS), OutcomeUnknown)
    world.run_for(30 * SECOND)
    world["ss-0"].script = lambda _: None
    assert ends_free(world)


def test_the_lock_of_another_client_stays() -> None:
    """It gets the lock before the attempt is executed."""
    world = opened()
    another_takes_it(world)
    cancel(world, start(world, ATTEMPT))
    assert not ends_free(world)


def test_a_lock_that_went_on_to_another_client_stays() -> None:
    """The attempt takes it. It expires, and another client with the same owner gets it before the
    release.
    """
    world = opened()
    cancel(world, start(world, ATTEMPT))
    world.run(lambda: not is_free(world))
    another_takes_it(world)
    assert not ends_free(world)


def test_nothing_is_released_after_a_recovery() -> None:
    """The revision can be that of another client's lock there."""
    world = opened()
    handle = start(world, ATTEMPT)
    cancel(world, handle)
    world.run(lambda: not is_free(world))
    world.change(cluster=RECOVERED)
    world.ask(Get(b"first"))
    assert not ends_free(world)


def test_a_revision_of_an_earlier_epoch_is_not_released() -> None:
    """The caller learned of the recovery too late."""
    world = opened()
    taken = expect(world.ask(ATTEMPT), Swapped)
    write = Transaction(((KEY, taken.revision),), (), (KEY,))
    refused = world.ask(Release(write, RECOVERED))
    assert isinstance(refused, NotDone) and not is_free(world)
    assert not world.session.is_ending_locks
    released = world.ask(Release(write, CLUSTER))
    assert isinstance(released, Transacted) and is_free(world)


@pytest.mark.parametrize("was_sent", [True, False])
def test_a_release_goes_on_without_its_caller(*, was_sent: bool) -> None:
    """It may be cancelled before it is sent."""
    world = opened()
    taken = expect(world.ask(ATTEMPT), Swapped)
    release = Release(Transaction(((KEY, taken.revision),), (), (KEY,)), CLUSTER)
    handle = start(world, release) if was_sent else world.submit(release)
    world.session.cancel(handle)
    assert ends_free(world) and handle in world.completed


def test_an_attempt_that_was_never_sent_ends() -> None:
    """Otherwise it would take the lock later for nothing."""
    world = opened()
    handle = world.submit(ATTEMPT)
    world.session.cancel(handle)
    world.run_for(SECOND)
    assert isinstance(world.completed[handle], NotDone)
    assert ATTEMPT not in [command.operation for command in world.state.applied]


def test_closing_releases_locks_and_ends_the_rest() -> None:
    """All calls end at once."""
    world = opened()
    handles = [start(world, ATTEMPT), world.submit(Get(b"first"))]
    world.session.abandon("closed", releases_locks=True)
    world.run_for(0)
    assert all(isinstance(world.completed[handle], ClientError) for handle in handles)
    assert ends_free(world)


@pytest.mark.parametrize("is_closed", [False, True])
def test_a_release_can_end_with_its_timeout(*, is_closed: bool) -> None:
    """A chosen ID of a lease may be another client's after that."""
    world = opened()
    world.change(script=ignores(Write))
    handle = start(world, Release(Transaction((), (), (KEY,)), None, outlives_timeout=False))
    if is_closed:
        world.session.abandon("closed", releases_locks=True)
    assert world.session.is_ending_locks
    world.run_for(60 * SECOND)
    assert handle in world.completed and not world.session.is_ending_locks


@pytest.mark.parametrize("is_recovered", [False, True])
def test_a_planned_release_ends_with_its_epoch(is_recovered: bool) -> None:
    """In the next one, its revision can be that of another client's lock."""
    endings = LockEndings()
    endings.add(1, ATTEMPT)
    endings.take_answer(1, Swapped(True, 7, ""))
    if is_recovered:
        endings.epoch_changed()
    assert endings.take_next() == ([] if is_recovered else [Transaction(((KEY, 7),), (), (KEY,))])


@pytest.mark.parametrize("answer", [Swapped(False, 7, ""), NotDone("refused")])
def test_an_attempt_that_has_failed_releases_nothing(answer: Swapped | NotDone) -> None:
    """The revision in its answer can be that of the holder's write."""
    endings = LockEndings()
    endings.add(1, ATTEMPT)
    endings.take_answer(1, answer)
    assert not endings
