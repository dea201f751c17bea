"""Decides at the start whether the data on disk is outdated, because the cluster was recovered
without this replica.

See raftudp/system/disk/README.md#the-marker-file-at-a-start.
"""

from __future__ import annotations

from raftudp.core.consensus.vocabulary import Cluster, ServerId
from raftudp.errors import ConfigurationError
from raftudp.system.marker.content import MarkerContent, MarkerState


def is_superseded(content: MarkerContent | None, identity: ServerId, cluster: Cluster) -> bool:
    """Whether a recovery from another replica has replaced this instance.

    While the marker says *recovering*, this instance may have the last copy of the data, so it
    continues. The surviving replica continues too: it may have reported the new epoch before that
    was on its disk. Raises ConfigurationError if the marker is for another cluster.
    """
    if content is None:
        return False
    marked = content.cluster
    if marked.cluster_id != cluster.cluster_id:
        raise ConfigurationError(
            f"it belongs to the cluster {cluster.cluster_id.hex()}, and the marker file to"
            f" {marked.cluster_id.hex()}: give the directory and the marker file of the same"
            " cluster; to join the marker file's cluster with an empty replica, move the directory"
            " away"
        )
    survivors = [(member.name, member.instance_id) for member in content.membership.members]
    return (
        content.state is MarkerState.RECOVERED
        and marked.epoch > cluster.epoch
        and identity not in survivors
    )
