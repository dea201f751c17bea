"""Commands and queries for a user's own state machine."""

from hashlib import sha256

import pytest

from raftudp.client import calls
from raftudp.client.results import Replied, Value
from raftudp.core.store.commands import CHANGED, RESTORED, Call, RestoreMachine
from raftudp.errors import ClientError, InvalidRequest, NotDone
from raftudp.formats.wire.admin_messages import Admin
from raftudp.formats.wire.client_messages import LeaderHint, RefusalReason
from raftudp.limits import CALL_BYTES_MAXIMUM
from tests.client.world import RECOVERED, SECOND, SessionWorld, expect, ignores, refuses


def result(outcome: Value | ClientError) -> bytes:
    """What a client's call returns."""
    return calls.reply(calls.value_or_raise(outcome, Replied))


@pytest.mark.parametrize("loss", [0.0, 0.3])
def test_a_call_runs_once(loss: float) -> None:
    """Also if its answer is lost, and it is sent again."""
    world = SessionWorld(loss=loss, seed=3)
    results = [result(world.ask(calls.call("2"))) for _ in range(8)]
    assert results == [b"%d" % (2 * number) for number in range(1, 9)]
    assert result(world.ask(calls.ask("?", stale=False))) == b"16?"


def test_a_rejected_call_was_not_done() -> None:
    """The error has the text of the state machine."""
    with pytest.raises(NotDone, match=r"^not a number$"):
        result(SessionWorld().ask(calls.call("two")))


def test_a_leader_without_the_machine_never_gets_a_call() -> None:
    """Versions without state machines would drop the request, and all other writes in it."""
    world = SessionWorld()
    world["ss-0"].script = ignores(Admin)
    assert isinstance(world.ask(calls.call("2")), NotDone)
    assert not any(isinstance(each.operation, Call) for each in world.state.applied)


@pytest.mark.parametrize("reason", [RefusalReason.NO_MACHINE, RefusalReason.OTHER_MACHINE])
def test_the_error_names_the_member_with_another_machine(reason: RefusalReason) -> None:
    """It also says how to start that member."""
    world = SessionWorld()
    member = LeaderHint("ss-2", "host-2:6000")
    world["ss-0"].script = refuses(reason, Admin, hint=member)
    outcome = expect(world.ask(calls.call("2")), NotDone)
    assert str(outcome).startswith("ss-2 runs ")
    assert "--machine" in str(outcome)


@pytest.mark.parametrize("build", [calls.call, lambda data: calls.ask(data, stale=True)])
def test_commands_and_queries_are_limited(build) -> None:
    """The largest ones are sent. One byte more is refused at once."""
    world = SessionWorld()
    world.submit(build(bytes(CALL_BYTES_MAXIMUM)))
    with pytest.raises(InvalidRequest, match="at most"):
        world.submit(build(bytes(CALL_BYTES_MAXIMUM + 1)))


def test_a_state_is_restored_in_pieces() -> None:
    """The last piece loads it, if the machine is new."""
    world = SessionWorld()
    pieces = [
        RestoreMachine("Counter", 0, 0, b"", b"1"),
        RestoreMachine("Counter", 1, 1, b"", b"2" + sha256(b"12").digest()),
    ]
    assert [result(world.ask(piece)) for piece in pieces] == [RESTORED] * 2
    assert result(world.ask(calls.call("1"))) == b"13"
    assert [result(world.ask(piece)) for piece in pieces] == [RESTORED, CHANGED]


def test_a_call_that_waits_for_a_leader_runs_once_after_a_recovery() -> None:
    """It was never sent, and names no revision of the old epoch."""
    world = SessionWorld()
    assert result(world.ask(calls.call("2"))) == b"2"
    world.state.leader = None
    handle = world.submit(calls.call("3"))
    world.run_for(SECOND)
    world.change(cluster=RECOVERED)
    world.state.leader = "ss-1"
    assert result(world.outcome(handle)) == b"5"
