"""The rule for servers that belong to different clusters or recovery epochs."""

from __future__ import annotations

from raftudp.common.sentences import Names
from raftudp.core.consensus.vocabulary import Cluster
from raftudp.diagnosis import advice
from raftudp.diagnosis.evidence import Evidence
from raftudp.diagnosis.finding import Finding
from raftudp.formats.wire.client_messages import StatusAnswer


def split_brain(evidence: Evidence) -> Finding | None:
    """Return a finding if one cluster is serving while other servers belong to a different cluster,
    or if servers remain in an epoch that a recovery has replaced.
    """
    sides: dict[Cluster, dict[str, StatusAnswer]] = {}
    for address, _, answer, _ in evidence.reports:  # both sides may use the same names
        if answer is not None and answer.cluster is not None:
            sides.setdefault(answer.cluster, {})[address] = answer
    opened = [one for one, side in sides.items() if any(a.is_open for a in side.values())]
    serving = [one for one in opened if any(a.leader.name for a in sides[one].values())]
    if len(sides) < 2 or not serving:
        return None

    names = {one: Names(answer.name for answer in side.values()) for one, side in sides.items()}
    latest = max(opened, key=lambda one: one.epoch)
    epochs = [one for one in sides if one.cluster_id == latest.cluster_id]
    if old := [one for one in epochs if one.epoch < latest.epoch]:
        is_written = any(one in serving for one in old)
        return advice.SPLIT_BRAIN.found(
            servers=[name for one in old for name in names[one]],
            addresses=Names(address for one in old for address in sides[one]),
            recovered=names[latest],
            epoch=latest.epoch,
            effect="clients can write there" if is_written else "stale reads can return it",
        )

    if len(serving) < 2:
        ours = serving[0]
        others = [one for one in sides if one.cluster_id != ours.cluster_id]
        if not others:
            return None
        return advice.OTHER_CLUSTER.found(
            servers=[name for one in others for name in names[one]],
            addresses=Names(address for one in others for address in sides[one]),
            others=names[ours],
            cluster_id=ours.cluster_id,
        )

    texts = [f"{names[c]} (cluster {c.cluster_id.hex()}, at {Names(sides[c])})" for c in serving]
    return advice.TWO_CLUSTERS.found(sides="; ".join(texts))
