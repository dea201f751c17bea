"""Recognises the keys in which known programs record their leaders. A restore keeps them."""

from __future__ import annotations

import re
import shlex
from bisect import bisect
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Final, NamedTuple, TypeAlias

from raftudp.core.store.keys.records import key_value_of
from raftudp.core.store.keys.slices import RecordsSlice
from raftudp.errors import BackupError
from raftudp.operations.administration.backup_file import CheckedBackup, shown_key


class KnownProgram(NamedTuple):
    """A program with a guide. Each installation has a *folder*: a prefix that ends with `/`."""

    name: str
    signs: tuple[tuple[bytes, bytes], ...]
    """Patterns for the end of a key, whose group follows the folder, and for its value."""
    signs_needed: int
    """So many different ones prove that a folder is of this program."""
    own_names: bytes
    """A pattern for all its keys in a folder."""
    has_namespace: bool
    """Whether its guide keeps the parent of the folders."""
    harm: str
    """What its old keys can do."""
    steps_after_loss: str
    steps_after_restore: str = ""

    @property
    def option(self) -> str:
        """Its name for --include."""
        return self.name.lower()


PROGRAMS: Final = (
    KnownProgram(
        "Patroni",
        signs=(
            (rb"/(initialize)", rb"\A\d{18,20}\Z"),  # PostgreSQL's system identifier
            (rb"/(config)", rb'"(loop_wait|maximum_lag_on_failover|synchronous_mode)":'),
            (rb"/(status)", rb'"optime":'),
            (rb"/(optime/leader)", rb"\A\d+\Z"),
            (rb"/(sync)", rb'"sync_standby":'),
            (rb"/(members/[^/]+)", rb'"conn_url": ?"postgres'),
        ),
        signs_needed=2,
        own_names=rb"initialize|config|leader|failover|history|status|optime/leader|sync|failsafe"
        rb"|members/[^/]+",
        has_namespace=True,
        harm="promote a standby that lacks rows",
        steps_after_loss="Stop Patroni on all machines. After the restore, start it on the last"
        " primary only. When that one leads, start the others. See"
        " raftudp/docs/guides/etcd/patroni.md#restore-after-a-total-loss.",
    ),
    KnownProgram(
        "Kubernetes",
        signs=(
            (
                rb"/leases/([^/]+/[^/]+)",
                rb'(?s)\A(k8s\0.{4}|\{("kind":"Lease",)?"apiVersion":")coordination\.k8s\.io/',
            ),
            # An encrypted value does not show its kind.
            (
                rb"/leases/((?:kube-node-lease/|kube-system/(?:kube|apiserver)-)[^/]+)",
                rb"\Ak8s:enc:",
            ),
        ),
        signs_needed=1,
        own_names=rb"[^/]+/[^/]+",
        has_namespace=False,
        harm="let two controllers lead at once",
        steps_after_loss="Stop the controller managers and schedulers until the restore has ended."
        " See raftudp/docs/guides/etcd/kubernetes-store.md#restore-an-older-backup.",
        steps_after_restore="Restart the controller managers and schedulers after the restore.",
    ),
)
"""Add a new one at the end: the ID of a restore has a bit for each position."""
_SIGNS: Final = [
    (program, re.compile(key + rb"\Z"), re.compile(value))
    for program in PROGRAMS
    for key, value in program.signs
]
_ANY_SIGN: Final = re.compile(b"|".join(key.pattern for _, key, _ in _SIGNS))

Folders: TypeAlias = Mapping[bytes, KnownProgram]


def find_folders(data: CheckedBackup) -> Folders:
    """The installations of known programs. Raises BackupError if the data can't be read."""
    seen: dict[tuple[bytes, KnownProgram], set[bytes]] = {}
    for keys, records in _records(data):
        for key, record in zip(keys, records, strict=True):
            if key.startswith(b"/") and _ANY_SIGN.search(key):
                value = key_value_of(key, record).value
                for program, of_key, of_value in _SIGNS:
                    if (match := of_key.search(key)) and of_value.search(value):
                        seen.setdefault((key[: match.start(1)], program), set()).add(of_key.pattern)
    return {folder: one for (folder, one), signs in seen.items() if len(signs) >= one.signs_needed}


