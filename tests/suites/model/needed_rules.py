"""The rules that the model must show to be necessary, each with its search."""

from typing import NamedTuple

from raftudp.simulation.planted_bugs.planting import PlantedBug
from tests.simulation.planted_bugs.all_bugs import all_planted_bugs
from tests.suites.model import bugs
from tests.suites.model.spin import Bounds

BUGS = {
    bug.name: bug
    for bug in (*all_planted_bugs(), *vars(bugs).values())
    if isinstance(bug, PlantedBug)
}


class NeededRule(NamedTuple):
    name: str
    violated: str
    """The property of the model that needs the rule."""
    bug: str
    check: str
    """The simulator's check that stops the real servers if they have the bug."""
    bounds: Bounds


THREE = Bounds(restarts=False)
THREE_TERMS = Bounds(terms=3, candidates="AB", restarts=False, commands=False)
RETURN = Bounds(spares="C", losses=1, restarts=False)
FOUR = Bounds(members=4, restarts=False, commands=False)
ELECTION = "ELECTION_SAFETY"
COMPLETENESS = "LEADER_COMPLETENESS"
APPLIED = "STATE_MACHINE_SAFETY"
LOST = "NOTHING_LOST"
READS = "READS_ARE_CURRENT"
NEEDED = [
    NeededRule("ONE_VOTE", ELECTION, "vote-reset-within-term", "one vote", THREE),
    NeededRule("VOTE_ON_DISK", ELECTION, "vote-lost-in-restart", "one vote", Bounds()),
    NeededRule("TERM_ON_DISK", ELECTION, "term-lost-in-restart", "one vote", Bounds()),
    NeededRule(
        "VOTE_OF_THIS_TERM", ELECTION, "vote-of-older-term-counted", "election", THREE_TERMS
    ),
    NeededRule("COUNT_ONCE", ELECTION, "vote-counted-twice", "election", FOUR),
    NeededRule("COMPARE_LOGS", APPLIED, "outdated-log-gets-votes", "state machine safety", THREE),
    NeededRule(
        "LATER_TERM_WINS",
        COMPLETENESS,
        "longer-log-beats-later-term",
        "leader completeness",
        THREE._replace(terms=3, entries=3, candidates="AB"),
    ),
    NeededRule("CHECK_PREVIOUS", "LOG_MATCHING", "consistency-unchecked", "log matching", THREE),
    NeededRule("TRUNCATE_ONLY_CONFLICTS", LOST, "truncation-on-any-overlap", "commitment", THREE),
    NeededRule("MATCH_VERIFIED", LOST, "match-index-from-whole-log", "commitment", THREE),
    NeededRule("HINT_IS_NO_MATCH", LOST, "hint-taken-for-match", "commitment", THREE),
    NeededRule(
        "COMMIT_VERIFIED",
        APPLIED,
        "commit-beyond-verified",
        "state machine safety",
        THREE._replace(followers_commit=True),
    ),
    NeededRule(
        "COMMIT_OWN_TERM",
        COMPLETENESS,
        "prior-term-commit",
        "commitment",
        THREE._replace(terms=4, candidates="AB"),
    ),
    NeededRule(
        "ACK_OF_THIS_TERM",
        LOST,
        "acknowledgement-of-older-term-counted",
        "commitment",
        Bounds(slow_disk=True),
    ),
    NeededRule(
        "COUNT_DURABLE", LOST, "whole-log-taken-for-durable", "commitment", Bounds(slow_disk=True)
    ),
    NeededRule("READ_AFTER_COMMIT", READS, "read-before-own-term-commit", "read index", THREE),
    NeededRule("READ_CONFIRMED", READS, "read-unconfirmed", "read index", THREE),
    NeededRule("BY_INSTANCE", COMPLETENESS, "counted-by-name", "commitment", RETURN),
    NeededRule(
        "IN_FORCE_AT_ONCE",
        ELECTION,
        "elected-by-committed-membership",
        "one leader",
        Bounds(members=1, new_names=2, entries=3, commands=False, followers_commit=True),
    ),
    NeededRule("ONE_STEP", COMPLETENESS, "one-step-swap", "memberships", RETURN),
    NeededRule(
        "ONE_AT_A_TIME",
        APPLIED,
        "overlapping-changes",
        "leader completeness",
        THREE._replace(removable="BC"),
    ),
    NeededRule(
        "OWN_TERM_FIRST",
        COMPLETENESS,
        "change-before-own-term-commit",
        "leader completeness",
        FOUR._replace(terms=3, removable="AB", candidates="AB"),
    ),
    NeededRule(
        "NEVER_BACK",
        "MEMBERS_KEEP_DATA",
        "replaced-instance-returns",
        "incarnation",
        Bounds(spares="C", twins=True, terms=1, followers_commit=True),
    ),
    NeededRule(
        "CHECK_EPOCH",
        APPLIED,
        "epoch-ignored",
        "state machine safety",
        Bounds(terms=3, entries=1, recovers=True, followers_commit=True),
    ),
    NeededRule(
        "SURVIVOR_KEEPS_DATA",
        "MEMBERS_KEEP_DATA",
        "survivor-obeys-earlier-vacate",
        "recovery",
        Bounds(spares="C", twins=True, terms=1, entries=1, recovers=True),
    ),
]

CONFIRMING = Bounds(restarts=False, confirmed_reads=True)
NEEDED_BY_CONFIRMED_READS = {
    "ANSWER_AFTER_COMMIT": CONFIRMING,
    "AWAIT_CONFIRMERS": CONFIRMING,
    "CONFIRM_AFTER_BEGIN": CONFIRMING,
    "CONFIRM_TERM": CONFIRMING,
    "CONFIRM_EPOCH": CONFIRMING._replace(terms=3, entries=1, losses=1, recovers=True),
    "CONFIRM_INSTANCE": CONFIRMING._replace(spares="C", losses=1),
    "CONFIRM_LATEST_MEMBERS": CONFIRMING._replace(members=1, new_names=2, entries=3),
    "CONFIRM_CHECKED_DISK": CONFIRMING._replace(losses=1),
}
"""Their counterexamples are not replayed, because the scripted cluster has no clients."""
