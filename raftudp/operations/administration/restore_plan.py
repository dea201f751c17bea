"""Decides what a restore keeps and what it leaves out, and writes its preview.

All defaults are chosen here. Replicas get only a rule for leases, prefixes and blocks.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Final, NamedTuple

from raftudp.common.durations import duration_text
from raftudp.core.store.restores.commands import Keeping, LeaseRule, Source
from raftudp.core.store.slices import Slice
from raftudp.operations.administration.backup_file import BackupFacts, CheckedBackup
from raftudp.operations.administration.comparison import BackupComparison, source_of
from raftudp.operations.administration.program_keys import ProgramKeys, ProgramPlan


class RestoreOptions(NamedTuple):
    """What the administrator has chosen."""

    keys_only: bool = False
    """Leave the user's own state machine as it is."""
    leases: LeaseRule | None = None
    """None: living leases stay, and only those come back that can't have ended."""
    kept_prefixes: tuple[bytes, ...] = ()
    resumes: bool = False
    """Only finish an interrupted restore, with its options unless others were chosen."""
    included: tuple[str, ...] = ()
    """The known programs whose keys are restored like all others."""


class RestorePlan(NamedTuple):
    """What one restore does."""

    keeping: Keeping
    elapsed_ms: int
    """Only leases with a longer time to live are sent."""
    changes: BackupComparison
    heading: str
    notes: Sequence[str]
    """What stays, what is left out, and warnings."""
    programs: ProgramPlan

    @property
    def preview(self) -> list[str]:
        """All that the administrator should know."""
        return [self.heading, *self.changes.lines, *self.notes]


class RestorePlanner:
    """Makes the plans for one backup. The methods raise BackupError."""

    def __init__(
        self,
        backup: CheckedBackup,
        options: RestoreOptions,
        age_ms: Callable[[], int | None] = lambda: None,
    ) -> None:
        """`age_ms` returns the time since the backup was made; None if that is not known."""
        self.backup: Final = backup
        self.options: Final = options
        self._age_ms = age_ms
        self._programs = ProgramKeys(backup, options.kept_prefixes, options.included)

    def plan(self, cluster_id: bytes, present: CheckedBackup | None) -> RestorePlan:
        """The plan for a cluster with this data; None stands for an empty one."""
        options, source = self.options, source_of(self.backup.facts, cluster_id)
        age_ms = self._age_ms()
        rule, elapsed_ms = self._leases(source, age_ms, is_empty=present is None)
        present = present or _NoData(self.backup.facts, cluster_id)
        programs = self._programs.plan(source, present)
        keeping = Keeping(rule, programs.prefixes)
        changes = BackupComparison(
            present,
            programs.backup,
            keys_only=options.keys_only,
            keeping=keeping,
            elapsed_ms=elapsed_ms,
            programs=programs.names,
        )
        age = "" if age_ms is None else duration_text(age_ms // 1_000)
        if age and self.backup.facts.from_member:
            age = f"at least {age}"
        notes = changes.lines_on_holders(age, self._why_leases_end(source, age))
        notes += programs.notes
        return RestorePlan(keeping, elapsed_ms, changes, self._heading(source), notes, programs)

    def _leases(
        self, source: Source, age_ms: int | None, *, is_empty: bool
    ) -> tuple[LeaseRule, int]:
        """The rule for the replicas, and the time that has passed for the backup's leases."""
        if self.options.leases is not None:
            return self.options.leases, 0
        if source is Source.ETCD and is_empty:
            return LeaseRule.BACKUP, 0
        # A member may have been cut off for long, and a restart or a copy renews its files.
        if source is not Source.OTHER_CLUSTER or age_ms is None or self.backup.facts.from_member:
            return LeaseRule.NONE, 0
        return LeaseRule.BACKUP if is_empty else LeaseRule.LIVE, max(1, age_ms)

    def _why_leases_end(self, source: Source, age: str) -> str:
        if self.options.leases is not None:
            return "--leases none restores no lease."
        if source is Source.SAME_CLUSTER:
            return "These leases have ended in this cluster."
        if age and not self.backup.facts.from_member:
            return f"The backup is {age} old, so the time to live of these leases is over."
        return "The file does not tell how old its data is, so its leases count as ended."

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
        self.facts = BackupFacts("", "", saved.cluster._replace(cluster_id=cluster_id), 0, 0, 0, 0)

    def slices(self) -> Iterator[Slice]:
        return iter(())

    def leased_keys(self) -> Iterator[bytes]:
        return iter(())
