"""Decides what a restore keeps and what it leaves out, and writes its preview.

The replicas never see this plan. They receive only a rule for leases, the key prefixes to keep, and
the blocks of data.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import Final, NamedTuple

from raftudp.common.durations import duration_text
from raftudp.core.store.restores.commands import Keeping, Source
from raftudp.core.store.slices import Slice
from raftudp.limits import TOKEN_RECORD_PREFIX
from raftudp.operations.administration.backup_file import BackupFacts, CheckedBackup
from raftudp.operations.administration.comparison import BackupComparison, source_of
from raftudp.operations.administration.lease_modes import LeaseDecision, LeaseMode, decide_leases
from raftudp.operations.administration.preview import lines_on_changes, lines_on_holders
from raftudp.operations.administration.program_keys import ProgramKeys, ProgramPlan
from raftudp.operations.administration.restored_tokens import (
    TOKENS,
    token_prefixes,
    with_kept_tokens,
)


class RestoreOptions(NamedTuple):
    """The command-line options of a restore that decide which data is restored."""

    keys_only: bool = False
    """Whether the restore leaves the user's own state machine as it is (--keys-only)."""
    leases: LeaseMode | None = None
    """The value of --leases; None if the option was not given."""
    kept_prefixes: tuple[bytes, ...] = ()
    resumes: bool = False
    """Whether the command may only finish an interrupted restore (--resume). Options that are not
    given are then taken from that restore.
    """
    included: tuple[str, ...] = ()
    """The values of --include: "tokens", and the lower-case names of known programs, such as
    "patroni", whose keys are restored although they are left out by default.
    """

    def completed_by(self, earlier: RestoreOptions) -> RestoreOptions:
        """Fill in the options that are not given from those of an interrupted restore.

        The choice of tokens counts as an option of its own, so that adding it drops no other value
        of --keep or --include.
        """
        chooses_tokens = token_prefixes(self.kept_prefixes) or TOKENS in self.included
        chooser = self if chooses_tokens else earlier
        prefixes = self._data_prefixes() or earlier._data_prefixes()
        prefixes += token_prefixes(chooser.kept_prefixes)
        included = self._programs() or earlier._programs()
        if TOKENS in chooser.included:
            included += (TOKENS,)

        return self._replace(
            keys_only=self.keys_only or earlier.keys_only,
            leases=earlier.leases if self.leases is None else self.leases,
            kept_prefixes=tuple(sorted(prefixes)),
            included=included,
        )

    def _data_prefixes(self) -> tuple[bytes, ...]:
        return tuple(one for one in self.kept_prefixes if not one.startswith(TOKEN_RECORD_PREFIX))

    def _programs(self) -> tuple[str, ...]:
        return tuple(one for one in self.included if one != TOKENS)

    @property
    def lease_mode(self) -> LeaseMode:
        """The chosen mode for leases, or the default."""
        return self.leases or LeaseMode.UNEXPIRED


class RestorePlan(NamedTuple):
    """The plan of a restore: which data it changes, keeps and leaves out."""

    keeping: Keeping
    elapsed_ms: int
    """The time that counts as elapsed since the backup was made. Only leases with a longer time to
    live are sent to the cluster; 0 sends all.
    """
    changes: BackupComparison
    heading: str
    notes: Sequence[str]
    """The lines of the preview that follow the list of changes: which keys are kept or left out,
    and warnings.
    """
    programs: ProgramPlan

    @property
    def backup(self) -> CheckedBackup:
        """The backup as it is restored: with the plan's edits to the keys of known programs."""
        return self.programs.backup

    @property
    def preview(self) -> list[str]:
        """The lines of the preview: the heading, the changes and the notes."""
        return [self.heading, *lines_on_changes(self.changes), *self.notes]

    @property
    def without_change(self) -> list[str]:
        """The lines that are shown in place of the preview, if the restore has nothing to
        change.
        """
        name = self.backup
        if self.changes.keeps_difference:
            heading = f"The cluster differs from {name}, but this restore changes nothing. It must:"
            return [heading, *self.notes]
        return [f"the cluster already has exactly the data of {name}", *self.notes]

    @property
    def keeps_tokens(self) -> bool:
        """Whether --keep selects access tokens, so that `slices` includes their current records.

        If so, the plan must be made again after `BeginRestore`, because the tokens may have changed
        before the restore began.
        """
        return bool(token_prefixes(self.keeping.prefixes))

    def slices(self) -> Iterator[Slice]:
        """The slices to send to the replicas: the edited backup, with the kept access tokens."""
        prefixes = token_prefixes(self.keeping.prefixes)
        kept_tokens = self.changes.skipped.kept_tokens
        return with_kept_tokens(self.backup.slices(), prefixes, kept_tokens)


