"""The order of the steps of a restore, without I/O. The command and the simulator both use it.

See raftudp/operations/administration/README.md#restore.
"""

from collections.abc import Generator, Iterator, Sequence
from enum import Enum, auto
from typing import Any, Final, NamedTuple

from raftudp.core.store.commands import Outcome
from raftudp.core.store.restores.commands import (
    BeginRestore,
    CancelRestore,
    RestoreBlock,
    Source,
    SwitchRestore,
)
from raftudp.errors import BackupError, ClientError, InvalidRequest, NotDone, StoreFull
from raftudp.limits import RESTORE_NAME_BYTES_MAXIMUM
from raftudp.operations.administration.backup_file import CheckedBackup
from raftudp.operations.administration.comparison import has_keys, source_of
from raftudp.operations.administration.lease_modes import LeaseMode
from raftudp.operations.administration.restore_blocks import (
    BLOCK_BYTES,
    blocks_of,
    without_ended_leases,
)
from raftudp.operations.administration.restore_plan import RestorePlan, RestorePlanner
from raftudp.operations.administration.restored_tokens import TOKENS

KEYS_ONLY: Final = "To restore only the keys, add this to the same command:\n--keys-only"
_OTHER_MACHINE: Final = "the cluster uses another class or version"


class FetchPresent(NamedTuple):
    """The step that fetches the cluster's present data into a temporary backup. Its result is that
    backup, or None if the cluster refuses reads.
    """


class FetchTokens(NamedTuple):
    """The step that reads the cluster's access tokens. Its result has their values, by key."""


class AskToReplace(NamedTuple):
    """The step that shows the restore's preview and asks the administrator to confirm it. The step
    raises an error if the administrator declines.
    """

    present: CheckedBackup
    lines: Sequence[str]


class ShowPreview(NamedTuple):
    """The step that shows the preview of a restore that needs no confirmation."""

    lines: Sequence[str]


class SavePresent(NamedTuple):
    """The step that saves the cluster's present data as a backup for the administrator."""


class SendBlocks(NamedTuple):
    """The step that sends the backup's data to the cluster, as `RestoreBlock` commands. Its result
    is the first `Outcome` that is not DONE, or else DONE.
    """

    blocks: Iterator[RestoreBlock]


type StepCommand = BeginRestore | SwitchRestore | CancelRestore
"""A step that is a command for the cluster to execute. The result is the command's `Outcome`."""
type RestoreStep = (
    StepCommand | FetchPresent | FetchTokens | AskToReplace | ShowPreview | SavePresent | SendBlocks
)
type Procedure[T] = Generator[RestoreStep, Any, T]
"""A generator of the steps of a restore. The caller sends the result of each step, or throws its
`ClientError`.
"""


class RestoreStage(Enum):
    """How far a restore has progressed in the cluster, as far as the `restore` command knows."""

    UNCHANGED = auto()
    OTHER_MACHINE = auto()
    """The cluster has refused the backup's state machine. Like a call, the attempt may have put the
    replicas' own version in force.
    """
    BEGINNING = auto()
    """`BeginRestore` is being sent, and it is not known whether the cluster has executed it."""
    READ_ONLY = auto()
    CLOSED = auto()
    """The cluster has no data yet, and refuses both reads and writes while the restore is
    pending.
    """
    SWITCHING = auto()
    """`SwitchRestore`, which replaces the cluster's data with the backup's, is being sent. It is
    not known whether the cluster has executed it.
    """
    CANCELLED = auto()
    """This command has cancelled the restore. The cluster has its earlier data, and accepts
    writes.
    """
    TAKEN_OVER = auto()
    """Another command has cancelled or replaced this restore."""
    RESTORED = auto()


