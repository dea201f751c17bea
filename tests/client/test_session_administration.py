"""The outcome of administrative requests: done, not done or unknown, and never a wrong one."""

import pytest

from raftudp.client import admin_calls, calls
from raftudp.client.requests import Administer
from raftudp.client.results import Administered
from raftudp.core.consensus.vocabulary import Member, Membership
from raftudp.errors import NotDone, OutcomeUnknown
from raftudp.formats.wire.admin_messages import (
    Admin,
    ChallengeRequest,
    CreateCluster,
    ForceSkip,
    RecoverEpoch,
    SkipCommand,
)
from raftudp.formats.wire.client_messages import Answer, RefusalReason
from tests.client.world import (
    CLUSTER,
    MS,
    RECOVERED,
    SECOND,
    SessionWorld,
    expect,
    for_kind,
    ignores,
    refusal_of,
)

ADD = admin_calls.add_member("ss-2")
REMOVE = admin_calls.remove_member("ss-2")
TRANSFER = admin_calls.transfer("ss-2")
MEMBERSHIP = Membership((Member("ss-1", "host-1:6000", b"i" * 16),))
OPEN_ATTEMPT_MS = 20
"""After so long the first leader has got the request."""


def refusing(world: SessionWorld, name: str, reason: RefusalReason | None) -> None:
    """This replica refuses administrative requests. None: it accepts them, but does not answer."""

    def script(request: Admin) -> list[Answer]:
        world[name].actions.append(request)
        return [] if reason is None else [refusal_of(request, reason)]

    world[name].script = for_kind(Admin, script)


def ask_two_leaders(
    world: SessionWorld,
    operation: Administer,
    first: RefusalReason | None,
    second: RefusalReason,
    timeout_us: int = 10 * SECOND,
) -> int:
    """The first leader gives this answer, or none. Then another server leads, and refuses."""
    refusing(world, "ss-0", first)
    refusing(world, "ss-1", second)
    handle = world.submit(operation, timeout_us)
    world.run_for(OPEN_ATTEMPT_MS * MS)
    world.state.leader = "ss-1"
    return handle


@pytest.mark.parametrize("operation", [TRANSFER, REMOVE])
def test_a_request_goes_to_the_leader(operation: Administer) -> None:
    """The client finds the leader first, and remembers it."""
    world = SessionWorld()
    world.state.leader = "ss-1"
    for _ in range(2):
        assert isinstance(world.ask(operation), Administered)
    assert [admin.action for admin in world["ss-1"].actions] == [("ss-2",)] * 2


@pytest.mark.parametrize(
    ("operation", "reason", "text"),
    [
        (admin_calls.transfer(None), RefusalReason.NO_TARGET, "can become the leader"),
        (REMOVE, RefusalReason.UNSAFE, "caught up"),
        (
            Administer("host-0:6000", RecoverEpoch(RECOVERED)),
            RefusalReason.UNSAFE,
            "erase its data",
        ),
    ],
)
def test_a_refused_request_is_not_done(
    operation: Administer, reason: RefusalReason, text: str
) -> None:
    """The text says why."""
    world = SessionWorld()
    refusing(world, "ss-0", reason)
    expect(world.ask(operation), NotDone, text)


@pytest.mark.parametrize(
    ("operation", "first", "second", "kind"),
    [
        (ADD, RefusalReason.PENDING_LOST, RefusalReason.UNKNOWN_MEMBER, Administered),
        (ADD, RefusalReason.PENDING_LOST, RefusalReason.ALREADY_MEMBER, Administered),
        (REMOVE, RefusalReason.PENDING_LOST, RefusalReason.UNKNOWN_MEMBER, Administered),
        (REMOVE, RefusalReason.NOT_LEADER, RefusalReason.UNKNOWN_MEMBER, NotDone),
    ],
)
def test_a_change_that_the_next_leader_has_in_its_log_is_done(
    operation: Administer, first: RefusalReason, second: RefusalReason, kind: type
) -> None:
    """Only if the first leader accepted it before it lost its majority."""
    world = SessionWorld()
    assert isinstance(world.outcome(ask_two_leaders(world, operation, first, second)), kind)


