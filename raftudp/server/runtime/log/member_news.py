"""Builds a leader's log lines about the other members: a member is silent, a member is back, or all
members answer and have the data.
"""

import logging
from collections.abc import Collection, Mapping
from typing import Final, NamedTuple

from raftudp.core.consensus.outputs import FollowerStatus, ServerStatus
from raftudp.core.consensus.vocabulary import NO_MEMBERSHIP, Role, ServerId

PLANNED_ABSENCE_US: Final = 60_000_000
"""How long a member may be absent after an announced stop before that is reported. Kubernetes
usually replaces a pod in less time.
"""
WHOLE_UPDATES: Final = 2
"""The number of calls of `MemberNews.update` in which all members must answer and have the data
before `cluster_whole` is logged. One call is not enough: a leader that is shutting down still looks
healthy for a moment between its handover and the announcement of its stop.
"""


class NewsLine(NamedTuple):
    """A line for the log."""

    level: int
    event: str
    message: str
    other: str | None = None
    """The name of the member that the line is about; None for the whole cluster."""


class MemberNews:
    """Detects when members fall silent, answer again or restart, and builds the log lines."""

    def __init__(self, silent_us: int) -> None:
        """`silent_us`: how long a member may not answer before that is reported."""
        self._silent_us = silent_us
        self._term = 0
        self._silent: set[ServerId] = set()
        """The members that were reported as silent."""
        self._planned: dict[ServerId, int] = {}
        """The members that have announced a stop and are not back, each with the microseconds
        since its last answer, as of the latest update."""
        self._membership = NO_MEMBERSHIP
        self._commit_index = 0
        self._whole_updates = 0

    def update(
        self,
        status: ServerStatus,
        contact_us: Mapping[str, int],
        restarted: Collection[ServerId] = (),
    ) -> list[NewsLine]:
        """Returns log lines for the changes of the members since the previous call. `contact_us`
        says how long ago each member answered.

        A member that was replaced by a new, empty instance has no line: the core tells about it.
        """
        if status.role is not Role.LEADER:
            return []
        if status.term != self._term:
            self._term = status.term
            self._silent = set()
            self._planned = {}
            self._whole_updates = 0

        by_name = {follower.name: follower for follower in status.followers}
        followers = {
            member: by_name[member.name]
            for member in status.membership.identities()
            if member.name in by_name
        }
        self._silent &= followers.keys()
        self._planned = {one: us for one, us in self._planned.items() if one in followers}

        lines: list[NewsLine] = []
        for member, follower in followers.items():
            if member in restarted:
                lines.append(self._restart(member))
            lines += self._silence(member, follower, contact_us[member.name])

        is_complete = self._all_answer(status, followers.values())
        if lines or not is_complete or status.membership != self._membership:
            self._whole_updates = 0
        self._membership = status.membership

        if is_complete and self._all_have_data(status, followers.values()):
            self._whole_updates += 1
            if self._whole_updates == WHOLE_UPDATES:
                lines.append(_whole(status))
        self._commit_index = status.commit_index
        return lines

    def _restart(self, member: ServerId) -> NewsLine:
        message = f"{member.name} has restarted with its data."
        if member in self._planned:
            message = f"{member.name} is back after its planned stop, with its data."
        return NewsLine(logging.INFO, "member_restarted", message, member.name)

    def _silence(
        self, member: ServerId, follower: FollowerStatus, contact_us: int
    ) -> list[NewsLine]:
        name = member.name
        # A member that has restarted is no longer stopping, but it may not have answered yet.
        if follower.is_stopping or contact_us >= self._planned.get(member, contact_us + 1):
            self._planned[member] = contact_us
        else:
            self._planned.pop(member, None)

        if member in self._silent:
            if contact_us >= self._silent_us:
                return []
            self._silent.remove(member)
            return [NewsLine(logging.INFO, "member_answers", f"{name} answers again.", name)]

        if contact_us < self._silent_us:
            return []
        message = f"{name} does not answer. It has stopped, or the network has a problem."
        if member in self._planned:
            if contact_us < PLANNED_ABSENCE_US:
                return []
            message = f"{name} is not back {contact_us // 1_000_000} s after its planned stop."

        self._silent.add(member)
        return [NewsLine(logging.WARNING, "member_silent", message, name)]

    def _all_answer(self, status: ServerStatus, followers: Collection[FollowerStatus]) -> bool:
        """Whether no member is missing, silent, stopping or too old for the cluster's feature
        level.
        """
        if len(followers) + 1 < len(status.membership.members):
            return False
        return not any(
            one.last_heard_us is None
            or one.last_heard_us >= self._silent_us
            or one.is_stopping
            or one.is_left_behind
            for one in followers
        )

    def _all_have_data(self, status: ServerStatus, followers: Collection[FollowerStatus]) -> bool:
        """Whether the cluster is open for clients, its membership is committed, and all followers
        have the data.
        """
        # Under load a follower is always a little behind, so the previous commit index counts.
        has_data = all(one.match_index >= self._commit_index for one in followers)
        return has_data and status.is_open and status.membership_committed


def _whole(status: ServerStatus) -> NewsLine:
    count = len(status.membership.members)
    leader = status.identity.name
    members = "its only member has" if count == 1 else f"all {count} members answer and have"
    message = f"The cluster is whole: {members} the data. {leader} is the leader."
    return NewsLine(logging.INFO, "cluster_whole", message)
