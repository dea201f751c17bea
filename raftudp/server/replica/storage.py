"""The interface of a replica's storage, and the storage of a replica without a disk."""

from typing import Protocol

from raftudp.core.consensus.outputs import Outputs
from raftudp.formats.wire.replica_states import MEMORY, Durability


class Storage(Protocol):
    """Stores the hard state and the log entries."""

    durability: Durability
    """Where the data is kept: "memory" or "disk"."""

    def write(self, outputs: Outputs) -> bool:
        """Write the cluster, hard state, snapshot, truncation and entries of a step, in this order.

        Returns True if they and everything before are durable. Otherwise `Replica.handle_durable`
        is called when they are.
        """

    def set_aside(self) -> None:
        """Move the data of an instance that has ended out of the way, so that the next instance
        starts empty.
        """


class MemoryStorage:
    """Stores nothing. The core's log in memory is the only copy, so every write is done at once."""

    durability: Durability = MEMORY

    def write(self, outputs: Outputs) -> bool:  # noqa: ARG002  # the protocol's argument
        """Write nothing, and report the write as durable."""
        return True

    def set_aside(self) -> None:
        """Do nothing, because no data outlasts an instance."""