@pytest.mark.parametrize("action", [ADD, REMOVE])
def test_a_refusal_leaves_an_accepted_change_unknown(action: Administer) -> None:
    """It does not show what happened to the change in the first leader's log."""
    world = SessionWorld()
    handle = ask_two_leaders(world, action, RefusalReason.PENDING_LOST, RefusalReason.UNSAFE)
    outcome = expect(world.outcome(handle), OutcomeUnknown, "caught up")
    assert outcome.request_id in str(outcome)


@pytest.mark.parametrize(
    ("told", "kind"),
    [
        (RefusalReason.NOT_LEADER, NotDone),
        (RefusalReason.PENDING_LOST, Administered),
        (RefusalReason.CHALLENGE, OutcomeUnknown),
        (None, OutcomeUnknown),
    ],
)
def test_a_silent_leader_is_asked_again_before_a_refusal_counts(
    told: RefusalReason | None, kind: type
) -> None:
    """The next leader does not know the name.

    Either it is wrong, or the first leader has executed the request.
    """
    world = SessionWorld()
    handle = ask_two_leaders(world, ADD, None, RefusalReason.UNKNOWN_MEMBER, 5 * SECOND)
    world.run_for(2 * SECOND)
    assert handle not in world.completed
    refusing(world, "ss-0", told)
    assert isinstance(world.outcome(handle), kind)
    assert len({admin.challenge for admin in world["ss-0"].actions}) == 1


def test_an_answer_that_comes_late_ends_the_request() -> None:
    """The first leader committed the change while the next one was asked."""
    world = SessionWorld()
    handle = ask_two_leaders(world, REMOVE, None, RefusalReason.UNKNOWN_MEMBER)
    world.run_for(2 * SECOND)
    world["ss-0"].script = lambda _: None
    assert world.outcome(handle) == Administered("host-0:6000")


def test_leadership_is_not_transferred_twice() -> None:
    """The answer of the first leader is lost, and the next one leads because of the request."""
    world = SessionWorld()
    handle = ask_two_leaders(world, admin_calls.transfer("ss-1"), None, RefusalReason.NO_TARGET)
    world.run_for(2 * SECOND)
    assert handle not in world.completed
    world["ss-0"].script = lambda _: None
    assert isinstance(world.outcome(handle), Administered)
    assert world["ss-1"].actions == []


@pytest.mark.parametrize(
    ("operation", "reason"),
    [
        (TRANSFER, RefusalReason.NOT_LEADER),
        (admin_calls.remove_member("ss-0"), RefusalReason.TRANSFERRING),
    ],
)
def test_a_request_goes_to_the_next_leader(operation: Administer, reason: RefusalReason) -> None:
    """The first one does not lead any more, or hands over before it is removed."""
    world = SessionWorld()
    refusing(world, "ss-0", reason)
    handle = world.submit(operation)
    world.run_for(OPEN_ATTEMPT_MS * MS)
    world.state.leader = "ss-1"
    assert isinstance(world.outcome(handle), Administered)
    assert len(world["ss-1"].actions) == 1


def test_a_server_that_restarts_may_have_executed_the_request() -> None:
    """Its new process refuses it, but the old one may have joined the cluster."""
    world = SessionWorld()
    replica = world["ss-1"]

    def restarting(request: Admin) -> list[Answer]:
        replica.restart()
        replica.script = for_kind(Admin, forgetful)
        return []

    def forgetful(request: Admin) -> list[Answer]:
        is_known = request.challenge == replica.process
        reason = RefusalReason.ALREADY_BOUND if is_known else RefusalReason.CHALLENGE
        return [refusal_of(request, reason)]

    replica.script = for_kind(Admin, restarting)
    outcome = world.ask(Administer("host-1:6000", CreateCluster(CLUSTER, MEMBERSHIP)))
    expect(outcome, OutcomeUnknown, "already belongs to a cluster")


