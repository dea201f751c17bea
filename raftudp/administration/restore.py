"""Restores a backup: checks the file and the servers, holds the lock, and does the I/O of the steps
in `restore_steps`. After a failure it says in which state the cluster is.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, suppress
from datetime import UTC, datetime
from typing import Final, NamedTuple, TypeAlias

from raftudp.administration.administrative_command import AdministrativeCommand, CommandSettings
from raftudp.administration.backup_file import BackupFacts, CheckedBackup
from raftudp.administration.backup_formats import open_backup
from raftudp.administration.backup_places import BackupSource
from raftudp.administration.cluster_creation import CreatedCluster, create_cluster
from raftudp.administration.replacement import PresentData, Replacement
from raftudp.administration.restore_lock import LOCK, RestoreLock, Superseded, dismiss_command
from raftudp.administration.restore_steps import (
    KEYS_ONLY,
    AskToReplace,
    FetchPresent,
    RestoreOptions,
    RestoreStage,
    RestoreStep,
    RestoreSteps,
    SavePresent,
    SendBlocks,
)
from raftudp.client.inspection.data_use import data_use
from raftudp.client.restore_requests import RestoreRequests
from raftudp.client.steps import AdminSteps
from raftudp.client.udp_client import Client
from raftudp.common.durations import duration_text
from raftudp.common.sentences import Names
from raftudp.common.sizes import size_text
from raftudp.consensus.vocabulary import Cluster
from raftudp.diagnosis import advice, commands
from raftudp.diagnosis.commands import NamedAddresses
from raftudp.diagnosis.environment import places_of
from raftudp.diagnosis.finding import Case
from raftudp.diagnosis.level_figure import log_level, outdated
from raftudp.errors import (
    BackupError,
    ClientError,
    NotDone,
    RestoreInProgress,
    StoreFull,
)
from raftudp.feature_level import KEPT_LEASES, RESTORES
from raftudp.limits import SYSTEM_RESERVE_BYTES
from raftudp.marker.content import Marker
from raftudp.store.commands import Outcome
from raftudp.store.restores.commands import (
    NOTHING_KEPT,
    PLACEHOLDER,
    BeginRestore,
    CancelRestore,
    LeaseRule,
    RestoreBlock,
)
from raftudp.store.restores.pending import memory_of

BEGIN_TIMEOUT_S: Final = 10.0
"""How long to wait for silent members, without which a user's state machine can't be started."""
_ID_BYTES: Final = 7
_FINISH: Final = "To finish the restore, run the same command again."
_NOT_PENDING: Final = "There is no interrupted restore. To begin a new one, leave out --resume."
_STATES: Final = {
    RestoreStage.UNCHANGED: "Nothing was changed.",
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
_GIVE_UP: Final = Case("", "{state}", "", "To give it up", commands.cancel_restore)

Create: TypeAlias = Callable[[NamedAddresses, Marker, AdminSteps, CommandSettings], CreatedCluster]


class Restored(NamedTuple):
    """The result: a cluster with the data of the backup."""

    created: CreatedCluster
    facts: BackupFacts
    is_changed: bool
    """False if the cluster already had this data."""


def restore(
    path: BackupSource,
    expected: NamedAddresses,
    marker: Marker,
    client: Client,
    settings: CommandSettings,
    *,
    replacement: Replacement,
    options: RestoreOptions = RestoreOptions(),  # noqa: B008  # immutable
    create: Create = create_cluster,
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
            if (etcd := backup.facts.etcd) is not None and etcd.refusal:
                raise BackupError(etcd.refusal)
            for warning in etcd.warnings if etcd else backup.facts.data_warnings:
                settings.progress(warning)
            settings.show_work("asking the servers", None)
            if options.resumes:
                options = _with_pending_options(options, client, settings.timeout_s)
            can_keep = _require_able_servers(backup, options, expected, client, settings.progress)
            closed = settings._replace(opener=RestoreRequests(client))
            created = create(expected, marker, AdminSteps(client), closed)
            if not created.is_new:
                _ClusterCheck(expected, marker, AdminSteps(client), settings).require(
                    created.cluster
                )
        except KeyboardInterrupt:
            raise BackupError(f"Interrupted. No key was changed. {advice.RUN_AGAIN}") from None
        site = commands.Site(expected, places_of(str(marker), settings.key_file))
        is_changed = _Run(
            backup,
            created,
            site,
            client,
            settings,
            replacement=replacement,
            options=options,
            can_keep=can_keep,
        ).run()
        return Restored(created, backup.facts, is_changed)


def cancel_restore(client: Client, timeout_s: float) -> bool:
    """Give up a running or interrupted restore. False if there is none. Raises ClientError."""
    dismiss_command(client, timeout_s)
    if not _is_pending(client, timeout_s):
        return False  # the command would raise the feature level for good
    cancelled = RestoreRequests(client).execute(CancelRestore(), timeout=timeout_s)
    return cancelled.outcome is Outcome.DONE


def _is_pending(client: Client, timeout_s: float) -> bool:
    """Whether a restore is pending. Tries a write that changes nothing. What servers report may be
    a second old.
    """
    try:
        client.transact({LOCK: None}, delete=[LOCK], timeout=timeout_s)
    except RestoreInProgress:
        return True
    return False


def _with_pending_options(own: RestoreOptions, client: Client, timeout_s: float) -> RestoreOptions:
    """Add the options of the interrupted restore. Raises BackupError if there is none."""
    if not _is_pending(client, timeout_s):
        raise BackupError(f"Nothing was changed. {_NOT_PENDING}")
    earlier = RestoreRequests(client).pending(timeout=timeout_s)
    if earlier is None or earlier.restore_id == PLACEHOLDER.restore_id:
        return own
    if not earlier.restore_id:
        raise BackupError(
            f"Nothing was changed: the leader or the restore has changed. {advice.RUN_AGAIN}"
        )
    return own._replace(
        keys_only=own.keys_only or earlier.keys_only,
        leases=LeaseRule(earlier.leases) if own.leases is None else own.leases,
        kept_prefixes=own.kept_prefixes or earlier.prefixes,
    )


def _require_able_servers(
    backup: CheckedBackup,
    options: RestoreOptions,
    servers: NamedAddresses,
    client: Client,
    warn: Callable[[str], None],
) -> bool:
    """Raises BackupError if a server is too old, or has too little room. Each may become leader.
    Returns whether they can keep leases and prefixes.
    """
    told, facts = client.ask_diagnosis([address for _, address in servers]), backup.facts
    answers = {name: told[address] for name, address in servers if address in told}
    level = max((log_level(answer) or 0 for answer in answers.values()), default=0)
    needed = RESTORES if options.keeping() == NOTHING_KEPT else KEPT_LEASES
    old = Names(outdated(answers, max(level, needed)))
    if old and level >= needed:
        warn(
            f"Upgrade or stop {old}: an earlier version of raftudp gets no data from this cluster,"
            " and answers stale reads with the data from before."
        )
    elif old:
        instead = ", or use `raftudp restore` of their version" if needed == RESTORES else ""
        raise BackupError(
            f"No key was restored: {old} {old:runs|run} an earlier version of raftudp. Upgrade all"
            f" replicas first{instead}."
        )
    # The keys of the system may be above the limit of a full store. etcd has none.
    needed_bytes = facts.memory_bytes - (0 if facts.etcd else SYSTEM_RESERVE_BYTES)
    for name, answer in answers.items():
        use = data_use(answer)
        if use is not None and needed_bytes > use.data_bytes_maximum:
            etcd = facts.etcd
            largest = f" The largest keys are {', '.join(etcd.largest_keys)}." if etcd else ""
            raise BackupError(
                f"No key was restored: the keys of {backup} need {size_text(facts.memory_bytes)},"
                f" and the data limit of {name} is {size_text(use.data_bytes_maximum)}.{largest}"
                " Give the replicas more memory: see"
                " raftudp/docs/reference/limits.md#how-much-data-fits."
            )
    return level >= KEPT_LEASES or not outdated(answers, KEPT_LEASES)


def _age_of(facts: BackupFacts) -> str:
    """The age of the backup as text; empty if it is not known."""
    with suppress(TypeError, ValueError):
        age_s = (datetime.now(UTC) - datetime.fromisoformat(facts.made_at)).total_seconds()
        return duration_text(max(0, int(age_s)))
    return ""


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
    """Does the steps of one restore."""

    def __init__(
        self,
        backup: CheckedBackup,
        created: CreatedCluster,
        site: commands.Site,
        client: Client,
        settings: CommandSettings,
        *,
        replacement: Replacement,
        options: RestoreOptions,
        can_keep: bool,
    ) -> None:
        self._backup = backup
        self._created = created
        self._site = site
        self._client = client
        self._settings = settings
        self._replacement = replacement
        self._options = options
        cluster_id = created.cluster.cluster_id
        restore_id = 1 + int.from_bytes(settings.random_bytes(_ID_BYTES))
        self._steps = RestoreSteps(
            backup,
            cluster_id,
            restore_id,
            options=options,
            age=_age_of(backup.facts),
            can_keep=can_keep,
        )
        self._lock = RestoreLock(client, settings)
        watched = settings._replace(show_work=self._show_work)
        self._present = PresentData(
            AdminSteps(client), cluster_id, replacement.save_to, watched, backup.facts.size_bytes
        )
        self._requests = RestoreRequests(client)
        self._is_resumed = False
        if created.is_new:
            self._steps.stage = RestoreStage.CLOSED

    def run(self) -> bool:
        """Do all steps, and return whether they changed the data. Raises BackupError, or the error
        of a refused confirmation.
        """
        try:
            with closing(self._lock):
                self._lock.take()
                if self._created.is_new:  # some servers may have started after the first check
                    _require_able_servers(
                        self._backup,
                        self._options,
                        self._site.servers,
                        self._client,
                        self._settings.progress,
                    )
                else:
                    self._look_for_interrupted()
                if not self._do_steps():
                    self._report_no_change()
                    return False
        except KeyboardInterrupt:
            if self._steps.stage is not RestoreStage.RESTORED:
                raise self._failure("Interrupted.") from None
        except Superseded:
            raise self._failure(str(self._steps.taken_over())) from None
        except BackupError as error:
            raise self._failure(str(error)) from None
        except ClientError as error:
            raise self._failure(f"The restore of {self._backup} failed: {error}") from None
        return True

    def _show_work(self, work: str, share: float | None) -> None:
        self._lock.note_progress()
        self._settings.show_work(work, share)

    def _report_no_change(self) -> None:
        changes, say = self._steps.changes, self._settings.progress
        if changes is None or not changes.keeps_difference:
            say(f"the cluster already has exactly the data of {self._backup}")
            return
        say(f"The cluster already has the data of {self._backup}, because the restore must:")
        for line in changes.lines_on_holders(""):
            say(line)

    def _look_for_interrupted(self) -> None:
        self._is_resumed = _is_pending(self._client, self._settings.timeout_s)
        if self._is_resumed:
            self._settings.progress(
                "An earlier restore was interrupted. The cluster refuses writes until a restore is"
                " finished, or cancelled with --cancel."
            )
            self._warn_of_other_options()
        elif self._options.resumes:
            raise BackupError(_NOT_PENDING)

    def _warn_of_other_options(self) -> None:
        own, earlier = self._options, self._requests.pending(timeout=self._settings.timeout_s)
        if earlier is None:
            return
        left_out = [
            f"--keep {one.decode(errors='replace')!r}"
            for one in earlier.prefixes
            if one not in own.kept_prefixes
        ]
        if earlier.leases == LeaseRule.NONE and own.leases is None:
            left_out.append("--leases none")
        if left_out:
            self._settings.progress(
                f"Warning: unlike this command, it had {' '.join(left_out)}."
                " --resume takes its options."
            )

    def _failure(self, text: str) -> BackupError:
        """The error, with the state of the cluster."""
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

    def _do(self, step: RestoreStep) -> CheckedBackup | Outcome | None:
        save_to = self._replacement.save_to
        match step:
            case FetchPresent():
                present = self._present.fetch()
                self._settings.show_work("comparing", None)
                return present
            case AskToReplace(present, lines):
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
        settings, sent_bytes = self._settings, 0
        all_bytes = max(1, self._backup.facts.memory_bytes)
        settings.show_work("restoring", 0.0)
        for block, result in self._requests.send_blocks(blocks, timeout=settings.timeout_s):
            if result.outcome is not Outcome.DONE:
                return result.outcome
            sent_bytes += memory_of(block)
            self._show_work("restoring", min(1.0, sent_bytes / all_bytes))
        settings.show_work("switching to the restored data", None)
        return Outcome.DONE
