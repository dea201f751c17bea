"""The status of a server, for tests that replace the core."""

from raftudp.core.consensus.outputs import ServerStatus
from raftudp.core.consensus.vocabulary import NO_MEMBERSHIP, Cluster, Role, ServerId

EPOCH = Cluster(b"c" * 16, 2, b"e" * 16)
LEADER = ServerStatus(
    identity=ServerId("ss-0", b"i" * 16),
    cluster=EPOCH,
    role=Role.LEADER,
    term=5,
    leader=None,
    leader_address="",
    commit_index=9,
    last_log_index=9,
    last_log_term=5,
    membership=NO_MEMBERSHIP,
    membership_committed=True,
    is_caught_up=True,
    is_open=True,
    is_transferring=False,
    is_quorum_lost=False,
    is_everyone_empty=False,
    is_dismissed=False,
    may_stop=False,
    followers=(),
    cluster_seen=None,
    leader_seen=None,
)
