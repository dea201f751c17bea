"""Checks of membership changes: what a leader may append, and what may be committed.

See raftudp/core/consensus/README.md#rules-for-membership-changes.

The *rules* are checked when a leader appends a membership. The other checks see the consequences of
a broken rule, if the run has any. A schedule that demonstrates why a rule exists switches the
checks of the rules off.
"""

from collections import Counter
from collections.abc import Callable

from raftudp.core.consensus.state import State
from raftudp.core.consensus.vocabulary import Entry, Index, Membership, ServerId
from raftudp.simulation.checks.epoch_record import EpochRecord, MemberChange, changes
from raftudp.simulation.checks.violations import Violation

HEARD_US_MAXIMUM = 400_000
"""The longest time for which a leader may still regard a dead server as running: the shortest
election timeout, plus the error of a slow clock. The check adds the measured delay of that server's
answers.
"""


def majority_of(membership: Membership) -> int:
    """The size of a quorum. The checks compute it themselves, to find a fault in the core's."""
    return len(membership.members) // 2 + 1


class MembershipChecks:
    """Checks every change of the membership."""

    def __init__(
        self, durable_index: Callable[[ServerId], Index], now_us: Callable[[], int], *, rules: bool
    ) -> None:
        """Create the checks. `durable_index` returns how far a server's log is durable.

        `rules`: whether the rules for leaders are checked.
        """
        self._durable_index = durable_index
        self._now_us = now_us
        self._rules = rules
        self._died_us: dict[ServerId, int] = {}
        self.counts: Counter[str] = Counter()
        """The number of committed membership changes, by `MemberChange.kind`."""
        self.raced: list[Membership] = []
        """The memberships that had no running majority when a leader appended them, because a
        member had just died.

        The cluster may then be unable to continue, although no rule was broken.
        """

    def died(self, identity: ServerId) -> None:
        """Record the time at which an instance ended. Its data is lost, or is only on its disk."""
        self._died_us[identity] = self._now_us()

    def returned(self, identity: ServerId) -> None:
        """Record that an instance is running again, with the data from its disk."""
        self._died_us.pop(identity, None)

    # ---- when a membership is appended

    def check_appended(
        self, epoch_record: EpochRecord, state: State, index: Index, entry: Entry
    ) -> None:
        """Check a membership that a leader appends."""
        new = entry.data
        assert isinstance(new, Membership)
        leader = state.identity
        before_index, _, before = state.log.committed_membership(index - 1)
        found = changes(before, new)
        self._note_race(new)

        if not self._rules:
            return

        if not new.is_filled_by(leader):
            raise Violation("own member", f"{leader} leads, and removes itself: {new}")
        if before_index > state.commit_index:
            raise Violation(
                "one change at a time", f"{leader} appends {new} before {before_index} is committed"
            )
        if state.log.term_at(state.commit_index) != state.current_term:
            raise Violation(
                "own term first",
                f"{leader} appends {new} before it has committed an entry of its term",
            )

        _check_one_step(before, new, found)
        check_vacated(before, new)
        for change in found:
            if change.after:
                self._check_newcomer(epoch_record, ServerId(change.name, change.after))
        if found:
            self._check_guard(state, new)

    def _check_newcomer(self, epoch_record: EpochRecord, newcomer: ServerId) -> None:
        """Check that an instance that becomes a member is caught up, and was never replaced as a
        member before.

        Caught up means that its durable log has the entry that removed the previous instance with
        the same name. A leader counts on a new member only within one election timeout after that.
        """
        if newcomer in epoch_record.vacated:
            raise Violation(
                "incarnation", f"{newcomer} was replaced by a vacant member, and is a member again"
            )
        needed = epoch_record.vacated_at.get(newcomer.name, 1)
        if self._durable_index(newcomer) < needed:
            raise Violation("caught up", f"{newcomer} becomes a member without entry {needed}")

    def _check_guard(self, leader: State, membership: Membership) -> None:
        # The leader may have stepped down in the step in which it appended the membership.
        followers = {} if leader.leadership is None else leader.leadership.progress
        heard = 0
        for identity in membership.identities():
            progress = followers.get(identity)
            delay_us = 0 if progress is None else progress.delay_us * 9 // 8
            lately = self._now_us() - HEARD_US_MAXIMUM - delay_us
            if self._died_us.get(identity, lately) >= lately:
                heard += 1

        if heard < majority_of(membership):
            raise Violation(
                "guard", f"the leader can have heard from only {heard} members of {membership}"
            )

    def _note_race(self, membership: Membership) -> None:
        alive = sum(identity not in self._died_us for identity in membership.identities())
        if alive < majority_of(membership):
            self.raced.append(membership)

    # ---- when a membership is committed

    def check_committed(self, epoch_record: EpochRecord, found: list[MemberChange]) -> None:
        """Check a committed membership. `found` lists its differences from the previous
        membership.
        """
        if len(found) > 1 or _has_swap(found):
            raise Violation("memberships", f"one step changes {found}")

        for change in found:
            self.counts[change.kind] += 1
            name, _, instance_id = change
            if instance_id and ServerId(name, instance_id) in epoch_record.vacated:
                raise Violation(
                    "incarnation", f"{name} has its old instance {instance_id.hex()} again"
                )


def _has_swap(found: list[MemberChange]) -> bool:
    return any(change.kind == "SWAP" for change in found)


def _check_one_step(before: Membership, new: Membership, found: list[MemberChange]) -> None:
    """Check that two consecutive memberships differ in at most one member, addresses included, and
    that no instance directly replaces another.
    """
    touched = {member.name for member in set(before.members) ^ set(new.members)}
    if len(touched) > 1 or _has_swap(found):
        raise Violation("memberships", f"one step from {before} to {new}")


def check_vacated(before: Membership, new: Membership) -> None:
    """Check that a member without a running replica keeps the ID of its last instance."""
    for member in new.members:
        old = before.member(member.name)
        if old is None:
            continue

        is_newly_vacant = member.instance_id is None and old.instance_id
        last_instance = old.instance_id if is_newly_vacant else old.vacated
        if member.vacated != last_instance:
            raise Violation(
                "memberships", f"{member.name} loses its last instance: {before}, {new}"
            )
