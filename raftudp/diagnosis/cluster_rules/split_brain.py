"""The rule for servers that belong to different clusters or recovery epochs."""

from typing import NamedTuple

from raftudp.common.sentences import Names
from raftudp.core.consensus.vocabulary import Cluster
from raftudp.diagnosis import advice
from raftudp.diagnosis.evidence import Evidence
from raftudp.diagnosis.finding import Finding
from raftudp.formats.wire.client_messages import StatusAnswer


class _Side(NamedTuple):
    """The servers that report the same cluster ID and recovery epoch."""

    cluster_id: bytes
    epoch: int
    answers: dict[str, StatusAnswer]
    """The status answers by address, because several processes may use the same name."""

    @property
    def names(self) -> Names:
        return Names(answer.name for answer in self.answers.values())

    @property
    def addresses(self) -> Names:
        return Names(self.answers)

    @property
    def is_open(self) -> bool:
        """Whether a server reports that the epoch was opened for clients."""
        return any(answer.is_open for answer in self.answers.values())

    @property
    def is_serving(self) -> bool:
        """Whether the epoch is open, and a server knows a leader."""
        has_leader = any(answer.leader.name for answer in self.answers.values())
        return self.is_open and has_leader


def split_brain(evidence: Evidence) -> Finding | None:
    """Return a finding if one cluster is serving while other servers belong to a different cluster,
    or if servers remain in an epoch that a recovery has replaced.
    """
    sides = _sides(evidence)
    serving = [side for side in sides if side.is_serving]
    if len(sides) < 2 or not serving:
        return None

    if found := _replaced_epochs(sides):
        return found
    if len(serving) == 1:
        return _other_clusters(sides, serving[0])
    return _several_serving(serving)


def _sides(evidence: Evidence) -> list[_Side]:
    by_cluster: dict[Cluster, dict[str, StatusAnswer]] = {}
    for report in evidence.reports:
        answer = report.answer
        if answer is not None and answer.cluster is not None:
            by_cluster.setdefault(answer.cluster, {})[report.server] = answer

    return [
        _Side(cluster.cluster_id, cluster.epoch, answers) for cluster, answers in by_cluster.items()
    ]


def _replaced_epochs(sides: list[_Side]) -> Finding | None:
    """Return a finding if the cluster with the latest open epoch has servers in earlier epochs."""
    opened = [side for side in sides if side.is_open]
    latest = max(opened, key=lambda side: side.epoch)
    same_cluster = [side for side in sides if side.cluster_id == latest.cluster_id]
    replaced = [side for side in same_cluster if side.epoch < latest.epoch]
    if not replaced:
        return None

    effect = "stale reads can return it"
    if any(side.is_serving for side in replaced):
        effect = "clients can write there"
    return advice.SPLIT_BRAIN.found(
        servers=_all_names(replaced),
        addresses=_all_addresses(replaced),
        recovered=latest.names,
        epoch=latest.epoch,
        effect=effect,
    )


def _other_clusters(sides: list[_Side], serving: _Side) -> Finding | None:
    """Return a finding if servers have another cluster ID than the only side that serves."""
    foreign = [side for side in sides if side.cluster_id != serving.cluster_id]
    if not foreign:
        return None

    return advice.OTHER_CLUSTER.found(
        servers=_all_names(foreign),
        addresses=_all_addresses(foreign),
        others=serving.names,
        cluster_id=serving.cluster_id,
    )


def _several_serving(serving: list[_Side]) -> Finding:
    texts = [
        f"{side.names} (cluster {side.cluster_id.hex()}, at {side.addresses})" for side in serving
    ]
    return advice.TWO_CLUSTERS.found(sides="; ".join(texts))


def _all_names(sides: list[_Side]) -> Names:
    return Names(name for side in sides for name in side.names)


def _all_addresses(sides: list[_Side]) -> Names:
    return Names(address for side in sides for address in side.addresses)
