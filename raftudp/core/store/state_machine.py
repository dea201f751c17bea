"""The replicated state machine: applies the log's commands in order to the keys and sessions."""

from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from itertools import chain
from typing import Any, Final, assert_never

from raftudp.common.old_data.formats import format_at
from raftudp.common.tuples import make
from raftudp.core.store import short_commands
from raftudp.core.store.commands import (
    Call,
    CallAnswer,
    CallStatus,
    Command,
    CompareMachines,
    OpenSession,
    Operation,
    Outcome,
    Put,
    RestoreMachine,
    Result,
    UseMachine,
    decoding_work,
    level_of,
)
from raftudp.core.store.during_restore import is_executed, is_release, revoked_token
from raftudp.core.store.keys.commands import (
    AdvanceEpoch,
    PlainPut,
    is_keyspace_operation,
)
from raftudp.core.store.keys.executor import KeyspaceExecutor
from raftudp.core.store.keys.history import ChangeHistory, HistoryLimits
from raftudp.core.store.keys.items import Item
from raftudp.core.store.keys.key_value_store import KeyValueStore
from raftudp.core.store.keys.slices import LeasesSlice, RecordsSlice, TtlsSlice
from raftudp.core.store.keys.times_to_live import TimesToLive
from raftudp.core.store.keys.visibility import RESTORE_LOCK
from raftudp.core.store.machine_slice import MachineSlice
from raftudp.core.store.old_data.entries import CommandParts, raise_level
from raftudp.core.store.restores.commands import (
    RESTORE_OPERATIONS,
    BeginRestore,
    CancelRestore,
    RestoreBlock,
    RestoreOperation,
    SwitchRestore,
)
from raftudp.core.store.restores.dropped import DroppedData
from raftudp.core.store.restores.kept_changes import KeptChanges
from raftudp.core.store.restores.kept_keys import has_data
from raftudp.core.store.restores.pending import PendingRestore
from raftudp.core.store.restores.switch import Switch, beyond_lost_switch, work_of_switch
from raftudp.core.store.sessions import Sessions, StoredSession
from raftudp.core.store.short_commands import is_short
from raftudp.core.store.slices import (
    CallResultsSlice,
    ClockSlice,
    PartsSlice,
    RestoreSlice,
    RevisionsSlice,
    SessionsSlice,
    Slice,
)
from raftudp.core.store.state_digest import StateDigest
from raftudp.core.store.user_machine.own_machine import OwnMachine
from raftudp.core.store.user_machine.runner import MachineOutOfMemory, MachineRunner
from raftudp.core.store.work import BYTES_PER_KEY, CHANGE_WORK, PUT_WORK, Stepwise, finish, work_of
from raftudp.errors import DecodeError
from raftudp.feature_level import SERVING_LEVEL
from raftudp.limits import (
    COMMAND_BYTES_MAXIMUM,
    KEY_MEMORY_BYTES,
    LIST_ITEMS_MAXIMUM,
    REVISION_BYTES,
    SNAPSHOT_SLICE_BYTES,
    SNAPSHOT_SLICE_RESULTS,
)

_FOR_MACHINES: Final = (Call, RestoreMachine)
assert level_of(PlainPut(b"", b"")) <= SERVING_LEVEL, "so `apply_puts` checks only that level"
DECODED_BYTES_MAXIMUM: Final = 4_096
"""The size of the largest command that is kept decoded until it is applied."""
DECODED_TOTAL_BYTES_MAXIMUM: Final = 2**20
"""The total size of the commands that are kept decoded. They take up to 20 times as much memory."""


