"""Decides what a restore does with the keys of known programs, such as Patroni.

Each installation of a program has a key prefix, called its folder. A folder that exists in the
cluster is left unchanged. A folder that exists only in the backup is called *lost*. Its keys are
not restored; the restore instead writes guard keys, which stop the program from choosing a leader
automatically. They are sent as part of the backup, so they take effect together with the restored
data.
"""

import shlex
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import NamedTuple

from raftudp.core.store.keys.records import KeyValue, key_value_of, record_of
from raftudp.core.store.restores.commands import Source
from raftudp.errors import BackupError
from raftudp.limits import RESTORE_KEPT_BYTES_MAXIMUM, RESTORE_KEPT_PREFIXES_MAXIMUM
from raftudp.operations.administration.backup_file import CheckedBackup, shown_key
from raftudp.operations.administration.change_counts import EXAMPLES
from raftudp.operations.administration.edited_backup import EditedBackup, Edits, records_of
from raftudp.operations.administration.known_programs import PROGRAMS, Folders, KnownProgram
from raftudp.operations.administration.program_prefixes import prefixes_for, shortened


class ProgramPlan(NamedTuple):
    """The part of a restore's plan that concerns known programs."""

    backup: CheckedBackup
    """The backup after the plan's edits to the keys of known programs. This is what the restore
    compares with the cluster's data, and sends.
    """
    prefixes: tuple[bytes, ...]
    """The key prefixes below which the restore leaves the cluster's data unchanged: those of known
    programs, and those that result from --keep.
    """
    names: Mapping[bytes, str]
    """Maps each prefix that is kept for a known program to that program's name."""
    notes: Sequence[str]
    """The explanations and warnings about known programs that the restore's preview shows."""
    left_out: Mapping[str, Sequence[bytes]]
    """Maps a known program's name to its keys in the backup file that the plan has removed from
    `backup`, or given another value.
    """
    next_steps: Sequence[str]
    """The instructions for choosing a leader by hand, for the programs that will wait for that
    after the restore. Empty if none will.
    """

    @property
    def keeps_single_keys(self) -> bool:
        """Whether the restore preserves some keys of a known program individually, rather than by a
        prefix that ends with `/`.

        A key that the program creates later may then match none of the kept prefixes.
        """
        return any(not prefix.endswith(b"/") for prefix in self.names)


