"""Restores a backup: checks the file and the servers, holds the lock, and does the I/O of the steps
in `restore_steps`. After a failure it says in which state the cluster is.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing
from functools import partial
from typing import Final, NamedTuple

from raftudp.client.blocking_client import Client
from raftudp.client.inspection.data_use import data_use
from raftudp.client.restore_requests import RestoreRequests
from raftudp.client.steps import AdminSteps
from raftudp.common.sentences import Names
from raftudp.common.sizes import size_text
from raftudp.core.consensus.vocabulary import Cluster
from raftudp.core.store.commands import Outcome
from raftudp.core.store.restores.commands import (
    PLACEHOLDER,
    BeginRestore,
    CancelRestore,
    LeaseRule,
    RestoreBlock,
)
from raftudp.core.store.restores.pending import memory_of
from raftudp.diagnosis import advice, commands
from raftudp.diagnosis.commands import NamedAddresses
from raftudp.diagnosis.environment import places_of
from raftudp.diagnosis.figures import machine_as_received, measurements_of
from raftudp.diagnosis.finding import Fragment
from raftudp.diagnosis.measurements import ReportedMachine
from raftudp.errors import (
    BackupError,
    ClientError,
    NotDone,
    RestoreInProgress,
    StoreFull,
)
from raftudp.feature_level import FLOOR
from raftudp.formats.wire.admin_messages import RestoreAnswer
from raftudp.limits import SYSTEM_RESERVE_BYTES, TOKEN_RECORD_PREFIX
from raftudp.operations.administration.administrative_command import (
    AdministrativeCommand,
    CommandSettings,
    Confirm,
    say_nothing,
    with_running_pod,
)
from raftudp.operations.administration.backup_file import BackupFacts, CheckedBackup
from raftudp.operations.administration.backup_formats import open_backup
from raftudp.operations.administration.backup_places import BackupSource
from raftudp.operations.administration.cluster_creation import (
    CreatedCluster,
    create_cluster,
    replace_lost_cluster,
)
from raftudp.operations.administration.dry_run import Create, find_cluster, would_change
from raftudp.operations.administration.known_programs import PROGRAMS
from raftudp.operations.administration.lease_modes import LeaseMode
from raftudp.operations.administration.omissions import Omission
from raftudp.operations.administration.replacement import PresentData, Replacement
from raftudp.operations.administration.restore_lock import (
    LOCK,
    RestoreLock,
    Superseded,
    dismiss_command,
)
from raftudp.operations.administration.restore_plan import (
    RestoreOptions,
    RestorePlanner,
)
from raftudp.operations.administration.restore_steps import (
    KEYS_ONLY,
    AskToReplace,
    FetchPresent,
    FetchTokens,
    RestoreStage,
    RestoreStep,
    RestoreSteps,
    SavePresent,
    SendBlocks,
    ShowPreview,
)
from raftudp.operations.administration.restored_tokens import TOKENS
from raftudp.system.marker.content import Marker

BEGIN_TIMEOUT_S: Final = 10.0
"""The maximum timeout of the `BeginRestore` command. Starting a user's state machine requires
answers from the members, and this limits the wait for those that do not answer.
"""
_ID_BYTES: Final = 7
_DEFAULT_LEASES: Final = 2 << 8 * _ID_BYTES
_WITHOUT_KEEP: Final = _DEFAULT_LEASES << 1
_INCLUDED: Final = {
    **{one.option: _WITHOUT_KEEP << at for at, one in enumerate(PROGRAMS, 1)},
    TOKENS: 1 << 62,
}
"""Maps each value of --include to its flag bit in a restore's ID.

