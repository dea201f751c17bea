"""Checks what administrators were told about removed and re-admitted members.

The answers are compared with the committed memberships. If a call ends as *not done*, it did not
change the membership and never will. If it ends as *done*, the membership was as requested at some
moment during the call.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import pairwise
from typing import Final

from raftudp.core.consensus.vocabulary import Cluster, Index, Membership
from raftudp.errors import NotDone
from raftudp.simulation.checks.between_servers import Checks
from raftudp.simulation.checks.epoch_record import EpochRecord, is_before
from raftudp.simulation.checks.instance_state import Moment
from raftudp.simulation.checks.violations import Violation

CHECK: Final = "member calls"


@dataclass(slots=True, eq=False)
class MemberCall:
    """A request to remove a member, or to allow its name again."""

    name: str
    removes: bool
    began: Moment
    ended: Moment | None = None
    """The `Moment` (recovery epoch and commit index) at which the call succeeded. None if the call
    is still running, was refused, or has an unknown outcome.
    """
    is_refused: bool = False
    """Whether the call ended with `NotDone`, which promises that it has no effect."""

    def may_have_caused(self, epoch_record: EpochRecord, index: Index) -> bool:
        """Whether this call may have caused the change that was committed at `index`."""
        if self.is_refused:
            return False
        began_before = self.began.cluster != epoch_record.cluster or self.began.committed < index
        ended = self.ended
        ended_after = (
            ended is None or ended.cluster != epoch_record.cluster or index <= ended.committed
        )
        return began_before and ended_after


class MemberCalls:
    """Records and checks all calls of a run that remove or re-admit a member."""

    def __init__(self, checks: Checks) -> None:
        self._checks = checks
        self._calls: list[MemberCall] = []

    @contextmanager
    def watching(self, name: str, *, removes: bool) -> Iterator[None]:
        """Record the outcome of the `with` block, which removes or re-admits the member `name`. An
        error other than NotDone leaves the outcome unknown: the change may still happen.
        """
        call = MemberCall(name, removes, self._checks.moment())
        self._calls.append(call)
        committed = {one.cluster: len(one.committed) for one in self._checks.epoch_records}
        try:
            yield
        except NotDone:
            call.is_refused = True
            raise
        call.ended = self._checks.moment()
        self._check_done(call, committed)

    def _check_done(self, call: MemberCall, committed: dict[Cluster, Index]) -> None:
        """Check that the membership was as requested at some moment during a successful call.
        `committed` has the commit index of each epoch at the start of the call.
        """
        assert call.ended is not None
        if call.ended.cluster is None or call.began.cluster != call.ended.cluster:
            return
        seen: list[Membership] = []
        for record in self._checks.epoch_records:
            # An epoch answers administrators before it is open to clients.
            if not is_before(self._checks.epoch_records, record.cluster, call.ended.cluster):
                start = committed.get(record.cluster, 0)
                seen += [known for index, _, known in record.memberships if index <= start][-1:]
                seen += [known for index, _, known in record.memberships if index > start]
        if not any(_is_as_asked(call, known) for known in seen):
            what = "removed" if call.removes else "re-admitted"
            raise Violation(CHECK, f"{call.name} was reported as {what}, but never was")

    def judge(self) -> None:
        """Check, at the end of a run, that a recorded call may have caused each committed removal
        or re-admission of a member's name.
        """
        for epoch_record in self._checks.epoch_records:
            for (_, _, before), (index, _, after) in pairwise(epoch_record.memberships):
                if index > epoch_record.inherited_index + 1:
                    self._judge_change(epoch_record, index, before, after)

    def _judge_change(
        self, epoch_record: EpochRecord, index: Index, before: Membership, after: Membership
    ) -> None:
        was = set(before.dismissed)
        now = set(after.dismissed)
        for name in sorted(was ^ now):
            removes = name in now
            calls = [call for call in self._calls if (call.name, call.removes) == (name, removes)]
            if not any(call.may_have_caused(epoch_record, index) for call in calls):
                what = "removed" if removes else "re-admitted"
                told = (
                    "all callers were told that it was not done" if calls else "nobody requested it"
                )
                raise Violation(CHECK, f"{name} was {what} at index {index}, but {told}")


def _is_as_asked(call: MemberCall, membership: Membership) -> bool:
    is_out = call.name in membership.dismissed and membership.member(call.name) is None
    return is_out if call.removes else call.name not in membership.dismissed
