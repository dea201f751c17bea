"""Accounts for servers that don't answer because their Kubernetes StatefulSet was scaled down."""

from collections.abc import Collection
from dataclasses import replace

from raftudp.diagnosis import advice
from raftudp.diagnosis.causes import Cause
from raftudp.diagnosis.evidence import Evidence
from raftudp.diagnosis.reports import failure_report
from raftudp.diagnosis.voters import Voters
from raftudp.system.marker.content import MarkerState


def with_missing_pods(evidence: Evidence, without_pod: Collection[str]) -> Evidence:
    """Return a copy of the evidence that records that the servers in `without_pod` have no pod.

    A member without a pod is reported as failed, and waiting will not bring it back. A server
    without a pod has left the cluster if neither the marker file nor a replica calls it a member.
    It appears only in an outdated list of servers.
    """
    members = _members(evidence)
    missing = [name for name in without_pod if name in members]
    left = [name for name in without_pod if name not in members]

    reports = []
    for report in evidence.reports:
        address = report.server
        name = evidence.names[address]
        if name in missing:
            failure = failure_report(address, name, advice.HINT_NO_POD, Cause.MEMBERS_WITHOUT_PODS)
            reports.append(failure)
        elif name not in left:
            reports.append(report)

    return replace(evidence, reports=reports, without_pod=missing, left=left)


def _members(evidence: Evidence) -> Collection[str]:
    """Return the names of the servers that may still be members."""
    if evidence.leader is not None and Voters(evidence).have_majority():
        return evidence.members  # the marker file and the other replicas can only be behind

    marker = evidence.marker
    is_recorded = marker is not None and marker.state is not MarkerState.RECOVERING
    if evidence.newest or is_recorded:
        return evidence.possible_members
    return evidence.addresses