`BeginRestore` has no field for some options, so they are stored as bits above the random part of
the ID, where --resume finds them. `_DEFAULT_LEASES` and `_WITHOUT_KEEP` are such bits too.
"""
_FINISH: Final = "To finish the restore, run the same command again."
_NOT_PENDING: Final = "There is no interrupted restore. To begin a new one, leave out --resume."
_STATES: Final = {
    RestoreStage.UNCHANGED: "Nothing was changed.",
    RestoreStage.OTHER_MACHINE: (
        "Nothing was changed, except that the replicas' version of the state machine may now be in"
        " force. Code with an older version then no longer starts."
    ),
    RestoreStage.BEGINNING: f"The cluster has its earlier data, and may refuse requests. {_FINISH}",
    RestoreStage.READ_ONLY: f"The cluster has its earlier data, and refuses writes. {_FINISH}",
    RestoreStage.CLOSED: f"The cluster has no data yet, and refuses reads and writes. {_FINISH}",
    RestoreStage.SWITCHING: (
        "The cluster has either all of the backup, or its earlier data and an interrupted restore."
        " `raftudp status` shows that. In that case, run the same command again."
    ),
    RestoreStage.CANCELLED: "Nothing was changed, and the cluster accepts writes.",
    RestoreStage.TAKEN_OVER: "`raftudp status` shows whether another restore is running.",
    RestoreStage.RESTORED: "The backup is restored.",
}
_PENDING: Final = (
    RestoreStage.BEGINNING,
    RestoreStage.READ_ONLY,
    RestoreStage.CLOSED,
    RestoreStage.SWITCHING,
)
_GIVE_UP: Final = Fragment(text="{state}", purpose="To give it up", command=commands.cancel_restore)


class Restored(NamedTuple):
    """The result of `restore`: the cluster, and what was restored into it or left out."""

    created: CreatedCluster
    facts: BackupFacts
    is_changed: bool
    """Whether the restore changed the cluster. False if the cluster already had everything that the
    restore would have written.
    """
    keys: int
    """The number of keys that were taken from the backup; 0 if the restore changed nothing."""
    left_out: Sequence[Omission] = ()
    preview: Sequence[str] = ()
    """The lines that describe the planned changes after a dry run; empty after a real restore.
    After a dry run, the other fields also say what a restore would do.
    """
    next_steps: Sequence[str] = ()
    """The instructions for choosing a leader by hand, for programs such as Patroni that wait for
    that after the restore. Empty if none does.
    """


class AfterLoss(NamedTuple):
    """The cluster whose data all replicas have lost. See `replace_lost_cluster`."""

    cluster_id: bytes
    gone: Sequence[str]
    confirm: Confirm


def restore(
    path: BackupSource,
    expected: NamedAddresses,
    marker: Marker,
    client: Client,
    settings: CommandSettings,
    *,
    replacement: Replacement,
    options: RestoreOptions = RestoreOptions(),  # noqa: B008  # immutable
    loss: AfterLoss | None = None,
    create: Create | None = None,
    is_dry: bool = False,
) -> Restored:
    """Restore the file into the cluster of the `expected` servers, which `create` finds or creates.

    All of the file is checked before anything is changed. The timeout is the longest time without
    progress. `replacement` is used if the cluster has other data. Raises BackupError or
    FoundingError, whose texts say what to do.
    """
    with ExitStack() as stack:
        try:
            settings.show_work("checking the backup", None)
            backup = stack.enter_context(open_backup(path))
            etcd = backup.facts.etcd
            if etcd is not None and etcd.refusal is not None:
                raise BackupError(etcd.refusal)
            warnings = etcd.warnings if etcd else backup.facts.data_warnings
            for warning in warnings:
                settings.progress(warning)

            settings.show_work("asking the servers", None)
            if options.resumes:
                options = _with_pending_options(options, client, settings.timeout_s)
            _require_able_servers(backup, expected, client, settings.progress)

            planner = RestorePlanner(backup, options, backup.facts.age_ms)
            check = partial(_require_restorable, planner, expected, client)
            replace_lost = _replacing(loss, marker, planner, check) if loss else None

            closed = settings._replace(opener=RestoreRequests(client))
            create = replace_lost or create or partial(create_cluster, before_creation=check)
            if is_dry:
                create = partial(find_cluster, create)
            created = create(expected, marker, AdminSteps(client), closed)

            if loss and created.cluster.cluster_id == loss.cluster_id:
                raise BackupError(
                    f"No key was restored: the cluster {loss.cluster_id.hex()} still has its data."
                    " To replace that data, leave out --after-total-loss."
                )
            if not created.is_new:
                cluster_check = _ClusterCheck(expected, marker, AdminSteps(client), settings)
                cluster_check.require(created.cluster)
        except KeyboardInterrupt:
            raise BackupError(f"Interrupted. No key was changed. {advice.RUN_AGAIN}") from None

        site = commands.Site(expected, places_of(str(marker), settings.key_file))
        run = _Run(
            planner,
            created,
            with_running_pod(site, AdminSteps(client)),
            client,
            settings,
            replacement=replacement,
            is_previewed=replace_lost is not None,
        )
        return run.run_dry() if is_dry else run.run()


def _require_restorable(planner: RestorePlanner, servers: NamedAddresses, client: Client) -> None:
    """Check that the backup could be restored into a new cluster of `servers`. Otherwise raise
    BackupError with all the reasons.
    """
    reasons = []
    # Some servers may have started after the first check.
    for check in (
        partial(_require_able_servers, planner.backup, servers, client, say_nothing),
        planner.check_for_empty_cluster,
        partial(_require_machine, planner, servers, client),
    ):
        try:
            check()
        except BackupError as error:
            reasons.append(str(error))
    if reasons:
        raise BackupError("\n".join(["No cluster was created.", *reasons]))


def _require_machine(planner: RestorePlanner, servers: NamedAddresses, client: Client) -> None:
    facts = planner.backup.facts
    if planner.options.keys_only or facts.machine is None:
        return

    expected = machine_as_received(ReportedMachine(facts.machine, facts.machine_version))
    told = client.ask_diagnosis([address for _, address in servers])

    # Only an empty server reports its state machine.
    reported = [(name, measurements_of(told.get(address)).machine) for name, address in servers]
    if others := Names(name for name, machine in reported if machine not in (None, expected)):
        raise BackupError(
            f"The state machine {facts.machine}, version {facts.machine_version}, was not restored:"
            f" {others} {others:does|do} not run it. Restore it into replicas with the same"
            f" version. {KEYS_ONLY}"
        )


def _replacing(
    loss: AfterLoss, marker: Marker, planner: RestorePlanner, check: Callable[[], None]
) -> Create | None:
    """Return a function that creates a new cluster in place of the lost one.

    That function first shows the restore's preview and asks for confirmation. Returns None instead
    if the marker file is missing or names another cluster, as on new machines or in a second run.
    """
    content = marker.read()
    if content is None or content.cluster.cluster_id != loss.cluster_id:
        return None

    def confirm(cluster_id: bytes, lines: Sequence[str]) -> None:
        loss.confirm(cluster_id, [*lines, *planner.plan(b"", None).preview])

    return partial(
        replace_lost_cluster,
        lost=loss.cluster_id,
        gone=loss.gone,
        confirm=confirm,
        stays_empty=False,
        before_creation=check,
    )


def cancel_restore(client: Client, timeout_s: float) -> bool:
    """Give up a running or interrupted restore. False if there is none. Raises ClientError."""
    dismiss_command(client, timeout_s)
    if not _is_pending(client, timeout_s):
        return False  # the command would raise the feature level for good
    cancelled = RestoreRequests(client).execute(CancelRestore(), timeout=timeout_s)
    return cancelled.outcome is Outcome.DONE


def _is_pending(client: Client, timeout_s: float) -> bool:
    """Whether a restore is running or was interrupted. This is tested with a write that changes
    nothing, because the servers' status reports may be a second old.
    """
    try:
        client.transact({LOCK: None}, delete=[LOCK], timeout=timeout_s)
    except RestoreInProgress:
        return True
    return False


def _with_pending_options(own: RestoreOptions, client: Client, timeout_s: float) -> RestoreOptions:
    """Fill in the options that `own` lacks from the interrupted restore. Raises BackupError if no
    restore is pending.
    """
    if not _is_pending(client, timeout_s):
        raise BackupError(f"Nothing was changed. {_NOT_PENDING}")

    earlier = RestoreRequests(client).pending(timeout=timeout_s)
    if earlier.restore_id == PLACEHOLDER.restore_id:
        return own
    if not earlier.restore_id:
        raise BackupError(
            f"Nothing was changed: the leader or the restore has changed. {advice.RUN_AGAIN}"
        )

    return own.completed_by(_options_of(earlier))


def _new_id(options: RestoreOptions, settings: CommandSettings) -> int:
    bits = sum(bit for name, bit in _INCLUDED.items() if name in options.included)
    if options.lease_mode is LeaseMode.UNEXPIRED:
        bits += _DEFAULT_LEASES
    if not options.kept_prefixes:
        bits += _WITHOUT_KEEP
    return bits + 1 + int.from_bytes(settings.random_bytes(_ID_BYTES))


def _options_of(pending: RestoreAnswer) -> RestoreOptions:
    """Reconstruct the command-line options of a pending restore. If that restore used --keep, all
    its kept prefixes become values of --keep, including those added for known programs such as
    Patroni.
    """
    bits = pending.restore_id
    leases = None
    if not bits & _DEFAULT_LEASES:
        rule = LeaseRule(pending.leases)
        leases = LeaseMode[rule.name]

    kept_prefixes = () if bits & _WITHOUT_KEEP else pending.prefixes
    included = tuple(name for name, bit in _INCLUDED.items() if bits & bit)
    return RestoreOptions(pending.keys_only, leases, kept_prefixes, included=included)


def _require_able_servers(
    backup: CheckedBackup, servers: NamedAddresses, client: Client, warn: Callable[[str], None]
) -> None:
    """Raise BackupError if a server's version is too old, or its data limit too low, for the
    backup.

    All servers that answer are checked, because any of them may become the leader. If the cluster
    already has the needed feature level, an old version only causes a warning.
    """
    told = client.ask_diagnosis([address for _, address in servers])
    facts = backup.facts
    answers = {name: told[address] for name, address in servers if address in told}

    measured = {name: measurements_of(answer) for name, answer in answers.items()}
    level = max((one.level or 0 for one in measured.values()), default=0)
    needed_level = max(level, FLOOR)
    old = Names(name for name, one in measured.items() if one.is_outdated(needed_level))

    if old and level >= FLOOR:
        warn(
            f"Upgrade or stop {old}: an earlier version of raftudp gets no data from this cluster,"
            " and answers stale reads with the data from before."
        )

    reasons = []
    if old and level < FLOOR:
        reasons.append(
            f"{old} {old:runs|run} an earlier version of raftudp. Upgrade all replicas first, or"
            " use `raftudp restore` of their version."
        )

    # The keys of the system may be above the limit of a full store. etcd has none.
    reserve_bytes = 0 if facts.etcd else SYSTEM_RESERVE_BYTES
    needed_bytes = facts.memory_bytes - reserve_bytes

    limits = []
    for name, answer in answers.items():
        use = data_use(answer)
        if use is not None and needed_bytes > use.data_bytes_maximum:
            limits.append(f"the data limit of {name} is {size_text(use.data_bytes_maximum)}")
    if limits:
        etcd = facts.etcd
        largest = f" The largest keys are {', '.join(etcd.largest_keys)}." if etcd else ""
        reasons.append(
            f"the keys of {backup} need {size_text(facts.memory_bytes)}, and"
            f" {', and '.join(limits)}.{largest} Give the replicas more memory: see"
            " raftudp/docs/reference/limits.md#how-much-data-fits."
        )

    if reasons:
        raise BackupError("No key was restored: " + "\nAlso, ".join(reasons))


class _ClusterCheck(AdministrativeCommand):
    """Checks that the servers belong to the cluster of the marker file."""

    _error = BackupError

    def require(self, cluster: Cluster) -> None:
        """Wait until a server answers that it belongs to the cluster. Raises BackupError if one
        belongs to another cluster, or if none answers in time.
        """
        cluster_id = cluster.cluster_id
        while True:
            joined = {
                name: answer.cluster.cluster_id
                for name, answer in self._ask(self._expected).items()
                if answer.cluster is not None
            }
            for name, other in joined.items():
                if other != cluster_id:
                    raise self._refusal(
                        advice.RESTORE_OTHER_MARKER,
                        name=name,
                        cluster_id=other,
                        ours=cluster_id.hex(),
                    )

            if joined:
                return
            if not self._pause():
                raise self._refusal(advice.RESTORE_SILENT, cluster_id=cluster_id)


class _Run:
    """One run of a restore. It performs the I/O for the steps that `RestoreSteps` yields."""

    def __init__(
        self,
        planner: RestorePlanner,
        created: CreatedCluster,
        site: commands.Site,
        client: Client,
        settings: CommandSettings,
        *,
        replacement: Replacement,
        is_previewed: bool,
    ) -> None:
        """Prepare the restore.

        `is_previewed` says whether the preview was already shown before the cluster was created.
        """
        self._backup = planner.backup
        self._is_previewed = is_previewed
        self._created = created
        self._site = site
        self._client = client
        self._settings = settings
        self._replacement = replacement
        self._options = planner.options
        self._interrupted = RestoreOptions()

        cluster_id = created.cluster.cluster_id
        restore_id = _new_id(planner.options, settings)
        self._steps = RestoreSteps(planner, cluster_id, restore_id, is_closed=created.is_new)
        self._lock = RestoreLock(client, settings)
        self._present = self._present_with(settings._replace(show_work=self._show_work))
        self._requests = RestoreRequests(client)
        self._is_resumed = False

    def _present_with(self, settings: CommandSettings) -> PresentData:
        cluster_id = self._created.cluster.cluster_id
        size_bytes = self._backup.facts.size_bytes
        source = AdminSteps(self._client)
        return PresentData(source, cluster_id, self._replacement.save_to, settings, size_bytes)

    def run(self) -> Restored:
        """Take the restore lock and run the restore. Raises BackupError, or the error of a refused
        confirmation.
        """
        try:
            with closing(self._lock):
                self._lock.take()
                if self._created.is_new:  # an earlier run may have begun to create it
                    _require_able_servers(
                        self._backup, self._site.servers, self._client, self._settings.progress
                    )
                else:
                    self._look_for_interrupted()

                if not self._do_steps():
                    for line in self._steps.plan.without_change:
                        self._settings.progress(line)
                    return self._result(is_changed=False)
        except KeyboardInterrupt:
            if self._steps.stage is not RestoreStage.RESTORED:
                raise self._failure("Interrupted.") from None
        except Superseded:
            raise self._failure(str(self._steps.taken_over())) from None
        except BackupError as error:
            raise self._failure(str(error)) from None
        except ClientError as error:
            raise self._failure(f"The restore of {self._backup} failed: {error}") from None
        return self._result(is_changed=True)

    def run_dry(self) -> Restored:
        """Compute the result and preview of a dry run, without taking the restore lock. Raises
        BackupError.
        """
        is_new = self._created.is_new
        steps = self._steps
        # `_present` would take the lock whenever it shows progress.
        present = self._present_with(self._settings)

        try:
            pending = None if is_new else self._requests.pending(timeout=self._settings.timeout_s)
            is_pending = pending is not None and pending.restore_id != 0
            is_changed = would_change(steps, present, is_new=is_new, is_pending=is_pending)
        except KeyboardInterrupt:
            raise BackupError("Interrupted. Nothing was changed.") from None
        except ClientError as error:
            raise BackupError(f"Nothing was changed. {error}") from None

        preview = steps.plan.preview if is_changed else steps.plan.without_change
        return self._result(is_changed=is_changed)._replace(preview=preview)

    def _result(self, *, is_changed: bool) -> Restored:
        plan = self._steps.plan
        keys = plan.changes.restored_keys if is_changed else 0
        return Restored(
            self._created,
            self._backup.facts,
            is_changed,
            keys,
            plan.changes.left_out,
            next_steps=plan.programs.next_steps,
        )

    def _show_work(self, work: str, share: float | None) -> None:
        self._lock.note_progress()
        self._settings.show_work(work, share)

    def _look_for_interrupted(self) -> None:
        self._is_resumed = _is_pending(self._client, self._settings.timeout_s)
        if self._is_resumed:
            self._settings.progress(
                "An earlier restore was interrupted. The cluster refuses writes until a restore is"
                " finished, or cancelled with --cancel."
            )
            pending = self._requests.pending(timeout=self._settings.timeout_s)
            self._interrupted = _options_of(pending)
        elif self._options.resumes:
            raise BackupError(_NOT_PENDING)

    def _warn_of_other_options(self) -> None:
        own = self._options
        earlier = self._interrupted
        left_out = [
            f"--keep {one.decode(errors='replace')!r}"
            for one in earlier.kept_prefixes
            if not one.startswith(self._steps.plan.keeping.prefixes)
        ]
        if earlier.leases is LeaseMode.NONE and own.leases is None:
            left_out.append("--leases none")

        if left_out:
            self._settings.progress(
                f"Warning: unlike this command, it had {' '.join(left_out)}."
                " --resume takes its options."
            )

    def _failure(self, text: str) -> BackupError:
        """Build a BackupError from `text` and a description of the state in which the cluster is
        left.

        If the restore was cancelled, this also discards the saved copy of the cluster's data.
        """
        stage = self._steps.stage
        state = _STATES[stage]
        if stage is RestoreStage.CANCELLED:
            self._present.discard()
        if stage in _PENDING:
            return BackupError(f"{text}\n{_GIVE_UP.found(self._site, state=state)}")
        if stage is RestoreStage.TAKEN_OVER:
            return BackupError(f"{text}\n{state}")
        return BackupError(f"{state} {text}")

    def _do_steps(self) -> bool:
        steps = self._steps.run(is_new=self._created.is_new, is_pending=self._is_resumed)
        try:
            with self._lock.computing():
                step = next(steps)
            while True:
                try:
                    result = self._do(step)
                except ClientError as error:
                    step = steps.throw(error)
                else:
                    with self._lock.computing():
                        step = steps.send(result)
        except StopIteration as end:
            return bool(end.value)

    def _do(self, step: RestoreStep) -> CheckedBackup | dict[bytes, bytes] | Outcome | None:
        save_to = self._replacement.save_to
        match step:
            case FetchPresent():
                present = self._present.fetch()
                self._settings.show_work("comparing", None)
                return present
            case FetchTokens():
                tokens = self._client.list(TOKEN_RECORD_PREFIX, timeout=self._settings.timeout_s)
                return {item.key: item.value for item in tokens}
            case ShowPreview(lines):
                self._warn_of_other_options()
                if not self._is_previewed:
                    for line in lines:
                        self._settings.progress(line)
            case AskToReplace(present, lines):
                self._warn_of_other_options()
                self._present.check_place(present, is_resumed=self._is_resumed)
                lines = [*lines, f"The present data is saved first: {save_to}"]
                self._replacement.confirm(self._created.cluster.cluster_id, lines)
            case SavePresent():
                self._present.save()
            case SendBlocks(blocks):
                return self._send(blocks)
            case BeginRestore():
                return self._begin(step)
            case _:
                return self._requests.execute(step, timeout=self._settings.timeout_s).outcome
        return None

    def _begin(self, begin: BeginRestore) -> Outcome:
        self._lock.confirm()

        try:
            timeout_s = min(self._settings.timeout_s, BEGIN_TIMEOUT_S)
            return self._requests.execute(begin, timeout=timeout_s).outcome
        except StoreFull:
            if begin.memory_bytes <= self._backup.facts.memory_bytes:
                raise
            raise BackupError(
                f"The backup and the keys that stay need {size_text(begin.memory_bytes)} together,"
                " which is above the data limit. Revoke leases, use fewer --keep, or give the"
                " replicas more memory: see raftudp/docs/reference/limits.md#how-much-data-fits."
            ) from None
        except NotDone as error:
            if not begin.machine:
                raise
            raise BackupError(
                f"The state machine {begin.machine} was not restored"
                f" ({str(error).removesuffix('.')}). {KEYS_ONLY}"
            ) from None

    def _send(self, blocks: Iterator[RestoreBlock]) -> Outcome:
        settings = self._settings
        sent_bytes = 0
        all_bytes = max(1, self._backup.facts.memory_bytes)

        settings.show_work("restoring", 0.0)
        for block, result in self._requests.send_blocks(blocks, timeout=settings.timeout_s):
            if result.outcome is not Outcome.DONE:
                return result.outcome
            sent_bytes += memory_of(block)
            self._show_work("restoring", min(1.0, sent_bytes / all_bytes))

        settings.show_work("switching to the restored data", None)
        return Outcome.DONE
