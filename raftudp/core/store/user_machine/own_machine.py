"""A user's state machine as part of the replicated state: which version is active, and whether it
has the same results as on the leader.

To detect a machine that is not deterministic, the leader regularly appends a `CompareMachines`
command. At each such command, every replica computes a digest of all results since the previous
one. The next `CompareMachines` carries the leader's digest, which each replica compares with its
own.
"""

import hashlib
from collections.abc import Sequence
from typing import Final

from raftudp.core.store.commands import (
    RESTORED,
    Call,
    CallAnswer,
    CallStatus,
    CompareMachines,
    RestoreMachine,
    UseMachine,
)
from raftudp.core.store.machine_slice import MachineSlice
from raftudp.core.store.user_machine.runner import MachineOutOfMemory, MachineRunner, described
from raftudp.errors import MachineError
from raftudp.limits import DIGEST_BYTES

COMMANDS_UNTIL_RETRY: Final = 1_000
"""The number of commands to execute before a failed `save` is tried again, unless `allow_save` is
called earlier.
"""


class OwnMachine:
    """Manages the user's state machine on one replica: its active version, saved states, and
    comparisons with the leader. `runner` is None if the replica runs no such machine.
    """

    def __init__(self, runner: MachineRunner | None) -> None:
        self._runner = runner
        self.in_use: UseMachine | None = None
        """The class name and version of the user's state machine that the log has put in force;
        None before the first `UseMachine`.
        """

        self._pieces: list[bytes] = []
        """The saved state, while it is being loaded."""
        self._restored: list[bytes] = []
        """The pieces of a backup that is being restored."""
        self._saved: Sequence[bytes] | None = None
        """The serialised state that `try_save` has produced, cached for the next `_save`. None
        once it is used or the state has changed.
        """
        self._executed = 0
        """The number of commands executed so far."""
        self._savable_after = 0
        """The value of `_executed` at which a failed save may be tried again."""

        self.has_new_results = False
        """Whether a command was executed since `compare` last computed the digest of results that
        is checked against the leader's.
        """
        self.size_bytes = 0
        """The size of the state when it was saved or loaded last."""
        self.compared = (0, b"")
        """The log index of the latest `CompareMachines`, and the digest that this replica computed
        there. The digest is empty if the replica did not execute all commands since the previous
        comparison, or could not save a state that was to be included.
        """
        self.differs_at = 0
        """The log index of the latest `CompareMachines` at which this replica's digest was found to
        differ from the leader's; 0 if there is none.
        """
        self._results = hashlib.sha256()
        self._has_all_results = False

    @property
    def latest(self) -> UseMachine | None:
        """The class name and latest version of this replica's state machine; None if it has
        none.
        """
        return None if self._runner is None else self._runner.latest

    def use(self, wanted: UseMachine) -> None:
        """Put the class and version `wanted` in force. Once a machine is in use, only a higher
        version of the same class has an effect. Raises MachineError if this replica can't run
        `wanted`.
        """
        used = self.in_use
        if used is not None and (wanted.name != used.name or wanted.version <= used.version):
            return
        if self._runner is None:
            raise MachineError(
                f"the cluster uses the state machine {wanted.name}, version {wanted.version}, and"
                " this replica has none. Start it with --machine, like the other replicas"
            )
        self._saved = None
        self._runner.use(wanted)
        self.in_use = wanted

    def apply(self, command: bytes) -> CallAnswer:
        """Execute a command. Raises MachineOutOfMemory."""
        self._saved = None
        self._executed += 1
        answer = self._running().apply(command)
        self.has_new_results = True
        self._results.update(b"%d %d " % (answer.status, len(answer.data)) + answer.data)
        return answer

    def skip(self, operation: Call | RestoreMachine) -> CallAnswer:
        """Return the failure (MemoryError) with which a skipped command is answered. Skipping a
        `RestoreMachine` also discards the pieces received so far.
        """
        if isinstance(operation, RestoreMachine):
            self._restored = []
        return CallAnswer(CallStatus.FAILED, b"MemoryError")

    def report_out_of_memory(self, error: MachineOutOfMemory, index: int) -> None:
        """Report that the command at this index has run out of memory."""
        self._running().report_out_of_memory(error, index)

    def restore(self, piece: RestoreMachine) -> CallAnswer:
        """Take a piece of a backup. With the last one, replace the state. Raises
        MachineOutOfMemory.
        """
        if piece.number == 0:
            self._restored = []
        if piece.number != len(self._restored):
            return CallAnswer(CallStatus.REJECTED, b"another restore has begun")

        if not piece.version:
            self._restored.append(piece.data)
            return CallAnswer(CallStatus.DONE, RESTORED)

        try:
            answer = self._replace(piece)
        except MemoryError as error:
            raise MachineOutOfMemory(self._running().latest.name) from error
        self._restored = []
        return answer

    def _replace(self, piece: RestoreMachine) -> CallAnswer:
        whole = b"".join([*self._restored, piece.data])
        data = whole[:-DIGEST_BYTES]
        digest = whole[-DIGEST_BYTES:]
        if hashlib.sha256(data).digest() != digest:
            return CallAnswer(CallStatus.REJECTED, b"another restore ran at the same time")

        assert self.in_use is not None, "checked before"
        saved_by = UseMachine(piece.name, piece.version)
        if saved_by != self.in_use:
            text = (
                f"the backup is of {described(saved_by)}, and the cluster uses"
                f" {described(self.in_use)}. Restore it into replicas with the same version"
            )
            return CallAnswer(CallStatus.REJECTED, text.encode())

        self._saved = None
        return self._running().replace(self.in_use, data, piece.expected)

    def is_new(self) -> bool:
        """Whether no state machine is in use, or its saved state equals that of a new object.
        Raises MachineOutOfMemory.
        """
        return self.in_use is None or self._running().is_new(self.in_use)

    def loaded(self, saved_by: UseMachine, pieces: list[bytes]) -> MachineRunner | None:
        """Load a backup's state into a new runner, for `continue_with`. Returns None if another
        machine or version has saved it, or if loading fails. Raises MachineOutOfMemory.
        """
        return self._running().loaded(saved_by, pieces) if saved_by == self.in_use else None

    def continue_with(self, loaded: MachineRunner) -> None:
        """Replace the machine's state with that of a runner that the method `loaded` has
        returned.
        """
        self._saved = None
        self._restored = []
        self.allow_save()
        self._running().continue_with(loaded)

    def read(self, query: bytes) -> CallAnswer | None:
        """Answer a query. None if there is no machine."""
        return None if self._runner is None else self._runner.read(query)

    def compare(self, leader: CompareMachines, index: int, *, is_skipping: bool) -> None:
        """Apply a `CompareMachines` command. Report a difference if this replica and the leader had
        different digests at the previous such command, and then compute the digest for `index`.

        `is_skipping` means that this replica has skipped calls before `index`. It then records no
        digest, because a leader may have executed those calls.
        """
        runner = self._running()
        compared_at, digest = self.compared
        if digest and leader.digest and compared_at == leader.compared_at:
            if digest != leader.digest:
                self.differs_at = compared_at
                runner.report_difference(compared_at)

        if is_skipping:
            self._has_all_results = False
        elif leader.with_state and self.try_save():
            for piece in self._save():
                self._results.update(piece)
        elif leader.with_state:
            self._has_all_results = False  # the others may be able to save theirs

        new_digest = self._results.digest() if self._has_all_results else b""
        self.compared = (index, new_digest)

        self._results = hashlib.sha256()
        self._has_all_results = True
        self.has_new_results = False

    def try_save(self) -> bool:
        """Try to save the state, cache the result, and return whether saving succeeded. A failure
        of the user's `save` does not stop the replica; this method tries again after
        `COMMANDS_UNTIL_RETRY` commands, or after `allow_save`.
        """
        if self.in_use is None:
            return True
        if self._executed < self._savable_after:
            return False
        try:
            self._saved = self._running().save()
        except MachineError:
            self._savable_after = self._executed + COMMANDS_UNTIL_RETRY
            return False
        return True

    def allow_save(self) -> None:
        """Let the next `try_save` try to save the state, although the latest attempt failed."""
        self._savable_after = 0

    def _save(self) -> Sequence[bytes]:
        """Return the saved state in pieces, using the copy that `try_save` has cached if there is
        one.
        """
        pieces = self._running().save() if self._saved is None else self._saved
        self._saved = None
        self.size_bytes = sum(map(len, pieces))
        return pieces

    def slices(self) -> Sequence[MachineSlice]:
        """Return the machine's saved state, and the pieces of an unfinished `RestoreMachine`
        sequence, as snapshot slices. Empty if no machine is in use.
        """
        if self.in_use is None:
            return ()

        name, version = self.in_use
        saved = [MachineSlice(name, version, piece) for piece in self._save()]
        restored = [MachineSlice(name, version=0, data=piece) for piece in self._restored]
        return [*saved, *restored]

    def load(self, loaded: MachineSlice) -> None:
        """Collect one slice of the machine's state from a snapshot, for `finish_loading`."""
        if loaded.version == 0:
            self._restored.append(loaded.data)
            return
        if self.in_use is None:
            self.use(UseMachine(loaded.name, loaded.version))
        self._pieces.append(loaded.data)

    def finish_loading(self) -> None:
        """Load the user's state machine from the snapshot slices that `load` has collected."""
        if self.in_use is not None:
            pieces = self._pieces
            self._pieces = []
            self.size_bytes = sum(map(len, pieces))
            self._running().load(pieces)

    def _running(self) -> MachineRunner:
        assert self._runner is not None, "only a replica that has the machine applied UseMachine"
        return self._runner
