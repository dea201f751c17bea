"""The rule for members whose version is too old for the cluster."""

from raftudp.diagnosis import advice
from raftudp.diagnosis.causes import Cause
from raftudp.diagnosis.cluster_rules.silent_servers import about_silent
from raftudp.diagnosis.evidence import Evidence
from raftudp.diagnosis.finding import Finding
from raftudp.diagnosis.versions import left_behind


def add_version_problems(found: Finding, evidence: Evidence) -> Finding:
    """Add to a finding the problems that the replicas' software versions cause. They replace a
    finding that is not urgent, because it may be their symptom or count on an outdated member.
    Other members that are down or behind are still named.
    """
    names = left_behind(evidence)
    if found.is_loss or not names:
        return found

    problem = advice.LEFT_BEHIND.found(servers=names)
    if found.is_urgent:
        return found.then(problem.as_note())

    if down := [name for name in evidence.silent if name in evidence.members]:
        return problem.then(about_silent(advice.ALSO_DOWN, evidence, down))

    is_about_others = any(name not in names for name in found.servers)
    if is_about_others and found.cause in {Cause.MEMBER_APART, Cause.CATCHING_UP}:
        return problem.then(found.as_note())
    return problem
