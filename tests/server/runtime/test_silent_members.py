"""Which members a leader reports as silent."""

from raftudp.core.consensus.outputs import FollowerStatus, ServerStatus
from raftudp.core.consensus.vocabulary import Member, Membership, Role
from raftudp.server.runtime.log.member_news import PLANNED_ABSENCE_US, MemberNews
from raftudp.server.runtime.log.silent_members import SILENT_US, SilentMembers
from tests.server.runtime.server_statuses import LEADER

INSTANCE = b"\x01" * 16
MEMBERSHIP = Membership((Member("ss-0", "h:0", INSTANCE), Member("ss-1", "h:1", INSTANCE)))
NOTHING: tuple[list[str], list[str]] = ([], [])


class Reports:
    """What the log says about silent members."""

    def __init__(self) -> None:
        self._contacts = SilentMembers()
        self._news = MemberNews(SILENT_US)

    def update(self, status: ServerStatus, now_us: int) -> tuple[list[str], list[str]]:
        """The members that have stopped answering, and those that answer again."""
        self._contacts.update(status, now_us)
        lines = self._news.update(status, self._contacts.last_contact_us)
        return (
            [line.other for line in lines if line.event == "member_silent"],
            [line.other for line in lines if line.event == "member_answers"],
        )


def status(
    last_heard_us: int | None, term: int = 2, membership: Membership = MEMBERSHIP
) -> ServerStatus:
    """The status of a leader with one follower."""
    follower = FollowerStatus("ss-1", 0, 0, None, last_heard_us)
    return LEADER._replace(term=term, membership=membership, followers=(follower,))


def test_a_new_leader_waits_for_the_first_answer() -> None:
    """A member that never answered this leader is silent since the leader's term began."""
    members = Reports()
    assert members.update(status(None), 7) == NOTHING
    assert members.update(status(None), 7 + SILENT_US - 1) == NOTHING
    assert members.update(status(None), 7 + SILENT_US) == (["ss-1"], [])
    assert members.update(status(None, term=3), 8 + SILENT_US) == NOTHING


def test_a_follower_reports_no_silent_members() -> None:
    """Only a leader gets answers.

    A server that becomes the leader again reports silent members again.
    """
    members = Reports()
    assert members.update(status(SILENT_US), 0) == (["ss-1"], [])
    assert members.update(status(SILENT_US)._replace(role=Role.FOLLOWER), 1) == NOTHING
    assert members.update(status(SILENT_US, term=3), 2) == (["ss-1"], [])


def test_a_member_that_lost_its_data_does_not_answer_again() -> None:
    """The instance that was silent never comes back: the membership tells about the new one."""
    members = Reports()
    assert members.update(status(SILENT_US), 0) == (["ss-1"], [])
    vacated = Membership((MEMBERSHIP.members[0], Member("ss-1", "h:1", None)))
    assert members.update(status(0, membership=vacated), 1) == NOTHING
    assert members.update(status(0), 2) == NOTHING


def test_a_planned_stop_is_reported_only_if_it_lasts() -> None:
    """The plan ends with the member's first answer, not with its restart."""

    def stopping(last_heard_us: int) -> ServerStatus:
        follower = FollowerStatus("ss-1", 0, 0, None, last_heard_us, is_stopping=True)
        return status(0)._replace(followers=(follower,))

    members = Reports()
    assert members.update(stopping(SILENT_US), 0) == NOTHING
    assert members.update(status(SILENT_US + 1), 1) == NOTHING
    assert members.update(status(0), 2) == NOTHING
    assert members.update(status(SILENT_US), 3) == (["ss-1"], [])
    members = Reports()
    assert members.update(stopping(PLANNED_ABSENCE_US - 1), 0) == NOTHING
    assert members.update(stopping(PLANNED_ABSENCE_US), 1) == (["ss-1"], [])


def test_silent_and_vacant_members_count_as_failures() -> None:
    """Of five members two can fail. A learner that answers does not replace one."""
    five = [Member(f"ss-{n}", f"h:{n}", INSTANCE) for n in range(5)]
    members = SilentMembers()

    def tolerated(*heard_us: int) -> int | None:
        followers = [FollowerStatus(f"ss-{n}", 0, 0, None, us) for n, us in enumerate(heard_us, 1)]
        leader = LEADER._replace(membership=Membership(tuple(five)), followers=tuple(followers))
        members.update(leader, 0)
        return members.failures_tolerated

    assert tolerated(0, 0, 0, 0) == 2
    assert tolerated(0, 0, 0, SILENT_US, 0) == 1
    assert tolerated(0, 0, SILENT_US, SILENT_US) == tolerated(0, *[SILENT_US] * 3) == 0
    five[4] = Member("ss-4", "h:4", None)
    assert tolerated(0, 0, 0, 0) == 1
    members.update(LEADER._replace(role=Role.FOLLOWER), 0)
    assert (members.failures_tolerated, members.last_contact_us) == (None, {})


def test_a_member_without_a_replica_has_a_last_contact() -> None:
    """The leader sends nothing to it, but an alert must name it."""
    vacated = Membership((MEMBERSHIP.members[0], Member("ss-1", "h:1", None)))
    members = SilentMembers()
    for now_us in (5, 12):
        members.update(LEADER._replace(membership=vacated), now_us)
    assert members.last_contact_us == {"ss-1": 7}
