"""Tells which members do not answer the leader, for the log and the metrics."""

from typing import Final

from raftudp.core.consensus.outputs import ServerStatus
from raftudp.core.consensus.vocabulary import Role
from raftudp.diagnosis.voters import tolerated_failures

SILENT_US: Final = 2_000_000
"""How long a member may not answer before it is reported. Heartbeats are much more frequent."""


class SilentMembers:
    """Tracks how long each member has not answered, while this replica leads. Only the leader gets
    answers from all members.
    """

    def __init__(self, silent_us: int = SILENT_US) -> None:
        """`silent_us` is the time without an answer after which a member counts as failed. It must
        be longer than several heartbeats.
        """
        self._silent_us = silent_us
        self._term = 0
        """The term in which this replica leads; 0 while it does not."""
        self._leading_since_us = 0
        self.last_contact_us: dict[str, int] = {}
        """The time since the last answer of each other member and each learner, by name. Without an
        answer, it counts from when this replica became the leader. Empty unless this replica leads.
        """
        self.failures_tolerated: int | None = None
        """The number of further members that can fail while a majority remains. None unless this
        replica leads.
        """

    def update(self, status: ServerStatus, now_us: int) -> None:
        """Recompute `last_contact_us` and `failures_tolerated` from the server's status."""
        if status.role is not Role.LEADER:
            self._term = 0
            self.last_contact_us = {}
            self.failures_tolerated = None
            return

        if status.term != self._term:
            self._term = status.term
            self._leading_since_us = now_us
        leading_us = now_us - self._leading_since_us

        # A peer that never answered this leader is silent since the leader's term began.
        names = [member.name for member in status.membership.members]
        contact_us = {name: leading_us for name in names if name != status.identity.name}
        for follower in status.followers:
            heard_us = follower.last_heard_us
            contact_us[follower.name] = leading_us if heard_us is None else heard_us

        members = {identity.name for identity in status.membership.identities()}
        silent = frozenset(name for name in members if contact_us.get(name, 0) >= self._silent_us)
        left_behind = {follower.name for follower in status.followers if follower.is_left_behind}
        failed = len(names) - len(members - silent - left_behind)

        self.last_contact_us = contact_us
        self.failures_tolerated = max(tolerated_failures(len(names)) - failed, 0)
