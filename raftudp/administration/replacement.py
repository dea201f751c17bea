"""Replaces the data of a cluster that is in use by a backup, to bring an older state back.

1. The present state is saved as a backup.
2. The saved state and the backup are compared. Both are sorted by key, so this needs little memory.
3. The administrator sees what would change, and confirms it.
4. Only these keys are changed, and each only if it still has its saved value. So what is
   overwritten is in the saved state, whatever other clients write meanwhile. Only if a member is
   too old for transactions, a key is read before it is deleted, and a write in between is lost.

An interrupted replacement is continued by running it again. That saves and compares again, under
another name: the first saved state stays.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from datetime import UTC, datetime
from hashlib import sha256
from pathlib import Path
from typing import Final, NamedTuple, Protocol

from raftudp.administration import backup_file
from raftudp.administration.administrative_command import CommandSettings, Confirm
from raftudp.administration.backup import BlockSource, back_up
from raftudp.administration.backup_file import Backup, BackupFacts, SavedKey, shown_key
from raftudp.administration.backup_places import BackupSource, InMemory, StandardOutput
from raftudp.administration.loading import Loader, Pair, change_of, differs, merged_access
from raftudp.client.requests import ConditionalChange
from raftudp.diagnosis.advice import SAVED_OTHER_CLUSTER
from raftudp.errors import BackupError, ClientError, NotDone
from raftudp.limits import ACCESS_PREFIX
from raftudp.store.slices import MachineSlice

EXAMPLES: Final = 5
"""Keys that are shown for each kind of change."""


class ReplacementTarget(BlockSource, Protocol):
    """The requests of a replacement, besides those of its `Loader`; `Client` implements them."""

    def restore_machine(self, saved: MachineSlice, expected: bytes, *, timeout: float) -> bool:
        """Replace the state of the user's own state machine if the present one has this SHA-256 (or
        is new, if that is empty). Returns False if it has not.
        """


_REPLACES_MACHINE: Final = "- replace the state of the state machine {}"


class Replacement(NamedTuple):
    """How a restore replaces the data of a cluster."""

    confirm: Confirm
    save_to: Path | StandardOutput
    """Where the present state is saved."""


class _Changes:
    """Counts the changes of one kind."""

    def __init__(self, verb: str) -> None:
        self._verb = verb
        self.keys = 0
        self._first: list[bytes] = []

    def add(self, key: bytes) -> None:
        self.keys += 1
        if self.keys <= EXAMPLES:
            self._first.append(key)

    @property
    def examples(self) -> str:
        return ", ".join(map(shown_key, self._first)) + (", ..." if self.keys > EXAMPLES else "")

    def __str__(self) -> str:
        return f"{self._verb} {self.keys} key{'' if self.keys == 1 else 's'}: {self.examples}"


def new_name(file: Path, now: datetime | None = None) -> Path:
    """An unused name in the directory of `file`."""
    time = (now or datetime.now(UTC)).strftime("%Y%m%dT%H%M%SZ")
    path, number = file.with_name(f"before-restore-{time}"), 1
    while path.exists():
        number += 1
        path = file.with_name(f"before-restore-{time}-{number}")
    return path


def replace(
    backup: Backup,
    loader: Loader,
    target: ReplacementTarget,
    settings: CommandSettings,
    *,
    replacement: Replacement,
    machine: MachineSlice | None,
) -> None:
    """Give the cluster exactly the keys and values of a verified backup, and the user's own state
    machine the state `machine`. Raises BackupError. If `confirm` raises, nothing was changed.
    """
    facts, cluster_id = loader.facts, loader.cluster_id
    settings.progress("saving the present data first; nothing is changed before that")
    saved, saved_facts = _save(target, replacement.save_to, settings)

    def all_pairs() -> Iterator[Pair]:
        present = backup_file.restored_keys(saved, saved_facts)
        replaced = (one for one in present if facts.is_replaced(one.item.key))
        return _keeping_endings(pairs(replaced, backup.restored_keys()))

    is_wanted = False
    try:
        if (theirs := saved_facts.cluster.cluster_id) != cluster_id:
            found = SAVED_OTHER_CLUSTER.found(cluster_id=theirs, ours=cluster_id.hex())
            raise BackupError(str(found))
        kinds = count_changes(change_of(*pair) for pair in all_pairs() if differs(*pair))
        count = sum(kind.keys for kind in kinds)
        machine_now = None if machine is None else backup_file.machine(saved)
        replaces_machine = machine is not None and machine_now != machine
        if not count and not replaces_machine:
            settings.progress(f"the cluster already has exactly the data of {backup}")
            list(loader.write(all_pairs))  # what others have written since then may stay
            return
        replacement.confirm(
            cluster_id,
            [
                f"Restoring {backup} ({_origin(facts, cluster_id)}) will change this cluster:",
                *(f"- {kind}" for kind in kinds if kind.keys),
                *([_REPLACES_MACHINE.format(machine.name)] if machine and replaces_machine else []),
                f"The present data is saved first: {replacement.save_to}",
            ],
        )
        loader.raise_revisions()
        is_wanted = True
    finally:
        if not is_wanted and isinstance(saved, Path):
            saved.unlink(missing_ok=True)
    if isinstance(replacement.save_to, StandardOutput):
        _copy(saved, replacement.save_to)
    if machine is not None and replaces_machine:
        _replace_machine(machine, machine_now, target, settings.timeout_s)
    saved_text = f"The earlier data is saved in {replacement.save_to}."
    others = _Changes("leave")
    try:
        for key in loader.write(all_pairs):
            others.add(key)
    except BackupError:
        raise
    except ClientError as error:
        raise BackupError(
            f"Only a part of {backup} is restored ({error.without_advice}). {saved_text} To"
            " continue, run the same command again."
        ) from None
    if others.keys:
        raise BackupError(
            f"{others.keys} of {max(count, others.keys)} keys were not restored, because other"
            f" clients changed them at the same time: {others.examples}. {saved_text} Stop these"
            " clients, and run the same command again. It shows what still differs."
        )


def _keeping_endings(all_pairs: Iterator[Pair]) -> Iterator[Pair]:
    """The records of ended access only grow: an older state of them would give rights back."""
    for present, wanted in all_pairs:
        if present is None or not present.item.key.startswith(ACCESS_PREFIX):
            yield present, wanted
        elif wanted is not None:
            value = merged_access(present.item.key, present.item.value, wanted.item.value)
            if value != present.item.value:
                yield present, wanted._replace(item=wanted.item._replace(value=value))


def _replace_machine(
    machine: MachineSlice, present: MachineSlice | None, target: ReplacementTarget, timeout_s: float
) -> None:
    """Replace the state of the user's own state machine, if it is still the one that was saved."""
    expected = b"" if present is None else sha256(present.data).digest()
    problem = "commands of other clients changed it at the same time. Stop these clients"
    try:
        if target.restore_machine(machine, expected, timeout=timeout_s):
            return
    except NotDone as error:
        problem = str(error)
    raise BackupError(
        f"Nothing was changed: the state machine {machine.name} was not restored, because"
        f" {problem}."
    )


