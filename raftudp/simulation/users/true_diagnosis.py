"""Checks that `raftudp why` does not report a missing leader while a leader works, even if the
client reaches only some servers.

The check only reads the servers. It sends nothing and draws no random number, so it changes no run.
"""

from collections.abc import Sequence
from typing import Final

from raftudp.core.consensus.vocabulary import Role
from raftudp.diagnosis.causes import Cause
from raftudp.diagnosis.cluster_rules.order import diagnose_cluster
from raftudp.diagnosis.evidence import JUST_HEARD_US, Evidence
from raftudp.diagnosis.reports import ServerReport
from raftudp.formats.wire.admin_messages import DiagnosisAnswer, Heard
from raftudp.simulation.checks.violations import Violation
from raftudp.simulation.network.transport import address_of
from raftudp.simulation.servers.process import Process

DIAGNOSIS_INTERVAL_US: Final = 1_000_000
_WITHOUT_LEADER: Final = frozenset(
    {
        Cause.ELECTION,
        Cause.MEMBERS_APART,
        Cause.VOTES_REFUSED,
        Cause.MEMBERS_DOWN,
        Cause.MEMBERS_CATCHING_UP,
        Cause.QUORUM_LOST,
        Cause.TOTAL_LOSS,
        Cause.NOT_CREATED,
    }
)


def check_diagnosis(running: Sequence[Process]) -> None:
    """Check the diagnosis of `why` for a client that reaches all servers, all but the leader, or
    only one follower.
    """
    awake = [one for one in running if not one.is_paused]
    clusters = {one.state.cluster for one in awake} - {None}
    has_duplicates = len({one.name for one in running}) < len(running)
    if len(clusters) != 1 or has_duplicates:
        return  # there is no single truth

    leader = max(awake, key=lambda one: (one.state.current_term, one.state.role is Role.LEADER))
    if not (followers := _working_followers(leader, awake)):
        return

    answers = {one.name: one.replica.self_report.describe(0, one.now_us()) for one in awake}
    for reached in (awake, [one for one in awake if one is not leader], followers[:1]):
        reports = [ServerReport(address_of(p.name), p.name, answers[p.name], None) for p in reached]
        if leader not in reached:
            reports.append(ServerReport(address_of(leader.name), leader.name, None, "no answer"))

        diagnoses = {}
        for one in reached:
            if one in followers:
                heard = Heard(leader.name, _silence_us(one))
                diagnoses[address_of(one.name)] = DiagnosisAnswer(0, (heard,), "", ())

        found = diagnose_cluster(Evidence(reports, diagnoses=diagnoses, has_waited=True))
        if found.cause in _WITHOUT_LEADER:
            names = ", ".join(one.name for one in reached)
            text = f"{leader.name} leads a majority, but a client of {names} is told: {found.text}"
            raise Violation("true diagnosis", text)


def _working_followers(leader: Process, awake: Sequence[Process]) -> list[Process]:
    """The voters that hear this leader. Empty unless they and the leader are a majority."""
    state = leader.state
    membership = leader.state.membership
    is_leader = state.role is Role.LEADER and membership.is_filled_by(leader.identity)
    if not is_leader or state.log.membership_index > state.commit_index:
        return []

    followers = [
        one
        for one in awake
        if one is not leader
        and (one.state.leader, one.state.current_term) == (leader.identity, state.current_term)
        and one.state.membership == membership
        and membership.is_filled_by(one.identity)
        and _silence_us(one) < JUST_HEARD_US
    ]
    voters = 1 + len(followers)
    is_majority = 2 * voters > len(membership.members)
    return followers if is_majority else []


def _silence_us(follower: Process) -> int:
    return follower.now_us() - follower.state.election.heard_from_leader_us
