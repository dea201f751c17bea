"""Finds replicas whose version is too old."""

from __future__ import annotations

from collections.abc import Collection

from raftudp.common.compat.releases import PREVIOUS, is_previous, is_too_old
from raftudp.diagnosis import advice
from raftudp.diagnosis.evidence import Evidence
from raftudp.diagnosis.finding import Finding
from raftudp.diagnosis.level_figure import LOG_LEVEL, SUPPORTED_LEVEL
from raftudp.formats.wire.client_messages import StatusAnswer
from raftudp.formats.wire.replica_states import (
    CATCHING_UP,
    NOT_INITIALISED,
    OUTDATED,
    PEERS_TOO_OLD,
)


def stopped_rollout(answers: Collection[StatusAnswer]) -> Finding | None:
    """Return a finding if an upgraded replica refuses to join because the other members run a
    version that is too old. Otherwise return None.
    """
    waiting = sorted(answer.name for answer in answers if answer.state == PEERS_TOO_OLD)
    return advice.ROLLOUT_STOPPED.found(servers=waiting, previous=PREVIOUS) if waiting else None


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


def _leads_without_old_ones(answer: StatusAnswer) -> bool:
    is_newer = not is_previous(answer.version) and not is_too_old(answer.version)
    return is_newer and answer.role == "leader"


def ignored_members(leader: StatusAnswer, unheard: Collection[StatusAnswer]) -> Finding | None:
    """Return the finding about members in `unheard` that the leader ignores because their version
    is too old, or None if there are none.
    """
    # With a disk such a replica says that it is ready, as long as it hears the leader.
    names = sorted(answer.name for answer in unheard if is_too_old(answer.version))
    if not names or not _leads_without_old_ones(leader):
        return None
    return advice.MEMBER_IGNORED.found(servers=names, leader=leader.name, previous=PREVIOUS)


def unusable_cluster(answers: Collection[StatusAnswer]) -> Finding | None:
    """Return a finding if the replicas are too old for clients of this version. An old replica that
    fails to join newer replicas is ignored, because the cluster serves without it.
    """
    if any(map(_leads_without_old_ones, answers)):
        return None
    old = [answer for answer in answers if is_too_old(answer.version)]
    if len(old) < len(answers):
        old = [answer for answer in old if answer.state not in (CATCHING_UP, NOT_INITIALISED)]
    names = sorted(answer.name for answer in old)
    return advice.CLUSTER_OUTDATED.found(servers=names, previous=PREVIOUS) if old else None


def objection_to_new_epoch(answers: Collection[StatusAnswer]) -> Finding | None:
    """Return a finding that names the servers whose version is too old to take part in a new
    recovery epoch, or None if there are none.
    """
    # A recovery epoch begins at the minimum feature level, and these servers could not follow.
    names = sorted(answer.name for answer in answers if is_too_old(answer.version))
    return advice.EPOCH_NEEDS_FLOOR.found(servers=names, previous=PREVIOUS) if names else None


def add_version_problems(found: Finding, evidence: Evidence) -> Finding:
    """Add to a finding the problems that the replicas' software versions cause. They replace a
    finding that is only their symptom, or that is not urgent.
    """
    answers = evidence.answers.values()
    if not found.is_loss and (names := left_behind(evidence)):
        behind = advice.LEFT_BEHIND.found(servers=names)
        is_about_them = set(found.servers) <= set(names)
        is_symptom = is_about_them and found.cause in ("member-apart", "catching-up")
        if is_symptom or not found.is_urgent or found.cause == "members-apart":
            return behind
        return found.then(behind._replace(cause=""))

    if not found.is_urgent and (unusable := unusable_cluster(answers)):
        return found._replace(footnote=f"{found.footnote}\n{unusable}".strip())
    return found
