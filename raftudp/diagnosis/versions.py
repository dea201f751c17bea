"""Finds replicas whose version is too old."""

import re

from raftudp.diagnosis import advice
from raftudp.diagnosis.evidence import Evidence
from raftudp.diagnosis.finding import Finding
from raftudp.diagnosis.level_figure import LOG_LEVEL, SUPPORTED_LEVEL
from raftudp.formats.wire.replica_states import OUTDATED


def left_behind(evidence: Evidence) -> list[str]:
    """Return the servers that don't support the feature level of the most recent log."""
    levels = evidence.figure(LOG_LEVEL)
    supported = evidence.figure(SUPPORTED_LEVEL)
    level = max((levels.get(answer.name, 0) for answer in evidence.newest), default=0)
    return [
        name
        for name, answer in evidence.answers.items()
        if not answer.is_dismissed
        and (answer.state == OUTDATED or supported.get(name, level) < level)
    ]


def open_upgrade(evidence: Evidence) -> Finding | None:
    """Return a note if all members support a higher feature level than the log has, or else
    None.
    """
    told = evidence.figure(SUPPORTED_LEVEL)
    supported = min((told.get(name, 0) for name in evidence.members), default=0)
    level = max(evidence.figure(LOG_LEVEL).values(), default=0)
    if not evidence.is_open or not 0 < level < supported:
        return None
    return advice.UPGRADE_OPEN.found(level=level, supported=supported)


def is_too_old(version: str) -> bool:
    """Whether the version in a replica's status is before 0.11.0. A status has no feature level."""
    return re.match(r"0\.(\d|10)\.", version) is not None


def _below_floor(evidence: Evidence) -> list[str]:
    """Return the servers that don't support the floor, except removed ones."""
    members = [answer for answer in evidence.answers.values() if not answer.is_dismissed]
    return sorted(answer.name for answer in members if is_too_old(answer.version))


def objection_to_new_epoch(evidence: Evidence) -> Finding | None:
    """Return a finding that names the servers whose version is too old to take part in a new
    recovery epoch, or None if there are none.
    """
    # A recovery epoch begins at the minimum feature level, and these servers could not follow.
    names = _below_floor(evidence)
    return advice.EPOCH_NEEDS_FLOOR.found(servers=names) if names else None


def add_version_problems(found: Finding, evidence: Evidence) -> Finding:
    """Add to a finding the problems that the replicas' software versions cause. They replace a
    finding that is only their symptom, or that is not urgent.
    """
    if found.is_loss:
        return found

    is_symptom = found.cause in ("member-apart", "catching-up")
    if names := left_behind(evidence):
        problem = advice.LEFT_BEHIND.found(servers=names)
        is_symptom = is_symptom and set(found.servers) <= set(names)
    elif names := _below_floor(evidence):
        # Here the replica that looks cut off or empty is one of this version.
        problem = advice.CLUSTER_OUTDATED.found(servers=names)
    else:
        return found

    if is_symptom or not found.is_urgent or found.cause == "members-apart":
        return problem
    return found.then(problem._replace(cause=""))
