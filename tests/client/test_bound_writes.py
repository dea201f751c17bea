"""The session sends no retry of a change to another recovery epoch than that of its conflict."""

import pytest

from raftudp.client import calls
from raftudp.client.requests import BoundWrite, EpochBinding, Get, WriteOperation
from raftudp.client.results import Executed, Swapped
from raftudp.client.session.bound_writes import is_conflict
from raftudp.core.store.commands import CompareAndSet
from raftudp.core.store.keys.commands import Failure, Receipt
from raftudp.errors import InvalidRequest, OutcomeUnknown
from tests.client.world import CLUSTER, RECOVERED, SessionWorld, expect, opened

CONFLICTING = CompareAndSet(b"first", b"other", b"2")
CREATION = CompareAndSet(b"new", None, b"1")
RETRIES = [
    CREATION,
    CompareAndSet(b"first", b"1", b"2"),
    calls.compare_and_set("new", None, "1", ttl=5),
    calls.transact({"first": "1"}, delete=["first"]),
]


def after_conflict(world: SessionWorld) -> EpochBinding:
    binding = EpochBinding()
    assert not expect(world.ask(BoundWrite(CONFLICTING, binding)), Swapped)
    return binding


@pytest.mark.parametrize("is_known", [False, True])
@pytest.mark.parametrize("retry", RETRIES)
def test_a_retry_is_not_executed_after_a_recovery(retry: WriteOperation, is_known: bool) -> None:
    world = opened()
    binding = after_conflict(world)
    world.change(cluster=RECOVERED)
    if is_known:
        world.ask(Get(b"first"))

    outcome = world.ask(BoundWrite(retry, binding))

    expect(outcome, OutcomeUnknown, "an earlier attempt may have been done")
    assert retry not in [command.operation for command in world.state.applied]


def test_a_retry_does_not_use_an_open_session_of_the_new_epoch() -> None:
    world = opened()
    binding = after_conflict(world)
    world.change(cluster=RECOVERED)
    world.ask(calls.put("other", "1"))

    expect(world.ask(BoundWrite(CREATION, binding)), OutcomeUnknown)

    assert world.state.machine.get(b"new") is None


def test_a_failed_comparison_of_a_transaction_is_a_conflict() -> None:
    """`keep_lease=True` writes with such a transaction."""
    receipt = Receipt(Failure.NONE, 1, 1, succeeded=(False,))

    assert is_conflict(Executed(receipt, (), 1, ""))
    assert not is_conflict(Executed(receipt._replace(succeeded=(True,)), (), 1, ""))


def test_a_retry_is_executed_in_the_same_epoch() -> None:
    world = opened()
    binding = after_conflict(world)

    assert expect(world.ask(BoundWrite(CREATION, binding)), Swapped)

    assert binding.conflict_in == CLUSTER


def test_a_first_attempt_goes_on_after_a_recovery() -> None:
    """An earlier write of the attempt, such as the grant of a lease, binds nothing."""
    world = opened()
    binding = EpochBinding()
    world.ask(BoundWrite(calls.put("other", "1"), binding))
    world.change(cluster=RECOVERED)

    assert expect(world.ask(BoundWrite(CREATION, binding)), Swapped)


def test_a_conflict_binds_the_epoch_that_has_answered() -> None:
    """The client knew an earlier one when it submitted the write."""
    world = opened()
    world.change(cluster=RECOVERED)

    binding = after_conflict(world)

    assert binding.conflict_in == RECOVERED
    assert expect(world.ask(BoundWrite(CREATION, binding)), Swapped)


def test_the_limits_of_a_bound_write_are_checked() -> None:
    with pytest.raises(InvalidRequest, match="empty"):
        opened().submit(BoundWrite(CompareAndSet(b"", None, b"1"), EpochBinding()))