def test_what_an_older_epoch_did_proves_nothing() -> None:
    """The first leader accepted the addition. Then the cluster was recovered without it."""
    world = SessionWorld()
    handle = ask_two_leaders(world, ADD, RefusalReason.PENDING_LOST, RefusalReason.UNKNOWN_MEMBER)
    world.change(cluster=RECOVERED)
    assert isinstance(world.outcome(handle), OutcomeUnknown)


def test_a_cancelled_request_is_unknown_once_it_was_sent() -> None:
    """As after its timeout."""
    world = SessionWorld()
    refusing(world, "ss-0", None)
    handle = world.submit(ADD)
    world.run_for(OPEN_ATTEMPT_MS * MS)
    world.session.cancel(handle)
    assert isinstance(world.outcome(handle), OutcomeUnknown)


@pytest.mark.parametrize("skip", [SkipCommand, ForceSkip])
def test_a_skip_that_is_not_committed_in_time_is_unknown(skip: type) -> None:
    """A leader also answers NOT_READY after it has appended the entry."""
    world = SessionWorld()
    refusing(world, "ss-0", RefusalReason.NOT_READY)
    handle = world.submit(Administer(None, skip(7)), SECOND)
    world.run(lambda: bool(world["ss-0"].actions))
    world.stop_all()
    assert isinstance(world.outcome(handle), OutcomeUnknown)
    (sent,) = world["ss-0"].actions
    assert type(sent.action) is skip


def test_a_skip_that_fails_its_check_is_not_done() -> None:
    """The leader answers NOT_READY while it checks."""
    world = SessionWorld()
    refusing(world, "ss-0", RefusalReason.NOT_READY)
    handle = world.submit(Administer(None, SkipCommand(7)))
    world.run_for(SECOND)
    refusing(world, "ss-0", RefusalReason.CHANGES_KEYS)
    outcome = world.outcome(handle)
    assert isinstance(outcome, NotDone) and "--force" in str(outcome)


@pytest.mark.parametrize(("operation", "kind"), [(TRANSFER, OutcomeUnknown), (ADD, Administered)])
def test_only_a_transfer_is_not_repeated_after_a_recovery(
    operation: Administer, kind: type
) -> None:
    """The leader of the old epoch got the request, and did not answer."""
    world = SessionWorld()
    refusing(world, "ss-0", None)
    handle = world.submit(operation)
    world.run_for(OPEN_ATTEMPT_MS * MS)
    world.change(cluster=RECOVERED, script=lambda _: None)
    world.state.leader = "ss-1"
    world.ask(calls.get("a", stale=True))  # the session learns of the recovery
    expect(world.outcome(handle), kind)
    assert len(world["ss-1"].actions) == (kind is Administered)


def test_a_request_that_was_not_sent_is_done_after_a_recovery() -> None:
    """The leader of the old epoch gave no challenge, so it can't have transferred anything."""
    world = SessionWorld()
    world["ss-0"].script = ignores(ChallengeRequest)
    handle = world.submit(TRANSFER)
    world.run_for(OPEN_ATTEMPT_MS * MS)
    world.change(cluster=RECOVERED)
    world.state.leader = "ss-1"
    assert world.outcome(handle) == Administered("host-1:6000")


def test_a_transfer_that_was_accepted_and_lost_is_unknown() -> None:
    """The next leader is not asked: it may lead because of this request."""
    world = SessionWorld()
    handle = ask_two_leaders(world, TRANSFER, RefusalReason.PENDING_LOST, RefusalReason.NO_TARGET)
    expect(world.outcome(handle), OutcomeUnknown)
    assert world["ss-1"].actions == []


def test_no_refusal_proves_that_a_skip_was_done() -> None:
    """Unlike for a change of the members."""
    world = SessionWorld()
    skip = Administer(None, SkipCommand(7))
    handle = ask_two_leaders(world, skip, RefusalReason.PENDING_LOST, RefusalReason.CHANGES_KEYS)
    expect(world.outcome(handle), OutcomeUnknown)
