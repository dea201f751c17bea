"""The values of a replica's state, role and durability, as `StatusAnswer` and the logs have them.

Some values differ from the manual's terms. They can't change, because scripts and dashboards
compare them. The types only let mypy check this code: the decoder also accepts a value that only a
replica of another release has.
"""

from typing import Final, Literal, TypeAlias

ReplicaState: TypeAlias = Literal[
    "ready",  # It votes, has the data, and knows a leader.
    "unformed",  # It is empty, and knows of no cluster.
    "returning",  # It gets the data that it lacks, and can't vote yet.
    "no-quorum",  # It has data, but knows no leader.
    "quorum-lost",  # A majority of the members lost their data.
    "total-loss",  # All servers are empty, but a cluster existed.
    "outdated",  # It gets no data, because its version lacks the cluster's feature level.
]
ReplicaRole: TypeAlias = Literal[
    "leader",  # It orders the writes.
    "candidate",  # It asks for votes or pre-votes.
    "follower",  # It is a member, and gets the log from the leader.
    "learner",  # It gets the log, but is no member.
    "blank",  # It is empty, and belongs to no cluster.
]
Durability: TypeAlias = Literal[
    "memory",  # The data ends with the process.
    "disk",  # The data is in a data directory.
]

# These states have names, because their values are hard to read, or because mypy would not check a
# string in a pattern, or beside the text of a log line.
READY: Final[ReplicaState] = "ready"
NOT_INITIALISED: Final[ReplicaState] = "unformed"
CATCHING_UP: Final[ReplicaState] = "returning"
NO_QUORUM: Final[ReplicaState] = "no-quorum"
QUORUM_LOST: Final[ReplicaState] = "quorum-lost"
TOTAL_LOSS: Final[ReplicaState] = "total-loss"
OUTDATED: Final[ReplicaState] = "outdated"
