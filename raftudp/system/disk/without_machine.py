"""Decodes a log for a replay of the keys alone, without the user's own state machine.

The user's state machine can make the restore of a backup fail, either at its start or when the
restore replaces the data. The log does not record these outcomes, so they are inferred from the
commands that `raftudp restore` sent next.
"""

from collections.abc import Iterable
from contextlib import suppress

from raftudp.core.consensus.vocabulary import Entry, EntryKind
from raftudp.core.store.commands import MACHINE_OPERATIONS, Command
from raftudp.core.store.restores.commands import (
    BeginRestore,
    CancelRestore,
    RestoreBlock,
    SwitchRestore,
)
from raftudp.errors import DecodeError
from raftudp.formats.encoding.records import decode_command


def for_keys_only(begin: BeginRestore) -> BeginRestore:
    """Return a copy of `begin` without the name and version of the user's state machine."""
    return begin._replace(machine="", machine_version=0)


class KeysDecoder:
    """A command decoder for replaying only the keys of a log. It rejects commands for the user's
    own state machine, and removes that state machine's name and version from `BeginRestore`
    commands.
    """

    def __init__(self, entries: Iterable[Entry]) -> None:
        """Find the outcomes of the restores in `entries`, which must include every command that
        will be decoded.
        """
        self._begins: dict[int, BeginRestore] = {}
        """The latest `BeginRestore` of each restore in the log, by the restore's ID."""
        self._with_blocks: set[int] = set()
        self._cancelled: set[int] = set()
        self._switched: BeginRestore | None = None
        for _, kind, data in entries:
            if kind is EntryKind.COMMAND and isinstance(data, bytes):
                with suppress(DecodeError):
                    self._note(decode_command(data))

    def _note(self, command: Command) -> None:
        match command.operation:
            case BeginRestore(restore_id) as begin:
                self._begins[restore_id] = begin
                self._switched = None
                self._cancelled.discard(restore_id)
            case RestoreBlock(restore_id):
                self._with_blocks.add(restore_id)
            case SwitchRestore(restore_id):
                self._switched = self._begins.get(restore_id)
            case CancelRestore(restore_id) if restore_id:
                self._cancelled.add(restore_id)
            case CancelRestore() if (last := self._switched) and last.machine:
                if last.expects_empty:  # only the administrator cancels it after a failure
                    self._cancelled.add(last.restore_id)
            case _:
                pass

    def decode(self, data: bytes) -> Command:
        """Decode a command. Raises DecodeError if the replay must skip the command: if it is
        invalid, is for the user's state machine, or is the `SwitchRestore` of a cancelled restore.
        """
        command = decode_command(data)
        operation = command.operation
        if isinstance(operation, MACHINE_OPERATIONS):
            raise DecodeError("not a command for keys")
        if isinstance(operation, SwitchRestore) and operation.restore_id in self._cancelled:
            raise DecodeError("the switch has failed")
        if isinstance(operation, BeginRestore) and self._was_accepted(operation):
            return command._replace(operation=for_keys_only(operation))
        return command

    def _was_accepted(self, begin: BeginRestore) -> bool:
        return begin.restore_id in self._with_blocks and self._begins.get(begin.restore_id) == begin