class RestorePlanner:
    """Makes a `RestorePlan` from a backup and a cluster's data. The methods raise BackupError."""

    def __init__(
        self,
        backup: CheckedBackup,
        options: RestoreOptions,
        age_ms: Callable[[], int | None] = lambda: None,
    ) -> None:
        """Prepare the planning. `age_ms` returns the time since the backup was made, or None if
        that is not known.
        """
        self.backup: Final = backup
        self.options: Final = options
        self._age_ms = age_ms
        self._programs = ProgramKeys(backup, options.kept_prefixes, options.included)

    def plan(self, cluster_id: bytes, present: CheckedBackup | None) -> RestorePlan:
        """Plan the restore into a cluster whose current data is `present` (None if it is empty)."""
        options = self.options
        source = source_of(self.backup.facts, cluster_id)
        age_ms = self._age_ms()
        rule, elapsed_ms, why_ended = self._leases(source, age_ms, present)
        present = present or _NoData(self.backup.facts, cluster_id)
        programs = self._programs.plan(source, present)
        keeping = Keeping(rule, programs.prefixes)

        changes = BackupComparison(
            present,
            programs.backup,
            keys_only=options.keys_only,
            keeping=keeping,
            elapsed_ms=elapsed_ms,
            why_ended=why_ended,
            programs=programs.names,
            edited_out=programs.left_out,
        )

        age = None if age_ms is None else duration_text(age_ms // 1_000)
        if age is not None and self.backup.facts.from_member is not None:
            age = f"at least {age}"
        notes = lines_on_holders(changes, age)
        notes += programs.notes
        return RestorePlan(
            keeping=keeping,
            elapsed_ms=elapsed_ms,
            changes=changes,
            heading=self._heading(source),
            notes=notes,
            programs=programs,
        )

    def check_for_empty_cluster(self) -> None:
        """Raise BackupError if no restore into an empty cluster can be planned. This is cheaper
        than `plan`, because it compares no data.
        """
        facts = self.backup.facts
        self._programs.plan(source_of(facts, b""), _NoData(facts, b""))

    def _leases(
        self, source: Source, age_ms: int | None, present: CheckedBackup | None
    ) -> LeaseDecision:
        mode = self.options.lease_mode
        return decide_leases(mode, self.backup, source, age_ms, present)

    def _heading(self, source: Source) -> str:
        facts = self.backup.facts
        origin = {
            Source.ETCD: f"etcd's revision {facts.revision}",
            Source.SAME_CLUSTER: f"made {facts.made_at}",
            Source.OTHER_CLUSTER: (
                f"made {facts.made_at} from the cluster {facts.cluster.cluster_id.hex()}"
            ),
        }[source]
        return f"Restoring {self.backup} ({origin}) will change this cluster:"


class _NoData:
    """An empty cluster as a `CheckedBackup`."""

    def __init__(self, saved: BackupFacts, cluster_id: bytes) -> None:
        self.facts = BackupFacts(
            made_at=None,
            made_by=None,
            cluster=saved.cluster._replace(cluster_id=cluster_id),
            index=0,
            term=0,
            keys=0,
            size_bytes=0,
        )

    def slices(self) -> Iterator[Slice]:
        return iter(())

    outline = slices

    def keys_with_ttl(self) -> Iterator[bytes]:
        return iter(())