class ProgramKeys:
    """Plans how the restore of a backup treats the keys of known programs, such as Patroni. The
    methods raise BackupError.
    """

    def __init__(
        self, backup: CheckedBackup, chosen: tuple[bytes, ...], included: tuple[str, ...]
    ) -> None:
        """Prepare the planning. `chosen` has the values of --keep, and `included` those of
        --include.
        """
        self._backup = backup
        self._chosen = chosen
        self._included = included

    def plan(self, source: Source, present: CheckedBackup) -> ProgramPlan:
        """Make the plan for a cluster whose current data is `present`."""
        running = present.facts.folders
        # A program that only etcd's snapshot has is moving here, and needs its keys.
        found = running if source is Source.ETCD else {**self._backup.facts.folders, **running}
        still_guarded = set(_still_guarded(running, present))
        # --include must not replace the guard of an earlier restore with old keys.
        renewed = {folder for folder in still_guarded if running[folder].option in self._included}
        lost = {
            folder: one
            for folder, one in found.items()
            if one.guard and (folder not in running or folder in renewed)
        }

        unused = _without_keys(present, self._chosen) if lost else ()
        needed = {key for folder, one in lost.items() for key in _written(folder, one)}
        # Where --keep has nothing to keep, it must not open the store without the guard.
        yielding = tuple(one for one in unused if _covers_any(one, needed))
        chosen = tuple(one for one in self._chosen if one not in yielding)
        guarded = {
            folder: one
            for folder, one in lost.items()
            if not _covers_any(chosen, _written(folder, one))
        }

        edits = self._guards(guarded)
        if yielding:
            narrower, left_out = _around(needed, yielding, self._backup)
            chosen = (*chosen, *narrower)
            edits = edits | dict.fromkeys(left_out)

        kept = {
            folder: one
            for folder, one in found.items()
            if one.option not in self._included and folder not in guarded
        }
        all_data = self._edited(edits), present
        of_programs, inseparable = prefixes_for(kept, all_data, chosen)
        if len(chosen) + len(of_programs) > RESTORE_KEPT_PREFIXES_MAXIMUM:
            of_programs = shortened(of_programs, all_data, chosen)
        if inseparable:  # the replicas can't keep these, so they get the present records again
            edits |= dict.fromkeys(inseparable)
            edits |= {key: record for key, record in records_of(present) if key in inseparable}

        prefixes = _joined(chosen, of_programs)
        names = {prefix: one.name for prefix, one in of_programs.items()}
        waiting = {*guarded, *still_guarded}
        notes = [
            *self._lines_on_programs(found, running, waiting),
            *self._lines_on_moves(found, prefixes),
        ]
        return ProgramPlan(
            backup=self._edited(edits),
            prefixes=prefixes,
            names=names,
            notes=notes,
            left_out=self._left_out(edits, found),
            next_steps=list(_next_steps(found, waiting)),
        )

    def _left_out(self, edits: Edits, found: Folders) -> dict[str, list[bytes]]:
        if not edits:
            return {}

        left_out: dict[str, list[bytes]] = {}
        for key, record in records_of(self._backup):
            if key not in edits:
                continue
            new = edits[key]
            if new is None or key_value_of(key, new).value != key_value_of(key, record).value:
                one = next((one for folder, one in found.items() if key.startswith(folder)), None)
                if one is not None and one.option not in self._included:
                    left_out.setdefault(one.name, []).append(key)
        return left_out

    def _edited(self, edits: Edits) -> CheckedBackup:
        return EditedBackup(self._backup, {**edits}) if edits else self._backup

    def _guards(self, folders: Folders) -> dict[bytes, bytes | None]:
        """Return the backup edits that write each installation's `identity` and `guard` keys. The
        edits also remove the program's other keys, unless --include names the program.
        """
        if not folders:
            return {}

        revision = max(1, self._backup.facts.revision)
        all_folders = tuple(folders)

        def new(key: bytes, value: bytes) -> bytes:
            item = KeyValue(
                key, value, create_revision=revision, mod_revision=revision, version=1, lease=0
            )
            return record_of(revision, item)

        edits: dict[bytes, bytes | None] = {}
        for folder, one in folders.items():
            for name, value in ((one.identity, b""), *one.guard):
                edits[folder + name] = new(folder + name, value)

        for key, record in records_of(self._backup):
            if not key.startswith(all_folders):
                continue
            for folder in filter(key.startswith, folders):
                one = folders[folder]
                if key == folder + one.identity:
                    edits[key] = new(key, key_value_of(key, record).value)
                elif one.option not in self._included and one.owns(key[len(folder) :]):
                    edits.setdefault(key, None)
        return edits

    def _lines_on_programs(
        self, found: Folders, running: Folders, waiting: Collection[bytes]
    ) -> Iterator[str]:
        for program in PROGRAMS:
            folders = sorted(folder for folder, one in found.items() if one is program)
            if not folders:
                continue

            undecided = [one for one in folders if not one.startswith(self._chosen)]
            shown = ", ".join(map(shown_key, undecided[:EXAMPLES]))
            if len(undecided) > EXAMPLES:
                shown += " and others"
            what = f"keys of {program.name} below {shown}"
            if not undecided:
                yield f"Found keys of {program.name}. Because of --keep, they are not restored."
            elif program.option in self._included:
                yield f"Warning: --include restores the {what}. Old ones can {program.harm}."
            else:
                yield (
                    f"Found {what}. They are not restored, because old ones can {program.harm}. To"
                    f" restore them anyway, add --include {program.option}."
                )

            lost = [folder for folder in folders if folder not in running or folder in waiting]
            for folder in lost[:EXAMPLES]:
                yield _line_on_loss(folder, program, is_guarded=folder in waiting)
            if len(lost) > EXAMPLES:
                yield f"The same applies to {', '.join(map(shown_key, lost[EXAMPLES:]))}."
            if not lost and program.steps_after_restore is not None:
                yield program.steps_after_restore

    def _lines_on_moves(self, found: Folders, prefixes: tuple[bytes, ...]) -> list[str]:
        moving = {
            program: shown_key(folder)
            for folder, program in self._backup.facts.folders.items()
            if folder not in found and not folder.startswith(prefixes)
        }
        return [
            f"Found keys of {program.name}, such as those below {folder}. They move here too. If"
            f" the snapshot is outdated, they can {program.harm}: --keep leaves them out."
            for program, folder in moving.items()
        ]


