"""Accounts for servers that don't answer because their Kubernetes StatefulSet was scaled down."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace

from raftudp.diagnosis import advice
from raftudp.diagnosis.evidence import Evidence
from raftudp.diagnosis.reports import failure_report
from raftudp.system.marker.content import MarkerState


def with_missing_pods(evidence: Evidence, without_pod: Collection[str]) -> Evidence:
    """Return a copy of the evidence that records that the servers in `without_pod` have no pod.

    A member without a pod is reported as failed, and waiting will not bring it back. A non-member
    without a pod has left the cluster, and appears only in an outdated list of servers.
    """
    marker = evidence.marker
    members = evidence.members
    is_recorded = marker is not None and marker.state is not MarkerState.RECOVERING
    if not members:
        members = dict(marker.servers) if marker and is_recorded else evidence.addresses

    missing = [name for name in without_pod if name in members]
    left = [] if evidence.newest else [name for name in without_pod if name not in members]
    reports = [
        failure_report(report.server, name, advice.HINT_NO_POD, advice.MEMBERS_WITHOUT_PODS.cause)
        if name in missing
        else report
        for report in evidence.reports
        if (name := evidence.names[report.server]) not in left
    ]

    # The pod's settings name servers that have left, so commands must name the servers themselves.
    is_listed = evidence.places.known_in_pod is not None and left
    places = evidence.places._replace(known_in_pod=()) if is_listed else evidence.places
    return replace(evidence, reports=reports, places=places, without_pod=missing, left=left)
