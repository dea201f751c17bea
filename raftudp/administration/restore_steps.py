"""The order of the steps of a restore, without I/O. The command and the simulator both use it.

See raftudp/administration/README.md#restore.
"""

from __future__ import annotations

from collections.abc import Generator, Iterator, Sequence
from enum import Enum, auto
from typing import Any, Final, NamedTuple, TypeAlias, TypeVar

from raftudp.administration.backup_file import CheckedBackup
from raftudp.administration.comparison import BackupComparison, has_keys, source_of
from raftudp.administration.restore_blocks import BLOCK_BYTES, blocks_of
from raftudp.errors import BackupError, ClientError, InvalidRequest, NotDone, StoreFull
from raftudp.limits import RESTORE_NAME_BYTES_MAXIMUM
from raftudp.store.commands import Outcome
from raftudp.store.restores.commands import (
    BeginRestore,
    CancelRestore,
    Keeping,
    LeaseRule,
    RestoreBlock,
    Source,
    SwitchRestore,
)

KEYS_ONLY: Final = "To restore only the keys, add this to the same command:\n--keys-only"


class RestoreOptions(NamedTuple):
    """What the administrator has chosen."""

    keys_only: bool = False
    """Leave the user's own state machine as it is."""
    leases: LeaseRule | None = None
    """None: LIVE in a cluster in use, but BACKUP in an empty one and for a snapshot of etcd."""
    kept_prefixes: tuple[bytes, ...] = ()
    resumes: bool = False
    """Only finish an interrupted restore, with its options unless others were chosen."""

    def keeping(self, default: LeaseRule = LeaseRule.BACKUP) -> Keeping:
        """What stays, with this rule unless one was chosen."""
        return Keeping(default if self.leases is None else self.leases, self.kept_prefixes)


class FetchPresent(NamedTuple):
    """Make a temporary backup. The result is that backup; None if the cluster refuses reads."""


class AskToReplace(NamedTuple):
    """Show the preview. Raise an error unless the administrator confirms it."""

    present: CheckedBackup
    lines: Sequence[str]


class SavePresent(NamedTuple):
    """Make a backup, and keep it for the administrator."""


class SendBlocks(NamedTuple):
    """Execute these commands. The result is the first `Outcome` that is not DONE, or else DONE."""

    blocks: Iterator[RestoreBlock]


StepCommand: TypeAlias = BeginRestore | SwitchRestore | CancelRestore
"""Execute it. The result is its `Outcome`."""
RestoreStep: TypeAlias = StepCommand | FetchPresent | AskToReplace | SavePresent | SendBlocks
T = TypeVar("T")
Procedure: TypeAlias = Generator[RestoreStep, Any, T]
"""The caller sends the result of each step, or throws its `ClientError`."""


class RestoreStage(Enum):
    """The state of the cluster, as far as the command knows."""

    UNCHANGED = auto()
    BEGINNING = auto()
    """The cluster may have executed `BeginRestore`."""
    READ_ONLY = auto()
    CLOSED = auto()
    """Reads are refused too."""
    SWITCHING = auto()
    """The cluster may have executed `SwitchRestore`."""
    CANCELLED = auto()
    """By this command. The cluster has its earlier data, and accepts writes."""
    TAKEN_OVER = auto()
    """Another command has cancelled or replaced this restore."""
    RESTORED = auto()


