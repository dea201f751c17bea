"""The rule for writes that were lost after a start on an old copy of a data directory."""

from raftudp.diagnosis import advice
from raftudp.diagnosis.evidence import Evidence
from raftudp.diagnosis.finding import Finding


def add_lost_writes(found: Finding, evidence: Evidence) -> Finding:
    """Name the data that replicas have given up. A problem that needs action remains the cause."""
    reports = [
        (evidence.names[address], measured.lost_writes)
        for address, measured in evidence.measurements.items()
        if measured.lost_writes is not None
    ]
    if not reports:
        return found

    steps = [report.finding(name).step for name, report in reports]
    loss = advice.WRITES_LOST.found(servers=[name for name, _ in reports])
    loss = loss._replace(step=" ".join(steps))

    needs_action = found.is_urgent or found.remedy is not None or evidence.leader is None
    return found._replace(
        cause=found.cause if needs_action else loss.cause,
        problem=f"{loss.text} {found.problem}",
        is_urgent=True,
    )