def prefixes_for(
    folders: Folders, all_data: Sequence[CheckedBackup], kept: tuple[bytes, ...]
) -> Folders:
    """The widest prefixes that cover the programs' keys, and no other key unless it is `kept`.

    These are namespaces, folders or single keys. Raises BackupError if there are none.
    """
    if not folders:
        return {}
    widest = {folder: _widest(folder, program) for folder, program in folders.items()}
    candidates = {*folders, *widest.values()}
    own: dict[bytes, bytes] = {}
    shared: set[bytes] = set()
    for key in _keys_below(all_data, {*widest.values()}):
        parents = _parents(key)
        for folder in filter(folders.__contains__, parents):
            if re.fullmatch(folders[folder].own_names, key[len(folder) :]):
                own[key] = folder
        if key not in own and not key.startswith(kept):
            shared.update(candidates.intersection(parents))
    single = {key: folders[folder] for key, folder in own.items() if folder in shared}
    for key in _keys_below(all_data, single):
        if key not in own and not key.startswith(kept):
            raise _inseparable(key, *next(one for one in single.items() if key.startswith(one[0])))
    return single | {
        folder if widest[folder] in shared else widest[folder]: program
        for folder, program in folders.items()
        if folder not in shared
    }


def shortened(
    prefixes: Folders, all_data: Sequence[CheckedBackup], kept: tuple[bytes, ...]
) -> Folders:
    """Fewer prefixes for the same keys: each is cut where it first differs from all other keys."""
    ordered = sorted(prefixes)
    # Of the other keys between two prefixes, only the first and the last one matter.
    between: dict[int, tuple[bytes, bytes]] = {}
    for key in _keys_below(all_data, [b"/"]):
        at = bisect(ordered, key)
        if not key.startswith((*ordered[max(0, at - 1) : at], *kept)):
            first, last = between.get(at, (key, key))
            between[at] = min(first, key), max(last, key)
    others = sorted(key for pair in between.values() for key in pair)

    def cut(prefix: bytes) -> bytes:
        at = bisect(others, prefix)
        for length in range(2, len(prefix)):
            if not any(key.startswith(prefix[:length]) for key in others[max(0, at - 1) : at + 1]):
                return prefix[:length]
        return prefix

    return {cut(prefix): program for prefix, program in prefixes.items()}


def _widest(folder: bytes, program: KnownProgram) -> bytes:
    above = _parents(folder)[1:-1]  # without the root and the folder itself
    return above[-1] if above and program.has_namespace else folder


def _parents(key: bytes) -> list[bytes]:
    return [key[: slash.end()] for slash in re.finditer(b"/", key)]


def _records(data: CheckedBackup) -> Iterator[RecordsSlice]:
    return (one for one in data.slices() if isinstance(one, RecordsSlice))


def _keys_below(all_data: Sequence[CheckedBackup], prefixes: Collection[bytes]) -> Iterator[bytes]:
    if wanted := tuple(prefixes):
        for data in all_data:
            for keys, _ in _records(data):
                yield from (key for key in keys if key.startswith(wanted))


def _inseparable(other: bytes, own: bytes, program: KnownProgram) -> BackupError:
    return BackupError(
        f"The key {shown_key(own)} of {program.name} must stay as it is. A restore keeps whole"
        f" prefixes, so it can't restore {shown_key(other)}. You can copy that key from the backup"
        " later, with `raftudp export --from`. To leave it as it is too, add this to the same"
        f" command:\n--keep {shlex.quote(other.decode(errors='replace'))}"
    )
