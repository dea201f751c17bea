"""Decides what a restore keeps and what it leaves out, and writes its preview.

All defaults are chosen here. Replicas get only a rule for leases, prefixes and blocks.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from functools import cached_property
from typing import Final, NamedTuple

from raftudp.common.durations import duration_text
from raftudp.core.store.restores.commands import Keeping, LeaseRule, Source
from raftudp.core.store.slices import Slice
from raftudp.errors import BackupError
from raftudp.limits import RESTORE_KEPT_BYTES_MAXIMUM, RESTORE_KEPT_PREFIXES_MAXIMUM
from raftudp.operations.administration.backup_file import BackupFacts, CheckedBackup, shown_key
from raftudp.operations.administration.change_counts import EXAMPLES
from raftudp.operations.administration.comparison import BackupComparison, source_of
from raftudp.operations.administration.known_programs import (
    PROGRAMS,
    Folders,
    find_folders,
    prefixes_for,
    shortened,
)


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

    @cached_property
    def _saved_folders(self) -> Folders:
        return find_folders(self.backup)

    def plan(self, cluster_id: bytes, present: CheckedBackup | None) -> RestorePlan:
        """The plan for a cluster with this data; None stands for an empty one."""
        options, source = self.options, source_of(self.backup.facts, cluster_id)
        age_ms = self._age_ms()
        rule, elapsed_ms = self._leases(source, age_ms, is_empty=present is None)
        present = present or _NoData(self.backup.facts, cluster_id)
        running = find_folders(present)
        # A program that only etcd's snapshot has is moving here, and needs its keys.
        found = running if source is Source.ETCD else {**self._saved_folders, **running}
        kept = {folder: one for folder, one in found.items() if one.option not in options.included}
        chosen, all_data = options.kept_prefixes, (self.backup, present)
        of_programs = prefixes_for(kept, all_data, chosen)
        if len(chosen) + len(of_programs) > RESTORE_KEPT_PREFIXES_MAXIMUM:
            of_programs = shortened(of_programs, all_data, chosen)
        keeping = Keeping(rule, _joined(chosen, of_programs))
        changes = BackupComparison(
            present,
            self.backup,
            keys_only=options.keys_only,
            keeping=keeping,
            elapsed_ms=elapsed_ms,
            programs={prefix: one.name for prefix, one in of_programs.items()},
        )
        age = "" if age_ms is None else duration_text(age_ms // 1_000)
        if age and self.backup.facts.from_member:
            age = f"at least {age}"
        notes = changes.lines_on_holders(age, self._why_leases_end(source, age))
        notes += self._lines_on_programs(found, running)
        notes += self._lines_on_moves(found, keeping)
        return RestorePlan(keeping, elapsed_ms, changes, self._heading(source), notes)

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

    def _lines_on_programs(self, found: Folders, running: Folders) -> Iterator[str]:
        for program in PROGRAMS:
            folders = sorted(folder for folder, one in found.items() if one is program)
            if not folders:
                continue
            undecided = [one for one in folders if not one.startswith(self.options.kept_prefixes)]
            shown = ", ".join(map(shown_key, undecided[:EXAMPLES]))
            shown += " and others" * (len(undecided) > EXAMPLES)
            what = f"keys of {program.name} below {shown}"
            if not undecided:
                yield f"Found keys of {program.name}. --keep leaves them as they are."
            elif program.option in self.options.included:
                yield f"Warning: --include restores the {what}. Old ones can {program.harm}."
            else:
                yield (
                    f"Found {what}. They are not restored, because old ones can {program.harm}. To"
                    f" restore them anyway, add --include {program.option}."
                )
            if lost := [folder for folder in folders if folder not in running]:
                yield (
                    f"Warning: this cluster has no record of who leads in {shown_key(lost[0])}"
                    f"{' and others' * (len(lost) > 1)}. {program.steps_after_loss}"
                )
            elif program.steps_after_restore:
                yield program.steps_after_restore

    def _lines_on_moves(self, found: Folders, keeping: Keeping) -> list[str]:
        moving = {
            program: shown_key(folder)
            for folder, program in self._saved_folders.items()
            if folder not in found and not folder.startswith(keeping.prefixes)
        }
        return [
            f"Found keys of {program.name}, such as those below {folder}. They move here too. If"
            f" the snapshot is outdated, they can {program.harm}: --keep leaves them out."
            for program, folder in moving.items()
        ]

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


def _joined(chosen: tuple[bytes, ...], of_programs: Folders) -> tuple[bytes, ...]:
    prefixes = (*chosen, *sorted(one for one in of_programs if not one.startswith(chosen)))
    if (
        len(prefixes) > RESTORE_KEPT_PREFIXES_MAXIMUM
        or sum(map(len, prefixes)) > RESTORE_KEPT_BYTES_MAXIMUM
    ):
        names = " and ".join(sorted({one.name for one in of_programs.values()}))
        raise BackupError(
            f"The keys of {names} must stay as they are, but a restore can't keep {len(prefixes)}"
            f" prefixes such as {shown_key(prefixes[-1])}. Give --keep a shorter prefix that covers"
            " them."
        )
    return prefixes


class _NoData:
    """An empty cluster as a `CheckedBackup`."""

    def __init__(self, saved: BackupFacts, cluster_id: bytes) -> None:
        self.facts = BackupFacts("", "", saved.cluster._replace(cluster_id=cluster_id), 0, 0, 0, 0)

    def slices(self) -> Iterator[Slice]:
        return iter(())

    def leased_keys(self) -> Iterator[bytes]:
        return iter(())