class RestoreSteps:
    """The steps of one restore. The caller holds the lock of restores."""

    plan: RestorePlan
    """The most recently computed plan of the restore. The attribute is unset until `run` makes the
    first plan, before any preview or `BeginRestore`.
    """

    def __init__(
        self,
        planner: RestorePlanner,
        cluster_id: bytes,
        restore_id: int,
        *,
        is_closed: bool = False,
        block_bytes: int = BLOCK_BYTES,
    ) -> None:
        """`is_closed` says that the cluster was just created, and is not open to clients yet."""
        self._planner = planner
        self._cluster_id = cluster_id
        backup = self._backup = planner.backup
        facts = backup.facts
        keys_only = planner.options.keys_only
        self._includes_tokens = TOKENS in planner.options.included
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
            machine="" if keys_only or facts.machine is None else facts.machine,
            machine_version=0 if keys_only else facts.machine_version,
            revision=facts.revision,
            epoch=facts.cluster.epoch,
        )
        self.stage = RestoreStage.CLOSED if is_closed else RestoreStage.UNCHANGED

    def run(self, *, is_new: bool = False, is_pending: bool = False) -> Procedure[bool]:
        """Yield all steps. Returns False if there was nothing to change. Raises ClientError.

        `is_new`: the cluster was created just now. `is_pending`: it has an interrupted restore.
        """
        if is_pending:
            self.stage = RestoreStage.READ_ONLY

        has_begun = False
        if is_new:
            has_begun = yield from self._begin(expects_empty=True)
        if not has_begun:
            present = yield FetchPresent()
            has_begun = yield from self._begin_if_empty(present)
            if not has_begun:
                return (yield from self._replace(present))

        yield ShowPreview(self.plan.preview)
        yield from self._load()
        return True

    def _begin_if_empty(self, present: CheckedBackup | None) -> Procedure[bool]:
        """Begin the restore if the cluster has no data, and return whether it began."""
        # The present data is checked first, because even a refused Begin raises the feature level
        # for good.
        source = self._command.source
        if present is None:
            self.stage = RestoreStage.CLOSED
        elif source is Source.SAME_CLUSTER or self._has_data(present):
            return False
        return (yield from self._begin(expects_empty=True))

    def _has_data(self, present: CheckedBackup) -> bool:
        source = self._command.source
        if present.facts.leases and source is not Source.ETCD:
            return True  # programs use it, although they may have no key at the moment
        return has_keys(present, source)

    def _require_choice_of_tokens(self, present: CheckedBackup) -> None:
        """Raise BackupError if the plan changes the tokens of a cluster with data, and the
        administrator has not asked for that.
        """
        tokens = self.plan.changes.tokens
        if tokens and not self._includes_tokens and self._has_data(present):
            raise BackupError(tokens.refusal())

    def _replace(self, present: CheckedBackup | None) -> Procedure[bool]:
        """Restore into a cluster that has data."""
        if present is None:
            raise BackupError(
                f"{self._backup} would replace data that the interrupted restore of another file"
                " keeps, such as tokens. Finish or cancel that restore first."
            )

        changes = self._make_plan(present).changes
        self._require_choice_of_tokens(present)
        if self.stage is RestoreStage.UNCHANGED and changes.is_restored():
            return False

        while not self.plan.changes.needs_confirmation:
            begun = self.plan.keeping
            yield from self._begin(expects_empty=False)
            present = yield from self._cancel_if_failed(self._compare_again())
            if self.plan.changes.needs_confirmation:
                yield from self._cancel()  # writes must go on while the administrator thinks
            elif self.plan.keeping == begun:
                yield ShowPreview(self.plan.preview)
                break

        if self.plan.changes.needs_confirmation:
            yield AskToReplace(present, self.plan.preview)
            if self.plan.elapsed_ms and self._backup.facts.leases:
                self._make_plan(present)  # the answer may have taken longer than a lease lives
            yield from self._begin_with_latest_edits()
            yield from self._cancel_if_failed(self._save())

        yield from self._cancel_if_failed(self._load())
        return True

    def _begin_with_latest_edits(self) -> Procedure[None]:
        """Begin the restore, and update the plan if it depends on the cluster's current keys.

        Those keys may have changed while the administrator was asked to confirm. `BeginRestore` is
        sent again whenever the new plan keeps different data.
        """
        has_default_leases = self._planner.options.lease_mode is LeaseMode.UNEXPIRED
        begun = None
        while self.plan.keeping != begun:
            begun = self.plan.keeping
            yield from self._begin(expects_empty=False)
            programs = self.plan.programs
            is_edited = programs.backup is not self._backup
            # By default, leases are replaced only if the cluster has none.
            expects_no_lease = has_default_leases and not begun.has_living_leases
            if (
                self.plan.keeps_tokens
                or programs.keeps_single_keys
                or is_edited
                or expects_no_lease
            ):
                yield from self._cancel_if_failed(self._compare_again())
            elif not self._includes_tokens:
                yield from self._cancel_if_failed(self._compare_if_tokens_changed())

    def _compare_if_tokens_changed(self) -> Procedure[None]:
        # Writes are refused meanwhile, and reading only the tokens is much quicker.
        tokens = yield FetchTokens()
        if tokens != self.plan.changes.present_tokens:
            yield from self._compare_again()

    def _make_plan(self, present: CheckedBackup | None) -> RestorePlan:
        self.plan = self._planner.plan(self._cluster_id, present)
        return self.plan

    def _compare_again(self) -> Procedure[CheckedBackup]:
        """Compare the backup with the cluster once more. Returns the present data."""
        # Clients may have written between the first comparison and Begin.
        present: CheckedBackup | None = yield FetchPresent()
        if present is None:
            raise self.taken_over()
        self._make_plan(present)
        self._require_choice_of_tokens(present)
        return present

    def _save(self) -> Procedure[None]:
        """Save the present data."""
        # This step follows Begin, so that the copy has every write that the switch replaces.
        yield SavePresent()

    def _begin(self, *, expects_empty: bool) -> Procedure[bool]:
        """Begin the restore. Returns False if the cluster should be empty, and is not."""
        plan = self._make_plan(None) if expects_empty else self.plan
        before = self.stage
        if before not in (RestoreStage.READ_ONLY, RestoreStage.CLOSED):
            self.stage = RestoreStage.BEGINNING

        command = self._command._replace(
            expects_empty=expects_empty,
            keeping=plan.keeping,
            keys=plan.backup.facts.keys,
            memory_bytes=max(self._command.memory_bytes, plan.changes.memory_bytes),
        )
        try:
            outcome = yield command
        except NotDone, BackupError:
            self.stage = before
            raise

        if outcome is Outcome.DONE:
            self.stage = RestoreStage.CLOSED if expects_empty else RestoreStage.READ_ONLY
            return True

        self.stage = before
        if outcome is Outcome.WRONG_MACHINE:
            if before is RestoreStage.UNCHANGED:
                self.stage = RestoreStage.OTHER_MACHINE
            raise self._wrong_machine(_OTHER_MACHINE)
        return False

    def _load(self) -> Procedure[None]:
        """Send the backup's blocks, and then make the cluster switch to the restored data."""
        blocks_outcome = yield SendBlocks(self._blocks())
        self._require_done(blocks_outcome)

        facts = self._backup.facts
        restore_id = self._command.restore_id
        before = self.stage
        self.stage = RestoreStage.SWITCHING
        try:
            outcome = yield SwitchRestore(restore_id, self._blocks_count, facts.latest_token)
        except NotDone:
            self.stage = before
            raise

        self.stage = RestoreStage.RESTORED if outcome is Outcome.DONE else before
        self._require_done(outcome)

    def _blocks(self) -> Iterator[RestoreBlock]:
        slices = without_ended_leases(self.plan.slices(), self.plan.elapsed_ms)
        for block in blocks_of(self._command, slices, self._block_bytes):
            self._blocks_count += 1
            yield block

    def _cancel_if_failed[T](self, steps: Procedure[T]) -> Procedure[T]:
        """Run `steps`. If they raise an error that a retry would repeat, try to cancel the restore
        before raising that error.
        """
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

    def check_machine(self, present: CheckedBackup) -> None:
        """Raise BackupError if the cluster's state machine is another class than the backup's, or a
        newer version. `BeginRestore` would then be refused, so only a dry run needs this check.
        """
        name = self._command.machine
        in_force = present.facts
        if not (name and in_force.machine):
            return

        if in_force.machine != name or in_force.machine_version > self._command.machine_version:
            raise self._wrong_machine(_OTHER_MACHINE)

    def _wrong_machine(self, why: str) -> BackupError:
        name = self._command.machine
        version = self._command.machine_version
        return BackupError(
            f"The state machine {name}, version {version}, was not restored: {why}. The replicas"
            " must run that version. If theirs is older, update the class. Otherwise restore into a"
            f" new cluster. {KEYS_ONLY}"
        )
