"""Decides when a leader lets all replicas compare the user's own state machine
(`raftudp.core.store.user_machine.own_machine`).
"""

from typing import Final

from raftudp.core.consensus.inputs import CommandsProposed
from raftudp.core.store.commands import CompareMachines
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.limits import MACHINE_COMPARED_BYTES_MAXIMUM
from raftudp.server.replica.expiry.ttl_expiry import leader_command

INTERVAL_US: Final = 5_000_000
"""The shortest time between two proposals to compare the user's state machine across replicas."""


class MachineComparison:
    """Proposes the commands that make all replicas compare the user's state machine."""

    def __init__(self, state_machine: ReplicatedState) -> None:
        self._state_machine = state_machine
        self._next_us = 0

    def core_inputs(self, now_us: int) -> list[CommandsProposed]:
        """Return the input for the Raft core that proposes a comparison of the replicas' state
        machines, or an empty list if one was proposed within `INTERVAL_US`. The core refuses the
        proposal unless this server is the leader.
        """
        if now_us < self._next_us:
            return []
        machine = self._state_machine.own_machine
        self._next_us = now_us + INTERVAL_US
        # All replicas save their state at once, so a large one would stop the cluster for a moment.
        with_state = machine.size_bytes <= MACHINE_COMPARED_BYTES_MAXIMUM
        comparison = CompareMachines(*machine.compared, with_state)
        return [CommandsProposed(None, [leader_command(comparison)])]