class RestoreSteps:
    """The steps of one restore. The caller holds the lock of restores."""

    def __init__(
        self,
        backup: CheckedBackup,
        cluster_id: bytes,
        restore_id: int,
        *,
        options: RestoreOptions,
        age: str = "",
        can_keep: bool = True,
        block_bytes: int = BLOCK_BYTES,
    ) -> None:
        """`age` is that of the backup, for the preview. `can_keep`: whether the replicas support
        the feature level `KEPT_LEASES`.
        """
        facts, keys_only = backup.facts, options.keys_only
        self._backup = backup
        self._options = options
        self._age = age
        is_live = options.leases is None and facts.etcd is None
        self._needs_no_leases = is_live and not can_keep
        """Without leases both rules give the same, so older replicas can do it."""
        keeping = options.keeping(LeaseRule.LIVE if is_live and can_keep else LeaseRule.BACKUP)
        self._block_bytes = block_bytes
        self._blocks_count = 0
        name = str(backup).encode(errors="replace")[-RESTORE_NAME_BYTES_MAXIMUM:]
        self._command = BeginRestore(
            restore_id,
            name.decode(errors="ignore"),
            source_of(facts, cluster_id),
            facts.keys,
            facts.memory_bytes,
            expects_empty=False,
            machine="" if keys_only else facts.machine,
            machine_version=0 if keys_only else facts.machine_version,
            revision=facts.revision,
            epoch=facts.cluster.epoch,
            keeping=keeping,
        )
        self.stage = RestoreStage.UNCHANGED
        self.changes: BackupComparison | None = None
        """The latest comparison with a cluster in use."""

    def run(self, *, is_new: bool = False, is_pending: bool = False) -> Procedure[bool]:
        """Yield all steps. Returns False if there was nothing to change. Raises ClientError.

        `is_new`: the cluster was created just now. `is_pending`: it has an interrupted restore.
        """
        if is_pending:
            self.stage = RestoreStage.READ_ONLY
        if not (is_new and (yield from self._begin(expects_empty=True))):
            present = yield FetchPresent()
            if not (yield from self._begin_if_empty(present)):
                return (yield from self._replace(present))
        yield from self._load()
        return True

    def _begin_if_empty(self, present: CheckedBackup | None) -> Procedure[bool]:
        """Begin the restore if the cluster has no data, and return whether it began."""
        # It looks first, because even a refused Begin raises the feature level for good.
        source = self._command.source
        if present is None:
            self.stage = RestoreStage.CLOSED
        elif source is Source.SAME_CLUSTER or has_keys(present, source):
            return False
        elif present.facts.leases and source is not Source.ETCD:
            return False  # programs use it, although they have no key at the moment
        return (yield from self._begin(expects_empty=True))

    def _replace(self, present: CheckedBackup | None) -> Procedure[bool]:
        """Restore into a cluster that has data."""
        if present is None:
            raise BackupError(
                f"{self._backup} would replace data that the interrupted restore of another file"
                " keeps, such as tokens. Finish or cancel that restore first."
            )
        changes = self._compare(present)
        if self.stage is RestoreStage.UNCHANGED and changes.is_restored():
            return False
        if not changes.needs_confirmation:
            yield from self._begin(expects_empty=False)
            present, changes = yield from self._cancel_if_failed(self._compare_again())
            if changes.needs_confirmation:  # writes must go on while the administrator thinks
                yield from self._cancel()
        if changes.needs_confirmation:
            holders = changes.lines_on_holders(self._age)
            yield AskToReplace(present, [self._heading(), *changes.lines, *holders])
            yield from self._begin(expects_empty=False)
            if self._needs_no_leases:
                yield from self._cancel_if_failed(self._compare_again())
            yield from self._cancel_if_failed(self._save())
        yield from self._cancel_if_failed(self._load())
        return True

    def _compare(self, present: CheckedBackup) -> BackupComparison:
        keys_only, keeping = self._options.keys_only, self._command.keeping
        self.changes = BackupComparison(present, self._backup, keys_only=keys_only, keeping=keeping)
        has_leases = present.facts.leases or self._backup.facts.leases
        is_needless = self.stage is RestoreStage.UNCHANGED and self.changes.is_restored()
        if self._needs_no_leases and has_leases and not is_needless:
            raise BackupError(
                "A replica runs an earlier version of raftudp, which can't keep living leases. So a"
                " lock could get a second holder. Upgrade all replicas first. Or stop the programs"
                " that use leases, and add this to the same command:\n--leases backup"
            )
        return self.changes

    def _compare_again(self) -> Procedure[tuple[CheckedBackup, BackupComparison]]:
        """Compare the backup with the cluster once more."""
        # Clients may have written between the first comparison and Begin.
        if (present := (yield FetchPresent())) is None:
            raise self.taken_over()
        return present, self._compare(present)

    def _save(self) -> Procedure[None]:
        """Save the present data."""
        # After Begin, so that it has every write that the switch replaces.
        yield SavePresent()

    def _begin(self, *, expects_empty: bool) -> Procedure[bool]:
        """Begin the restore. Returns False if the cluster should be empty, and is not."""
        before = self.stage
        if before not in (RestoreStage.READ_ONLY, RestoreStage.CLOSED):
            self.stage = RestoreStage.BEGINNING
        command = self._command
        if expects_empty:
            command = command._replace(expects_empty=True, keeping=self._options.keeping())
        elif self.changes is not None and self.changes.memory_bytes > command.memory_bytes:
            command = command._replace(memory_bytes=self.changes.memory_bytes)
        try:
            outcome = yield command
        except (NotDone, BackupError):
            self.stage = before
            raise
        if outcome is Outcome.DONE:
            self.stage = RestoreStage.CLOSED if expects_empty else RestoreStage.READ_ONLY
            return True
        self.stage = before
        if outcome is Outcome.WRONG_MACHINE:
            raise self._wrong_machine("the cluster uses another class or version")
        return False

    def _load(self) -> Procedure[None]:
        """Send the blocks, and switch to them."""
        self._require_done((yield SendBlocks(self._blocks())))
        facts, restore_id = self._backup.facts, self._command.restore_id
        before, self.stage = self.stage, RestoreStage.SWITCHING
        try:
            outcome = yield SwitchRestore(restore_id, self._blocks_count, facts.latest_token)
        except NotDone:
            self.stage = before
            raise
        self.stage = RestoreStage.RESTORED if outcome is Outcome.DONE else before
        self._require_done(outcome)

    def _blocks(self) -> Iterator[RestoreBlock]:
        for block in blocks_of(self._command, self._backup.slices(), self._block_bytes):
            self._blocks_count += 1
            yield block

    def _cancel_if_failed(self, steps: Procedure[T]) -> Procedure[T]:
        """Cancel the restore if its failure is permanent."""
        # A failure that would happen again must not leave a cluster in use read-only.
        try:
            return (yield from steps)
        except (BackupError, InvalidRequest, StoreFull) as error:
            try:
                yield from self._cancel()
            except ClientError:
                raise error from None
            raise

    def _cancel(self) -> Procedure[None]:
        outcome = yield CancelRestore(self._command.restore_id)
        self.stage = RestoreStage.CANCELLED if outcome is Outcome.DONE else RestoreStage.TAKEN_OVER

    def _require_done(self, outcome: Outcome) -> None:
        if outcome is Outcome.ABSENT:
            raise self.taken_over()
        if outcome is Outcome.WRONG_MACHINE:
            raise self._wrong_machine("the replicas can't load its state")
        if outcome is not Outcome.DONE:
            raise BackupError(
                f"The replicas refused {self._backup}: its keys are incomplete or out of order."
                " Check it with `raftudp inspect`."
            )

    def taken_over(self) -> BackupError:
        """Note that another command has ended this restore. Returns the error."""
        self.stage = RestoreStage.TAKEN_OVER
        return BackupError(
            f"{self._backup} was not restored: another command has cancelled or replaced this"
            " restore."
        )

    def _wrong_machine(self, why: str) -> BackupError:
        name, version = self._command.machine, self._command.machine_version
        return BackupError(
            f"The state machine {name}, version {version}, was not restored: {why}. Restore it into"
            f" replicas with the same version. {KEYS_ONLY}"
        )

    def _heading(self) -> str:
        facts = self._backup.facts
        origin = {
            Source.ETCD: f"etcd's revision {facts.revision}",
            Source.SAME_CLUSTER: f"made {facts.made_at}",
            Source.OTHER_CLUSTER: (
                f"made {facts.made_at} from the cluster {facts.cluster.cluster_id.hex()}"
            ),
        }[self._command.source]
        return f"Restoring {self._backup} ({origin}) will change this cluster:"
