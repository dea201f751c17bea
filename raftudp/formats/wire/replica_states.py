"""The values of a replica's state, role and durability, as `StatusAnswer` and the logs have them.

Some values differ from the manual's terms. They can't change, because scripts and dashboards
compare them. They are plain strings and not enums, because programs get them as text, and because
the decoder also accepts a value that only a replica of another release has. Code uses their names,
so that a misspelt one is an error.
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

READY: Final[ReplicaState] = "ready"
NOT_INITIALISED: Final[ReplicaState] = "unformed"
CATCHING_UP: Final[ReplicaState] = "returning"
NO_QUORUM: Final[ReplicaState] = "no-quorum"
QUORUM_LOST: Final[ReplicaState] = "quorum-lost"
TOTAL_LOSS: Final[ReplicaState] = "total-loss"
OUTDATED: Final[ReplicaState] = "outdated"

LEADER: Final[ReplicaRole] = "leader"
CANDIDATE: Final[ReplicaRole] = "candidate"
FOLLOWER: Final[ReplicaRole] = "follower"
LEARNER: Final[ReplicaRole] = "learner"
EMPTY: Final[ReplicaRole] = "blank"

MEMORY: Final[Durability] = "memory"
DISK: Final[Durability] = "disk"
