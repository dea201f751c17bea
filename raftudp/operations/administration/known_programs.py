"""Recognises the keys in which known programs record their leaders. A restore keeps them."""

from __future__ import annotations

import re
from bisect import bisect
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Final, NamedTuple, TypeAlias

from raftudp.core.store.keys.records import key_value_of
from raftudp.core.store.keys.slices import RecordsSlice
from raftudp.operations.administration.backup_file import CheckedBackup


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
    """`{name}` is the last part of the folder."""
    steps_after_restore: str = ""
    guard: tuple[tuple[bytes, bytes], ...] = ()
    """Names and values that keep it from choosing a leader. A folder that was lost gets them."""
    identity: bytes = b""
    """The name of a key that a lost folder gets back. It is empty if the backup lacks it."""

    @property
    def option(self) -> str:
        """Its name for --include."""
        return self.name.lower()

    def owns(self, name: bytes) -> bool:
        """Whether a key with this name in its folder is one of its own."""
        return re.fullmatch(self.own_names, name) is not None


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
        steps_after_loss="To choose its last primary, run `patronictl failover {name} --candidate"
        " MEMBER`. If you have removed that cluster, run `patronictl remove {name}`. See"
        " raftudp/docs/guides/etcd/patroni.md#restore-after-a-total-loss.",
        # The last leader's WAL position. In every mode, a member that lags behind it is promoted
        # only by a manual failover. The new leader overwrites it. A `sync` that names nobody would
        # only work in synchronous mode, and `pause` would need an old `config`. The lag must
        # also exceed a `maximum_lag_on_failover` of 2**63 - 1, which stands for "no limit".
        guard=((b"status", b'{"optime":%d}' % (2**64 - 1)),),
        identity=b"initialize",  # without it, a member with an empty directory runs initdb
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
) -> tuple[Folders, set[bytes]]:
    """The widest prefixes that cover the programs' keys, and no other key unless it is `kept`.

    These are namespaces, folders or single keys. Also returns the keys that have no such prefix,
    as `config` beside `config.bak`.
    """
    if not folders:
        return {}, set()
    widest = {folder: _widest(folder, program) for folder, program in folders.items()}
    candidates = {*folders, *widest.values()}
    own: dict[bytes, bytes] = {}
    shared: set[bytes] = set()
    for key in _keys_below(all_data, {*widest.values()}):
        parents = _parents(key)
        for folder in filter(folders.__contains__, parents):
            if folders[folder].owns(key[len(folder) :]):
                own[key] = folder
        if key not in own and not key.startswith(kept):
            shared.update(candidates.intersection(parents))
    single = {key: folders[folder] for key, folder in own.items() if folder in shared}
    inseparable = {
        prefix
        for key in _keys_below(all_data, single)
        if key not in own and not key.startswith(kept)
        for prefix in single
        if key.startswith(prefix)
    }
    whole = {
        folder if widest[folder] in shared else widest[folder]: program
        for folder, program in folders.items()
        if folder not in shared
    }
    return {key: one for key, one in single.items() if key not in inseparable} | whole, inseparable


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
