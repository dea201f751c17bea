"""Decides what a restore does with the keys of known programs."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from functools import cached_property
from typing import NamedTuple

from raftudp.core.store.restores.commands import Source
from raftudp.errors import BackupError
from raftudp.limits import RESTORE_KEPT_BYTES_MAXIMUM, RESTORE_KEPT_PREFIXES_MAXIMUM
from raftudp.operations.administration.backup_file import CheckedBackup, shown_key
from raftudp.operations.administration.change_counts import EXAMPLES
from raftudp.operations.administration.known_programs import (
    PROGRAMS,
    Folders,
    find_folders,
    prefixes_for,
    shortened,
)


class ProgramPlan(NamedTuple):
    """The part of a restore's plan that concerns known programs."""

    backup: CheckedBackup
    """The data to compare and to send."""
    prefixes: tuple[bytes, ...]
    """All that the replicas keep, with those of --keep."""
    names: Mapping[bytes, str]
    """The program of each prefix that is kept for one."""
    notes: Sequence[str]
    """Lines for the preview."""


class ProgramKeys:
    """Makes the plans for one backup. The methods raise BackupError."""

    def __init__(
        self, backup: CheckedBackup, chosen: tuple[bytes, ...], included: tuple[str, ...]
    ) -> None:
        """`chosen` has the values of --keep, and `included` those of --include."""
        self._backup, self._chosen, self._included = backup, chosen, included

    @cached_property
    def _saved_folders(self) -> Folders:
        return find_folders(self._backup)

    def plan(self, source: Source, present: CheckedBackup) -> ProgramPlan:
        """The plan for a cluster with this data."""
        running = find_folders(present)
        # A program that only etcd's snapshot has is moving here, and needs its keys.
        found = running if source is Source.ETCD else {**self._saved_folders, **running}
        kept = {folder: one for folder, one in found.items() if one.option not in self._included}
        chosen, all_data = self._chosen, (self._backup, present)
        of_programs = prefixes_for(kept, all_data, chosen)
        if len(chosen) + len(of_programs) > RESTORE_KEPT_PREFIXES_MAXIMUM:
            of_programs = shortened(of_programs, all_data, chosen)
        prefixes = _joined(chosen, of_programs)
        names = {prefix: one.name for prefix, one in of_programs.items()}
        notes = [*self._lines_on_programs(found, running), *self._lines_on_moves(found, prefixes)]
        return ProgramPlan(self._backup, prefixes, names, notes)

    def _lines_on_programs(self, found: Folders, running: Folders) -> Iterator[str]:
        for program in PROGRAMS:
            folders = sorted(folder for folder, one in found.items() if one is program)
            if not folders:
                continue
            undecided = [one for one in folders if not one.startswith(self._chosen)]
            shown = ", ".join(map(shown_key, undecided[:EXAMPLES]))
            shown += " and others" * (len(undecided) > EXAMPLES)
            what = f"keys of {program.name} below {shown}"
            if not undecided:
                yield f"Found keys of {program.name}. --keep leaves them as they are."
            elif program.option in self._included:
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

    def _lines_on_moves(self, found: Folders, prefixes: tuple[bytes, ...]) -> list[str]:
        moving = {
            program: shown_key(folder)
            for folder, program in self._saved_folders.items()
            if folder not in found and not folder.startswith(prefixes)
        }
        return [
            f"Found keys of {program.name}, such as those below {folder}. They move here too. If"
            f" the snapshot is outdated, they can {program.harm}: --keep leaves them out."
            for program, folder in moving.items()
        ]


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
