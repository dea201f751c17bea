"""Finds replicas that are older than the previous release."""

from __future__ import annotations

from collections.abc import Collection

from raftudp.compat.replicas.releases import PREVIOUS, is_too_old
from raftudp.diagnosis import advice
from raftudp.diagnosis.finding import Finding
from raftudp.wire.client_messages import StatusAnswer
from raftudp.wire.replica_states import CATCHING_UP, NOT_INITIALISED, PEERS_TOO_OLD


def stopped_rollout(answers: Collection[StatusAnswer]) -> Finding | None:
    """A replica of this version does not join, because the others are too old."""
    waiting = sorted(answer.name for answer in answers if answer.state == PEERS_TOO_OLD)
    return advice.ROLLOUT_STOPPED.found(servers=waiting, previous=PREVIOUS) if waiting else None


def unusable_cluster(answers: Collection[StatusAnswer]) -> Finding | None:
    """Clients of this version can't use the cluster. A replica that fails to join newer ones does
    not count, because they serve without it.
    """
    leading = {answer.version for answer in answers if answer.role == "leader"}
    if any(version != PREVIOUS and not is_too_old(version) for version in leading):
        return None  # such a leader raises the level with a majority
    old = [answer for answer in answers if is_too_old(answer.version)]
    if len(old) < len(answers):
        old = [answer for answer in old if answer.state not in (CATCHING_UP, NOT_INITIALISED)]
    names = sorted(answer.name for answer in old)
    return advice.CLUSTER_OUTDATED.found(servers=names, previous=PREVIOUS) if old else None


def objection_to_new_epoch(answers: Collection[StatusAnswer]) -> Finding | None:
    """A recovery epoch begins at the floor, and these servers could not follow."""
    names = sorted(answer.name for answer in answers if is_too_old(answer.version))
    return advice.EPOCH_NEEDS_FLOOR.found(servers=names, previous=PREVIOUS) if names else None