def _next_steps(found: Folders, waiting: Collection[bytes]) -> Iterator[str]:
    for program in PROGRAMS:
        names = [_cluster_name(folder) for folder in sorted(waiting) if found[folder] is program]
        if names:
            assert program.choice_of_leader is not None, "only a program with a guard waits"
            yield program.choice_of_leader.format(name=names[0])
        if names[1:]:
            yield f"Do the same for {', '.join(names[1:])}."


def _cluster_name(folder: bytes) -> str:
    """The command-line arguments that select this folder's cluster in the known program's own
    tools.
    """
    # Citus adds the number of a group to the name of the cluster.
    *_, above, last = ["", *folder.decode(errors="replace").split("/")[:-1]]
    if last.isdigit() and folder.count(b"/") > 3:
        return f"{shlex.quote(above)} --group {last}"
    return shlex.quote(last)


def _line_on_loss(folder: bytes, program: KnownProgram, *, is_guarded: bool) -> str:
    warning = f"Warning: this cluster has no record of who leads in {shown_key(folder)}."
    steps = program.steps_after_loss.format(name=_cluster_name(folder))
    if is_guarded:
        waits = f"That cluster of {program.name} will wait until you choose its leader."
        return f"{warning} {waits} {steps}"
    if program.guard:
        return (
            f"{warning} Because of --keep, that cluster of {program.name} can {program.harm}. Leave"
            " out --keep, unless you have removed that cluster."
        )
    return f"{warning} {steps}"


def _written(folder: bytes, program: KnownProgram) -> list[bytes]:
    """The keys that a restore writes below `folder` if only the backup has that installation: the
    program's `identity` and `guard` keys.
    """
    return [folder + program.identity, *(folder + name for name, _ in program.guard)]


def _covers_any(prefixes: bytes | tuple[bytes, ...], keys: Collection[bytes]) -> bool:
    return any(key.startswith(prefixes) for key in keys)


def _still_guarded(running: Folders, present: CheckedBackup) -> Iterator[bytes]:
    """Yield the key prefixes of the installations that still have a `KnownProgram.guard` value from
    an earlier restore.
    """
    guards = {
        folder + name: (folder, value)
        for folder, one in running.items()
        for name, value in one.guard
    }
    if not guards:
        return

    for key, record in records_of(present):
        if key in guards:
            folder, guard_value = guards[key]
            if key_value_of(key, record).value == guard_value:
                yield folder


def _without_keys(data: CheckedBackup, prefixes: tuple[bytes, ...]) -> tuple[bytes, ...]:
    if not prefixes:
        return ()
    for key, _ in records_of(data):
        if key.startswith(prefixes):
            prefixes = tuple(one for one in prefixes if not key.startswith(one))
    return prefixes


def _around(
    needed: Collection[bytes], prefixes: tuple[bytes, ...], backup: CheckedBackup
) -> tuple[list[bytes], list[bytes]]:
    """Narrow `prefixes`, so that they cover the same keys of the backup except those in `needed`.

    Returns the new prefixes, and the keys that can't be covered because each is itself a prefix of
    a needed key. Keys are excluded by prefix where possible, rather than by editing the backup,
    because --resume can recover only the prefixes of an interrupted restore.
    """
    taken = {key[:end] for key in needed for end in range(len(key) + 1)}

    narrower = set()
    without = []
    for key, _ in records_of(backup):
        if key.startswith(prefixes) and key not in needed:
            starts = (key[:end] for end in range(len(key) + 1))
            if free := next((one for one in starts if one not in taken), None):
                narrower.add(free)
            else:
                without.append(key)
    return sorted(narrower), without


def _joined(chosen: tuple[bytes, ...], of_programs: Folders) -> tuple[bytes, ...]:
    uncovered = sorted(one for one in of_programs if not one.startswith(chosen))
    prefixes = (*chosen, *uncovered)

    if (
        len(prefixes) > RESTORE_KEPT_PREFIXES_MAXIMUM
        or sum(map(len, prefixes)) > RESTORE_KEPT_BYTES_MAXIMUM
    ):
        programs = {one.name for one in of_programs.values()}
        names = " and ".join(sorted(programs)) or "--keep"
        raise BackupError(
            f"The keys of {names} must stay as they are, but a restore can't keep {len(prefixes)}"
            f" prefixes such as {shown_key(prefixes[-1])}. Give --keep a shorter prefix that covers"
            " them."
        )
    return prefixes