class ReplicatedState:
    """Keys and sessions at `last_applied`. They are equal on all replicas with the same index."""

    page_keys = LIST_ITEMS_MAXIMUM
    """The most keys in one page of a range. The simulator has shorter pages."""

    def __init__(
        self,
        decode: Callable[[bytes], Command],
        history_limits: HistoryLimits = HistoryLimits(),  # noqa: B008  # immutable
        machine: MachineRunner | None = None,
    ) -> None:
        """Start empty.

        `decode` turns bytes into a command or raises DecodeError. It must be deterministic.
        `machine` is the user's own state machine, if there is one. Methods raise MachineError if it
        can't do what the log or a snapshot says. Then this object can't be used any more.
        """
        self.last_applied = 0
        self.is_applying = False
        """Whether the command after `last_applied` is being applied in steps, and has not
        finished.
        """
        self.level = 0
        """The feature level of the entries that were applied."""

        self._decode = decode
        self._decoded: dict[bytes, Command] = {}
        """The commands from `read_command`, by their encoding, so that they are not decoded again
        when they are applied.
        """
        self._decoded_bytes = 0
        """The size of all commands that were added to `_decoded` since it was cleared."""
        self.store = KeyValueStore(history_limits)
        """The key-value store, which callers must only read. `swap` and a restore replace the
        object.
        """
        self.keyspace = KeyspaceExecutor(self.store)
        self._sessions = Sessions()
        self.own_machine = OwnMachine(machine)
        """The user's own state machine."""

        self.restore: PendingRestore | None = None
        """The restore that has begun and has not replaced the data yet; None if there is none."""
        self.kept_changes: KeptChanges | None = None
        """The last changes of keys before the latest restore, for watches of the prefixes that the
        restore kept. None if the restore kept no prefixes, began on an empty store with reads
        refused, or was not applied by this process.
        """
        self.switched_at = 0
        """The log index of the latest `SwitchRestore` with which this object replaced its data by a
        backup; 0 if there is none.
        """
        self.dropped: Final = DroppedData()
        """The stores that restores have replaced, and the data of abandoned restores. The caller
        frees them in steps.
        """

        self._parts = CommandParts()
        self._skipped = 0
        """The log index of the command that is being skipped, until its SKIP entry is applied;
        otherwise 0.
        """

    @contextmanager
    def skipping_next(self) -> Iterator[None]:
        """A context manager in which the next entry to be applied is skipped, and answered as
        failed. Later commands for the user's state machine inside the `with` block are not
        executed: they count as a use of their session, but get no result.
        """
        self._skipped = self.last_applied + 1
        yield
        self._skipped = 0

    def apply_part(self, index: int, term: int, data: bytes) -> None:
        """Apply a part of a large command that continues in the next entry (COMMAND_PART)."""
        self._advance(index)
        self._parts.add(term, data, self.level)

    def apply_puts(
        self,
        entries: Sequence[tuple[int, int, Any]],
        position: int,
        command_kind: int,
        allowance: int,
        applied: list[tuple[Command, Result]] | None,
    ) -> tuple[int, int]:
        """Apply the puts from `entries[position]` on, as `command_steps` would, but without its
        steps. Stops at any other entry, at a command above `DECODED_BYTES_MAXIMUM`, or when the
        work reaches `allowance`. Returns the number of entries applied and the units of work used.

        Each entry is a tuple (term, kind, data), and `command_kind` is the kind of commands. The
        puts and their results are appended to `applied`.
        """
        if self.restore is not None or self._parts.term or self.level < SERVING_LEVEL:
            return 0, 0

        sessions = self._sessions
        store = self.store
        decoded = self._decoded
        before = self.last_applied
        work = 0

        for place in range(position, len(entries)):
            _, kind, data = entries[place]
            if kind != command_kind or work >= allowance:
                break
            if len(data) > DECODED_BYTES_MAXIMUM:  # unless it is a put, it would be decoded twice
                break

            try:
                kept_command = decoded.pop(data, None) if decoded else None
                command = kept_command or self._decode(data)
            except DecodeError:
                break

            _, _, sequence, _, operation = command
            if type(operation) is not Put and type(operation) is not PlainPut:
                self._keep_decoded(data, command)
                break

            index = self.last_applied + 1
            admitted = sessions.admit(command, index)
            if isinstance(admitted, StoredSession):
                key, value = operation
                store.put(key, value, index)
                sessions.record(admitted, sequence, Outcome.DONE, index)
                if applied is not None:
                    applied.append((command, make(Result, (Outcome.DONE, index))))
            elif applied is not None:
                applied.append((command, admitted))

            self.last_applied = index
            work += PUT_WORK + len(data) // BYTES_PER_KEY
        return self.last_applied - before, work

    def apply_command(self, index: int, term: int, data: bytes) -> tuple[Command | None, Result]:
        """Do all steps of `command_steps` at once."""
        return finish(self.command_steps(index, term, data))

    def command_steps(
        self, index: int, term: int, data: bytes
    ) -> Stepwise[tuple[Command | None, Result]]:
        """Apply a COMMAND entry in steps. The entry is a whole command, or the last part of one.
        `last_applied` rises with the last step. The state can't be frozen while `is_applying`, nor
        read while `is_half_applied`.

        Returns the command and its result. The command is None if it can't be decoded, or if
        `skipping_next` suppresses it. A duplicate command returns its first result and changes
        nothing.

        If MachineOutOfMemory is raised, the entry was not applied, and the caller must pass it
        again.
        """
        assert index == self.last_applied + 1, "entries are applied in order, each once"

        command = None
        size_bytes = len(data)
        try:
            if self.level < SERVING_LEVEL or self._parts.term:
                command, size_bytes = self._parts.command(term, data, self.level, self._decode)
            elif size_bytes <= COMMAND_BYTES_MAXIMUM:
                command = self._take_decoded(data) or self._decode(data)
        except DecodeError:
            pass  # it changes nothing

        if command and 0 < self._skipped < index and type(command.operation) in _FOR_MACHINES:
            self._sessions.admit(command, index)  # later writes of keys depend on the session
            command = None

        self.is_applying = True
        try:
            if command is None:
                result = Result(Outcome.INVALID, index)
            else:
                work = work_of(decoding_work(command.operation), size_bytes)
                if work:
                    yield work
                result = yield from self._apply(command, index)
        except MachineOutOfMemory as error:
            self.is_applying = False
            # `Sessions.admit` has run. Running it again for the same command changes nothing more.
            self.own_machine.report_out_of_memory(error, index)
            raise

        if self._parts.term:
            self._parts = CommandParts()
        self.last_applied = index
        self.is_applying = False
        return command, result

    @property
    def is_half_applied(self) -> bool:
        """Whether the next command has made some of its changes."""
        return self.store.changed_at > self.last_applied

    @property
    def is_restore_interrupted(self) -> bool:
        """Whether a restore is pending, but no client holds the restore lock (`RESTORE_LOCK`)."""
        return self.restore is not None and self.store.records.get(RESTORE_LOCK) is None

    def refuses(self, operation: Operation) -> bool:
        """Whether the operation would get the outcome RESTORING now."""
        restore = self.restore
        if restore is None:
            return False

        if key := revoked_token(operation):
            return not restore.can_revoke(key)
        if is_executed(operation, is_closed=restore.is_closed):
            return False
        return restore.is_closed or not is_release(operation, restore.begin.keeping, self.store)

    def apply_other(self, index: int, term: int) -> None:  # noqa: ARG002  # like its siblings
        """Apply an entry that does not concern the store."""
        self._advance(index)
        self._parts = CommandParts()

    def apply_level(self, index: int, level: int) -> None:
        """Apply an entry that raises the log's feature level."""
        self._advance(index)
        self._parts = CommandParts()
        raise_level(self.store, index, self.level, level)
        self._set_level(max(self.level, level))

    def _set_level(self, level: int) -> None:
        self.level = level
        self.store.follow_level(level)

    @property
    def revision(self) -> int:
        """The revision that is reported in answers to reads. Below `SERVING_LEVEL` it is the last
        applied log index.
        """
        return self.store.revision if self.level >= SERVING_LEVEL else self.last_applied

    def revision_at(self, index: int) -> int:
        """Return the store's revision as of the log index `index`, at most the current revision.
        Below the feature level `SERVING_LEVEL`, the result is `index` itself.
        """
        if self.level < SERVING_LEVEL:
            return index
        store = self.store
        return store.revisions.of_index(min(index, store.changed_at))

    def read_command(self, data: bytes) -> Command:
        """Decode a command that will probably be applied soon, or raise DecodeError."""
        command = self._decode(data)
        self._keep_decoded(data, command)
        return command

    def forget_decoded(self) -> None:
        """Drop the commands from `read_command`. A refused or changed one is never taken."""
        self._decoded.clear()
        self._decoded_bytes = 0

    def _keep_decoded(self, data: bytes, command: Command) -> None:
        if len(data) <= DECODED_BYTES_MAXIMUM:
            if self._decoded_bytes + len(data) > DECODED_TOTAL_BYTES_MAXIMUM:
                self.forget_decoded()
            self._decoded_bytes += len(data)
            self._decoded[data] = command

    def _take_decoded(self, data: bytes) -> Command | None:
        # To look up a large command would take longer than to decode it.
        return self._decoded.pop(data, None) if len(data) <= DECODED_BYTES_MAXIMUM else None

    @property
    def keys_count(self) -> int:
        return self.store.records.key_count

    @property
    def size_bytes(self) -> int:
        """The total size of all keys and values."""
        return self.store.size_bytes

    @property
    def memory_bytes(self) -> int:
        """An estimate of the memory that the keys and values take."""
        store = self.store
        count = store.records.key_count + store.leases.times.records.key_count
        return store.size_bytes + KEY_MEMORY_BYTES * count

    def growth_of(self, operation: Operation) -> int:
        """By how much `memory_bytes` would grow if the operation was applied now. Negative if it
        would shrink.
        """
        if is_short(operation):
            return short_commands.growth_of(self.keyspace, operation)
        # The data of a user's own state machine is not limited.
        return self.keyspace.growth_of(operation) if is_keyspace_operation(operation) else 0

    def work_of(self, operation: Operation) -> int:
        """An estimate of the units of work to apply the operation now, excluding the cost per
        byte.
        """
        if type(operation) is Put or type(operation) is PlainPut:  # the most frequent
            return CHANGE_WORK
        if is_short(operation):
            return short_commands.work_of(operation)
        if type(operation) is RestoreBlock:
            return CHANGE_WORK + operation.work
        if type(operation) is SwitchRestore and self.restore is not None:
            return work_of_switch(self.store, self.restore)
        return self.keyspace.work_of(operation) if is_keyspace_operation(operation) else CHANGE_WORK

    @property
    def history(self) -> ChangeHistory:
        """The latest changes of keys."""
        return self.store.history

    @property
    def ttls(self) -> TimesToLive:
        """The keys that have a time to live."""
        return self.store.ttls

    def get(self, key: bytes) -> Item | None:
        """Return the item of `key`, or None if it is absent."""
        return self.store.get(key)

    def save_machine(self) -> bytes | None:
        """Return the saved state of the user's state machine, followed by the results of its
        commands that sessions still keep. None if no such machine is in use.
        """
        slices = self.own_machine.slices()
        if not slices:
            return None

        pieces = [piece.data for piece in slices]
        results = self._sessions.call_results.values()
        return b"".join([*pieces, *results])

    def call_answer(self, revision: int) -> CallAnswer | None:
        """The answer to the Call that was executed at this log index. None if it was dropped."""
        result = self._sessions.call_results.get(revision)
        if result is None:
            return None
        return CallAnswer(CallStatus(result[0]), result[1:])

    def has_session(self, client_id: bytes, opened_at: int) -> bool:
        """Whether the session exists. False if it has expired."""
        session = self._sessions.by_client.get(client_id)
        return session is not None and session.opened_at == opened_at

    def result_of(self, client_id: bytes, opened_at: int, sequence: int) -> Result | None:
        """Return the result of a command that was already applied, or None if it is unknown or
        dropped.
        """
        return self._sessions.result_of(client_id, opened_at, sequence)

    def copy_sessions(self, *, is_shallow: bool = False) -> Sessions:
        """Return a copy of the sessions. `Sessions.copy` explains `is_shallow`."""
        return self._sessions.copy(is_shallow=is_shallow)

    def digest(self) -> bytes:
        """SHA-256 of the replicated state. Replicas with the same `last_applied` have equal
        digests. `StateDigest` computes the same one from slices.
        """
        digest = StateDigest()
        digest.add_sessions(session.frozen(client_id) for client_id, session in self._sessions)
        for content in self._machine_slices():
            digest.add(content)

        digest.add(self.store.all_records())
        digest.add(self.ttls.all_records())
        leases = self.store.leases.times.all_records()
        digest.add(LeasesSlice(leases.keys, leases.records))

        for later in (*self._restore_slices(), *self._clock_slices()):
            digest.add(later)
        digest.add(RevisionsSlice(self.store.revisions, self.store.changed_at))
        digest.add(self._parts.frozen())
        return digest.finish(self.last_applied, self.level)

    def freeze(self, *, only_data: bool = False) -> FrozenState:
        """Freeze the current state, so that it can be read in slices while commands are applied.

        There can be only one freeze at a time. Until it is released, the first change to a key or
        session that was not read yet copies its old state.

        `only_data` is for backups. It leaves out what their format lacks: a pending restore, the
        sessions and the log's clock.
        """
        assert not self.is_applying, "the state is between two indexes"

        machine_slices = iter(self.own_machine.slices()) if only_data else self._machine_slices()
        after_leases = () if only_data else (*self._restore_slices(), *self._clock_slices())
        return FrozenState(
            self.store,
            self._sessions,
            machine_slices,
            self._parts.frozen(),
            after_leases,
            only_data=only_data,
            index=self.last_applied,
            level=self.level,
        )

    def _machine_slices(self) -> Iterator[MachineSlice | CallResultsSlice]:
        """The user's own state machine, and the results of its commands, as they are now."""
        results = self._sessions.call_results.copy()
        return chain(self.own_machine.slices(), _call_results_slices(results))

    def _restore_slices(self) -> Sequence[RestoreSlice | RestoreBlock]:
        restore = self.restore
        if restore is None:
            return ()

        revoked = tuple(restore.revoked)
        head = RestoreSlice(restore.begin, restore.begun_at, restore.is_closed, revoked)
        return [head, *restore.blocks.values()]

    def _clock_slices(self) -> Sequence[ClockSlice]:
        clock = self.store.clock
        return [ClockSlice(clock.reading_us, clock.recovered_us)] if clock.reading_us else []

    def load(self, loaded: Slice) -> None:
        """Load one slice of another state machine.

        Call this on a new state machine, with all slices in order, and then call `finish_loading`.
        """
        assert self.last_applied == 0
        match loaded:
            case SessionsSlice():
                self._sessions.load(loaded)
            case MachineSlice():
                self.own_machine.load(loaded)
            case CallResultsSlice():
                self._sessions.load_call_results(loaded)
            case RecordsSlice():
                self.store.load(loaded)
            case TtlsSlice():
                self.ttls.load(loaded)
            case LeasesSlice():
                times = TtlsSlice(latest_token=0, keys=loaded.names, records=loaded.records)
                self.store.leases.times.load(times)
            case RestoreSlice():
                self.restore = PendingRestore(*loaded)
            case RestoreBlock():
                assert self.restore is not None, "its slice comes before the blocks"
                self.restore.add(loaded)
            case ClockSlice():
                self.store.clock.load(loaded.reading_us, loaded.recovered_us)
            case RevisionsSlice():
                self.store.load_revisions(loaded.revisions, loaded.changed_at)
            case PartsSlice():
                self._parts = CommandParts(*loaded)
            case _:
                assert_never(loaded)

    def finish_loading(self, index: int, level: int = 0) -> None:
        """Finish after the last slice. `index` is the index at which the other state machine was
        frozen, and `level` the log's feature level there.
        """
        assert self.last_applied == 0
        has_versions = format_at(level).has_versions
        if has_versions:
            self.store.begin_counting_versions()

        changed_at = self.store.changed_at if has_versions else index
        self.store.finish_loading(changed_at)
        self.own_machine.finish_loading()
        self.last_applied = index
        self._set_level(level)

    def swap(self, other: ReplicatedState) -> None:
        """Swap the complete state with `other`, in constant time. Neither may be frozen."""
        assert not self._sessions.is_frozen and not other._sessions.is_frozen

        self.last_applied, other.last_applied = other.last_applied, self.last_applied
        self.is_applying, other.is_applying = other.is_applying, self.is_applying
        self.level, other.level = other.level, self.level
        self.store, other.store = other.store, self.store
        self.keyspace, other.keyspace = other.keyspace, self.keyspace
        self.own_machine, other.own_machine = other.own_machine, self.own_machine
        self._sessions, other._sessions = other._sessions, self._sessions
        self.restore, other.restore = other.restore, self.restore
        self._parts, other._parts = other._parts, self._parts

    def free_some(self) -> int:
        """Free a limited part of the state. Returns the units of work used, or 0 if nothing is
        left.

        Used when this state machine is no longer needed. Freeing a million keys at once would block
        the event loop for longer than a heartbeat.
        """
        self._drop_restore()
        return self._sessions.free_some() or self.store.free_some() or self.dropped.free_some()

    def _advance(self, index: int) -> None:
        assert index == self.last_applied + 1, "entries are applied in order, each once"
        self.last_applied = index

    def _apply(self, command: Command, index: int) -> Stepwise[Result]:
        _, _, sequence, _, operation = command
        result = self._apply_at_once(command, index)
        if result is not None:
            return result

        # What a leader appends by itself is in no session.
        session = self._sessions.admit(command, index) if sequence else None
        if isinstance(session, Result):
            return session

        if self.restore is not None and self.refuses(operation):
            outcome = Outcome.RESTORING  # the session keeps it, so no late copy is executed
        elif is_short(operation):
            outcome = yield from short_commands.execute(self.keyspace, operation, index)
            if self.restore is not None:
                token_key = revoked_token(operation)
                if token_key:
                    self.restore.revoke(token_key)
        elif is_keyspace_operation(operation):
            if self.restore is not None and type(operation) is AdvanceEpoch:
                operation = beyond_lost_switch(operation, self.store.revisions, self.restore, index)
            yield from self.keyspace.execute(operation, index)
            outcome = Outcome.DONE  # the receipt has its outcome
        elif isinstance(operation, RESTORE_OPERATIONS):
            outcome = yield from self._apply_for_restore(operation, index)
        else:
            assert isinstance(operation, Call | RestoreMachine), "all others are applied at once"
            outcome = self._call(operation, index)

        if session is not None:
            self._sessions.record(session, sequence, outcome, index)
        return make(Result, (outcome, index))

    def _apply_at_once(self, command: Command, index: int) -> Result | None:
        """Return the result of a command that needs only one step: after applying an `OpenSession`,
        `UseMachine` or `CompareMachines`, or rejecting an invalid command. None for any other
        command.
        """
        operation = command.operation
        if type(operation) is OpenSession:
            return self._sessions.open(command.client_id, index)
        if self.level < level_of(operation):
            return Result(Outcome.INVALID, index)  # as in versions that don't know the operation
        if type(operation) is UseMachine or type(operation) is CompareMachines:
            self._apply_for_machine(operation, index)
            return Result(Outcome.INVALID, index)  # no client waits for a result
        if self.own_machine.in_use is None and type(operation) in _FOR_MACHINES:
            return Result(Outcome.INVALID, index)
        return None

    def _apply_for_machine(self, operation: UseMachine | CompareMachines, index: int) -> None:
        """Apply a `UseMachine` or `CompareMachines` command to the user's state machine."""
        if isinstance(operation, UseMachine):
            self.own_machine.use(operation)
        elif self.own_machine.in_use is not None:
            self.own_machine.compare(operation, index, is_skipping=bool(self._skipped))

    def _call(self, operation: Call | RestoreMachine, index: int) -> Outcome:
        machine = self.own_machine
        if index == self._skipped:
            status, data = machine.skip(operation)
        elif isinstance(operation, Call):
            status, data = machine.apply(operation.command)
        else:
            status, data = machine.restore(operation)

        self._sessions.keep_call_result(index, bytes((status,)) + data)
        return Outcome.ANSWERED

    # ---- restores

    def _apply_for_restore(self, operation: RestoreOperation, index: int) -> Stepwise[Outcome]:
        if isinstance(operation, BeginRestore):
            return self._begin_restore(operation, index)
        restore = self.restore
        if restore is None or operation.restore_id not in (0, restore.begin.restore_id):
            return Outcome.ABSENT

        match operation:
            case RestoreBlock():
                if operation.number in restore.blocks:
                    return Outcome.DIFFERENT
                restore.add(operation)
                yield operation.work
            case SwitchRestore():
                return (yield from self._switch(restore, operation, index))
            case CancelRestore():
                self._drop_restore()
            case _:
                assert_never(operation)
        return Outcome.DONE

    def _begin_restore(self, begin: BeginRestore, index: int) -> Outcome:
        saved_by = UseMachine(begin.machine, begin.machine_version)
        if begin.machine and (self._skipped or saved_by != self.own_machine.in_use):
            return Outcome.WRONG_MACHINE

        was_closed = self.restore is not None and self.restore.is_closed
        is_closed = (
            (begin.expects_empty or was_closed)
            and not has_data(self.store, begin.source)
            and (not begin.machine or self.own_machine.is_new())
        )
        if begin.expects_empty and not is_closed:
            return Outcome.DIFFERENT

        revoked = () if self.restore is None else self.restore.revoked
        self._drop_restore()
        self.restore = PendingRestore(begin, index, is_closed, revoked)
        return Outcome.DONE

    def _switch(
        self, restore: PendingRestore, switch: SwitchRestore, index: int
    ) -> Stepwise[Outcome]:
        """Execute a `SwitchRestore`."""
        # All that can fail comes first. Readers see only the last step.
        if not (yield from restore.is_complete(switch.blocks)):
            return Outcome.DIFFERENT

        begin = restore.begin
        machine = None
        if begin.machine:
            machine_slices = yield from restore.slices_of(MachineSlice)
            if self._skipped:
                return Outcome.WRONG_MACHINE

            pieces = [piece.data for piece in machine_slices]
            saved_by = UseMachine(begin.machine, begin.machine_version)
            machine = self.own_machine.loaded(saved_by, pieces)
            if machine is None:
                return Outcome.WRONG_MACHINE

        store = yield from Switch(self.store, restore, switch, index).build()
        if machine is not None:
            self.own_machine.continue_with(machine)

        prefixes = () if restore.is_closed else begin.keeping.prefixes
        self.kept_changes = KeptChanges(self.store, prefixes, index) if prefixes else None

        self.dropped.add(self.store)
        self.store = store
        self.keyspace.continue_with(store)
        self.restore = None
        self.switched_at = index
        return Outcome.DONE

    def _drop_restore(self) -> None:
        if self.restore is not None:
            self.dropped.add(self.restore)
            self.restore = None


