"""Counts majorities, and the failures that a cluster still tolerates."""

from collections.abc import Collection
from typing import Final

from raftudp.diagnosis.evidence import Evidence
from raftudp.diagnosis.finding import Template

SAFE_MEMBERS: Final = 3
"""The smallest number of members with which a cluster tolerates a failure."""


def majority_of(members: int) -> int:
    """Return the size of the smallest majority in a cluster of `members` servers."""
    return members // 2 + 1


def tolerated_failures(members: int) -> int:
    """Return the number of failures that a cluster of `members` servers tolerates."""
    return members - majority_of(members)


class Voters:
    """The voting members that may still have their data, according to the most recent log.

    A member that answers with a different instance ID has lost its data, even if it is catching up.
    A member that does not answer is assumed to have its data, unless it is known to be gone.
    """

    def __init__(self, evidence: Evidence) -> None:
        members = evidence.newest[0].membership.members if evidence.newest else ()
        instances = {
            member.name: member.instance_id for member in members if member.instance_id is not None
        }
        answers = evidence.answers
        self.needed = majority_of(len(members))
        self.answering = [
            n for n, answer in answers.items() if answer.instance_id == instances.get(n)
        ]
        self.silent = [name for name in evidence.may_have_data if name in instances]

    def have_majority(self) -> bool:
        """Whether the voters that answer are a majority."""
        return len(self.answering) >= self.needed

    def is_quorum_lost(self) -> bool:
        """Whether the answering and the silent voters together are fewer than a majority."""
        return len(self.answering) + len(self.silent) < self.needed


def lagging_servers(evidence: Evidence) -> set[str]:
    """Return the names of the servers that answer, but wait for their disk or lag behind the
    leader, and so can't store a new entry soon.
    """
    return {*evidence.measured(lambda one: one.disk_wait_us), *evidence.followers_behind}


def working_voters(evidence: Evidence) -> set[str]:
    """Return the names of the leader and of the voters that answer it."""
    leader = evidence.leader
    if leader is None:
        return set()

    voters = Voters(evidence)
    running = [*voters.answering, *(name for name in voters.silent if name in evidence.unreached)]
    return {name for name in running if name == leader.name or evidence.is_heard(name)}


def spare_voters(evidence: Evidence, without: Collection[str] = ()) -> int:
    """Return how many more voters than a majority can store a new entry soon, not counting those in
    `without`. The result is negative if they are no majority.
    """
    storing = working_voters(evidence).difference(lagging_servers(evidence), without)
    return len(storing) - Voters(evidence).needed


def stopping_servers(evidence: Evidence) -> set[str]:
    """Return the names of the replicas that are known to have been told to stop."""
    # A replica reports its wait only after some seconds, but its pod shows it at once.
    ending = {name for name, pod in evidence.pods.items() if pod.is_ending}
    return ending.union(evidence.measured(lambda one: one.stop_left_s))


def case_by_tolerance[T: Template](evidence: Evidence, *, none: T, until_stops: T, lasting: T) -> T:
    """Choose a case by whether the cluster tolerates a further failure, and whether it still does
    without the replicas that wait to stop.
    """
    if spare_voters(evidence, without=stopping_servers(evidence)) > 0:
        return lasting
    return until_stops if spare_voters(evidence) > 0 else none
