"""Diagnoses a cluster. This module has the order in which the rules apply."""

from raftudp.diagnosis.cluster_rules import (
    local_processes,
    old_copies,
    outdated_members,
    pods,
    silence_reasons,
    silent_servers,
    state_machines,
    with_leader,
    without_data,
    without_leader,
)
from raftudp.diagnosis.cluster_rules.side_notes import add_side_notes
from raftudp.diagnosis.cluster_rules.split_brain import split_brain
from raftudp.diagnosis.evidence import Evidence
from raftudp.diagnosis.finding import Finding
from raftudp.diagnosis.voters import Voters


def diagnose_cluster(evidence: Evidence) -> Finding:
    """Return a finding with the most likely cause of a cluster's problem, and what to do."""
    found = split_brain(evidence) or _one_cluster(evidence)
    found = outdated_members.add_version_problems(found, evidence)
    found = old_copies.add_lost_writes(found, evidence)
    return add_side_notes(found, evidence)


def _one_cluster(evidence: Evidence) -> Finding:
    """Find the main cause, and add what else is known. A later step may replace earlier advice."""
    found = _main_cause(evidence)
    found = silence_reasons.add_reason_for_silence(found, evidence)
    found = pods.add_possible_restart(found, evidence)
    found = pods.add_pod_problems(found, evidence)
    found = silent_servers.add_changed_addresses(found, evidence)
    found = found.then(with_leader.blocked_join(evidence))
    found = state_machines.add_low_limits(found, evidence)
    found = found.then(with_leader.waiting_stop(evidence))
    found = pods.add_removals(found, evidence)
    return local_processes.add_process_problems(found, evidence)


def _main_cause(evidence: Evidence) -> Finding:
    """Return the finding of the first rule that applies."""
    if found := pods.members_without_pods(evidence):
        return found
    if not evidence.newest:
        return without_data.diagnose(evidence)

    voters = Voters(evidence)
    found = (
        without_leader.interrupted_recovery(evidence)
        or without_leader.unreached_leader(evidence)
        or without_leader.quorum_lost(evidence, voters)
        or without_leader.no_majority(evidence, voters)
        or state_machines.stopped_machines(evidence)
    )
    if found:
        return found

    if evidence.leader is None:
        return without_leader.diagnose(evidence, voters)
    return with_leader.diagnose(evidence, evidence.leader)
