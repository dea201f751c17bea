"""What is needed to create a user's state machine again: a saved state, and the commands since."""

from collections.abc import Sequence
from typing import Final

from raftudp.core.store.commands import UseMachine

BYTES_MINIMUM: Final = 1 << 20
"""The minimum capacity of a `MachineJournal`. The user's state machine is saved again when the
commands since the last save exceed both this size and that of the saved state.
"""
COMMAND_OVERHEAD_BYTES: Final = 64


class MachineJournal:
    """What a machine has executed since its state was saved. Begins with a saved state, or with a
    new object.
    """

    def __init__(
        self, version: UseMachine | None = None, saved: Sequence[bytes] | None = None
    ) -> None:
        """Start a journal. `version` was in force when the state was saved."""
        self.version = version
        self.saved = saved
        self.steps: list[bytes | UseMachine] = []
        """Commands and changes of the version, in order."""
        self.is_complete = True

        saved_bytes = sum(map(len, saved or ()))
        self._free_bytes = max(BYTES_MINIMUM, saved_bytes)

    @property
    def is_full(self) -> bool:
        """Whether the state should be saved, to begin a new journal."""
        return self._free_bytes < 0

    def add(self, step: bytes | UseMachine) -> None:
        """Record what the machine has executed."""
        self.steps.append(step)
        command_bytes = len(step) if isinstance(step, bytes) else 0
        self._free_bytes -= COMMAND_OVERHEAD_BYTES + command_bytes

    def discard(self) -> None:
        """Free the memory of a full journal, because the state can't be saved."""
        self.saved = None
        self.steps = []
        self.is_complete = False
        self._free_bytes = BYTES_MINIMUM
