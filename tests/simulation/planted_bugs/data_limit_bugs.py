"""Planted bugs in the data limit."""

from typing import Final

from raftudp.core.store.commands import CommandKey, Operation
from raftudp.limits import KEY_MEMORY_BYTES
from raftudp.server.replica.guards.data_limit import DataLimit
from raftudp.simulation.planted_bugs.planting import SHORT, STUCK, bug, replaces
from raftudp.simulation.settings import Fault

_admits = DataLimit.admits
_SETTINGS: Final = SHORT._replace(rate=300, faults=(Fault.FULL_STORES,))


@bug("full-store-refuses-deletes", ["data limit"], settings=_SETTINGS)
@replaces(DataLimit, "admits")
def _admit_while_there_is_room(self: DataLimit, command: CommandKey, operation: Operation) -> bool:
    """A full store refuses every write, also one that deletes a key."""
    has_room = self._state_machine.memory_bytes + KEY_MEMORY_BYTES < self.bytes_maximum
    if self._leads and not has_room:
        return False
    return _admits(self, command, operation)


@bug("full-store-stays-full", [STUCK], settings=_SETTINGS)
@replaces(DataLimit, "forget")
def _keep(*_: object) -> None:
    """Applied writes still count as pending against the data limit, so a full store stays full
    after keys were deleted.
    """