def pairs(present: Iterator[SavedKey], wanted: Iterator[SavedKey]) -> Iterator[Pair]:
    """Each key of the two, which are sorted by key."""
    old, new = next(present, None), next(wanted, None)
    while old is not None or new is not None:
        if new is None or (old is not None and old.item.key < new.item.key):
            yield old, None
            old = next(present, None)
        elif old is None or new.item.key < old.item.key:
            yield None, new
            new = next(wanted, None)
        else:
            yield old, new
            old, new = next(present, None), next(wanted, None)


def _save(
    target: ReplacementTarget, place: Path | StandardOutput, settings: CommandSettings
) -> tuple[BackupSource, BackupFacts]:
    """Save the present state. Data for standard output stays in memory until it is confirmed."""
    if isinstance(place, Path) and place.exists():
        raise BackupError(
            f"Nothing was changed: {place} exists, and may have the data from before an earlier"
            " restore. Give another name with --save-current FILE."
        )
    destination = place if isinstance(place, Path) else InMemory("the present data")
    try:
        facts = back_up(
            target, destination, settings, advice="Name another file with --save-current FILE."
        )
    except BackupError as error:
        raise BackupError(
            f"Nothing was changed, because the present data can't be saved. {error}"
        ) from None
    return destination, facts


def _copy(source: BackupSource, output: StandardOutput) -> None:
    with source.open("rb") as file:
        output.write(file.read())
    output.finish()


def count_changes(all_changes: Iterable[ConditionalChange]) -> list[_Changes]:
    """How many keys are added, changed and deleted, with some examples."""
    added, changed, deleted = _Changes("add"), _Changes("change"), _Changes("delete")
    for change in all_changes:
        kind = added if change.before is None else deleted if change.after is None else changed
        kind.add(change.key)
    return [added, changed, deleted]


def _origin(facts: BackupFacts, cluster_id: bytes) -> str:
    """When a backup was made, and from which cluster if it is another one."""
    if facts.etcd is not None:
        return f"etcd's revision {facts.revision}"
    other = facts.cluster.cluster_id
    return (
        f"made {facts.made_at}{'' if other == cluster_id else f' from the cluster {other.hex()}'}"
    )