def _call_results_slices(results: dict[int, bytes]) -> Iterator[CallResultsSlice]:
    """Cut the results into slices of limited size."""
    revisions: list[int] = []
    size_bytes = 0

    for revision, result in results.items():
        revisions.append(revision)
        size_bytes += len(result) + REVISION_BYTES
        if size_bytes >= SNAPSHOT_SLICE_BYTES:
            yield CallResultsSlice(revisions, [results[each] for each in revisions])
            revisions = []
            size_bytes = 0

    if revisions:
        yield CallResultsSlice(revisions, [results[each] for each in revisions])


class FrozenState:
    """A state machine as it was at the freeze, read once in slices.

    Sessions are read first: there are few of them, so they are read before many must be copied.
    """

    def __init__(
        self,
        store: KeyValueStore,
        sessions: Sessions,
        extra: Iterator[MachineSlice | CallResultsSlice],
        parts: PartsSlice,
        after_leases: Sequence[Slice],
        *,
        only_data: bool,
        index: int,
        level: int,
    ) -> None:
        self.index = index
        """The `last_applied` at the freeze."""
        self.level = level
        """The log's feature level at the freeze."""

        self._store = store
        self._sessions = sessions

        has_times_to_live, has_versions, *_ = format_at(level)
        self._frozen_keys = store.freeze()
        self._frozen_ttls = store.ttls.freeze(for_backup=only_data) if has_times_to_live else None
        self._frozen_leases = (
            store.leases.times.freeze(for_backup=only_data) if has_versions else None
        )
        self._frozen_sessions = sessions.freeze()

        self._with_sessions = not only_data
        self._extra = extra
        self._last: deque[Slice] = deque([parts])
        if has_versions:
            self._last.appendleft(RevisionsSlice(store.revisions, store.changed_at))
        self._last.extendleft(reversed(after_leases))

    @property
    def saved_count(self) -> int:
        """How many old records and copies of sessions are saved now."""
        return self._frozen_keys.saved_count + self._frozen_sessions.saved_count

    def read(self) -> Slice | None:
        """Return the next slice, or None after the last one. Each call does a limited amount of
        work.
        """
        if self._with_sessions:
            sessions = self._frozen_sessions.read(SNAPSHOT_SLICE_RESULTS)
            if sessions is not None:
                return sessions

        extra = next(self._extra, None)
        if extra is not None:
            return extra

        records = self._frozen_keys.read(SNAPSHOT_SLICE_BYTES)
        if records is not None:
            return records

        if self._frozen_ttls is not None:
            ttls = self._frozen_ttls.read(SNAPSHOT_SLICE_BYTES)
            if ttls is not None:
                return ttls

        if self._frozen_leases is not None:
            leases = self._frozen_leases.read(SNAPSHOT_SLICE_BYTES)
            if leases is not None:
                return LeasesSlice(leases.keys, leases.records)

        return self._last.popleft() if self._last else None

    def release(self) -> None:
        """End the freeze, even if not everything was read. Changes need no copies any more."""
        self._store.release()
        self._sessions.release()
