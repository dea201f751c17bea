"""Decides at the start whether the data on disk is outdated, because the cluster was recovered
without this replica.

See raftudp/system/disk/README.md#the-marker-file-at-a-start.
"""

from raftudp.core.consensus.vocabulary import Cluster, ServerId
from raftudp.errors import ConfigurationError
from raftudp.system.marker.content import MarkerContent, MarkerState


def is_superseded(content: MarkerContent | None, identity: ServerId, cluster: Cluster) -> bool:
    """Whether this instance's data is obsolete, because the cluster was recovered from another
    replica.

    The result is False while the marker file says *recovering*, because this instance may still
    have the last copy of the data. It is also False for the replica from which the cluster was
    recovered, which may have reported the new epoch before saving it to disk. Raises
    ConfigurationError if the marker file is for another cluster.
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
