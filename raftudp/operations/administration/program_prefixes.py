"""Finds prefixes that cover only the keys of known programs, such as Patroni. The replicas leave
the keys with these prefixes unchanged during a restore.
"""

import re
from bisect import bisect
from collections.abc import Collection, Iterator, Sequence

from raftudp.core.store.keys.slices import RecordsSlice
from raftudp.operations.administration.backup_file import CheckedBackup
from raftudp.operations.administration.known_programs import Folders, KnownProgram


def prefixes_for(
    folders: Folders, all_data: Sequence[CheckedBackup], kept: tuple[bytes, ...]
) -> tuple[Folders, set[bytes]]:
    """Find the widest prefixes that cover the programs' keys, and no unrelated key except below the
    prefixes in `kept`.

    Each prefix is a namespace, a folder or a single key. Also returns the keys that no prefix can
    separate from unrelated keys, such as `config` beside `config.bak`.
    """
    if not folders:
        return {}, set()

    widest = {folder: widest_prefix(folder, program) for folder, program in folders.items()}
    candidates = {*folders, *widest.values()}

    own: dict[bytes, bytes] = {}
    shared: set[bytes] = set()
    for key in _keys_below(all_data, set(widest.values())):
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

    prefixes = {key: one for key, one in single.items() if key not in inseparable}
    for folder, program in folders.items():
        if folder not in shared:
            prefix = folder if widest[folder] in shared else widest[folder]
            prefixes[prefix] = program
    return prefixes, inseparable


def shortened(
    prefixes: Folders, all_data: Sequence[CheckedBackup], kept: tuple[bytes, ...]
) -> Folders:
    """Shorten each prefix as far as possible without covering unrelated keys, so that several
    prefixes may merge. Keys below the prefixes in `kept` may be covered.
    """
    ordered = sorted(prefixes)
    # Of the other keys between two prefixes, only the first and the last one matter.
    between: dict[int, tuple[bytes, bytes]] = {}
    for key in _keys_below(all_data, [b"/"]):
        at = bisect(ordered, key)
        preceding = ordered[max(0, at - 1) : at]
        if not key.startswith((*preceding, *kept)):
            first, last = between.get(at, (key, key))
            between[at] = min(first, key), max(last, key)
    others = sorted(key for pair in between.values() for key in pair)

    def cut(prefix: bytes) -> bytes:
        at = bisect(others, prefix)
        neighbours = others[max(0, at - 1) : at + 1]
        for length in range(2, len(prefix)):
            shorter = prefix[:length]
            if not any(key.startswith(shorter) for key in neighbours):
                return shorter
        return prefix

    return {cut(prefix): program for prefix, program in prefixes.items()}


def widest_prefix(folder: bytes, program: KnownProgram) -> bytes:
    """Return the widest prefix that may be kept for an installation of a known program.

    This is the folder's parent if the program uses namespaces and the parent is not the root.
    Otherwise it is the folder itself.
    """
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
