"""A write that needs a feature level is sent only to a cluster that has it."""

from raftudp.client.session.refusals import LevelTooLow
from raftudp.core.store.commands import Put, Transaction
from raftudp.core.store.restores.commands import CancelRestore
from raftudp.errors import ClientError, NotDone
from raftudp.feature_level import RESTORES, TIMED_TRANSACTIONS
from raftudp.formats.wire.admin_messages import Admin, RaiseLevel
from raftudp.formats.wire.client_messages import Hello, LeaderHint, RefusalReason
from tests.client.world import RECOVERED, SECOND, SessionWorld, expect, ignores, refuses

CANCEL = CancelRestore()
MEMBER = LeaderHint("ss-2", "host-2:6000")


def test_the_level_is_requested_once() -> None:
    """After the first write of a session, others are sent at once."""
    world = SessionWorld()
    world.state.level = RESTORES - 1
    handles = [world.submit(CANCEL), world.submit(CANCEL)]
    outcomes = [world.outcome(handle) for handle in handles]
    assert not any(isinstance(one, ClientError) for one in (*outcomes, world.ask(CANCEL)))
    assert [each.action for each in world["ss-0"].actions] == [RaiseLevel(RESTORES)]


def test_a_level_above_the_floor_is_only_checked() -> None:
    """The same session notices a later raise."""
    timed = Transaction((), ((b"a", b"1"),), (), ttl_ms=5_000)
    world = SessionWorld()
    world["ss-0"].script = refuses(RefusalReason.LEVEL_TOO_LOW, Admin)
    expect(world.ask(timed), LevelTooLow, "raftudp level raise")
    assert not isinstance(world.ask(timed._replace(ttl_ms=0)), ClientError)

    machine = world.state.machine
    machine.apply_level(machine.last_applied + 1, TIMED_TRANSACTIONS)
    world["ss-0"].script = lambda _: None
    assert not isinstance(world.ask(timed), ClientError)
    check = RaiseLevel(TIMED_TRANSACTIONS, only_checks=True)
    assert {each.action for each in world["ss-0"].actions} == {check}


def test_the_error_names_the_member_with_the_old_version() -> None:
    """The leader has been updated, and another member has not."""
    world = SessionWorld()
    world.state.level = RESTORES - 1
    world["ss-0"].script = refuses(RefusalReason.NOT_SUPPORTED, Admin, hint=MEMBER)
    outcome = expect(world.ask(CANCEL), NotDone)
    expect(outcome, NotDone, "ss-2 runs")


def test_a_member_that_is_down_may_come_back_in_time() -> None:
    """Its version is not known, so the session asks again. If that takes too long, the error says
    what to do.
    """
    world = SessionWorld()
    world.state.level = RESTORES - 1
    world["ss-0"].script = refuses(RefusalReason.VERSION_UNKNOWN, Admin, hint=MEMBER)
    expect(world.ask(CANCEL, SECOND), NotDone, "ss-2 has not answered the leader")
    handle = world.submit(CANCEL, 5 * SECOND)
    world.run_for(SECOND)
    world["ss-0"].script = lambda _: None
    assert not isinstance(world.outcome(handle), ClientError)


def test_a_lost_quorum_ends_a_write_that_was_not_sent() -> None:
    """The leader may have raised the level, but the write was certainly not done."""
    world = SessionWorld()
    world.state.level = RESTORES - 1
    world["ss-0"].script = ignores(Admin)
    handle = world.submit(CANCEL, 60 * SECOND)
    world.run_for(SECOND // 100)
    refuse = refuses(RefusalReason.QUORUM_LOST, Hello)
    world.change(script=lambda request: refuse(request) or [])
    outcome = expect(world.outcome(handle), NotDone)
    assert str(outcome).startswith("not done: Quorum lost")


def test_after_a_recovery_the_level_is_requested_again() -> None:
    """The surviving replica may have a log with a lower level."""
    world = SessionWorld()
    world.state.level = RESTORES - 1
    world.ask(CANCEL)
    world.change(cluster=RECOVERED)
    world.state.level = RESTORES - 1
    world.ask(Put(b"k", b"v"))
    assert not isinstance(world.ask(CANCEL), ClientError)
    assert len(world["ss-0"].actions) == 2
