"""What both the released version and this one know by the same names: run with either."""

from collections.abc import Sequence
from pathlib import Path

from raftudp.core.consensus.vocabulary import Cluster, Entry, EntryKind, Membership
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.formats.encoding.records import decode_command
from raftudp.system.disk.data_directory import DataDirectory
from raftudp.system.disk.recovery import recover

CLUSTER = Cluster(b"c" * 16, 2, b"e" * 16)
"""The one that the datagrams are of."""
LONG_KEY = b"long" * 1_024


def plain(value: object) -> object:
    """A message's content as JSON has it; bytes as `hex:...`."""
    if isinstance(value, bytes):
        return "hex:" + value.hex()
    if isinstance(value, tuple):
        return [plain(one) for one in value]
    if isinstance(value, Membership):  # the recorded content has its caches too
        return [*map(plain, (value.members, value.dismissed, value.identities())), {}]
    return value


def replayed(path: Path, name: str) -> ReplicatedState:
    """The store of a data directory, after all entries of its log."""
    directory = DataDirectory(path)
    try:
        instance = recover(directory.files, name, lambda: ReplicatedState(decode_command)).instance
    finally:
        directory.close()
    assert instance is not None
    _, state, store = instance
    apply_entries(store, state.entries)
    return store


def apply_entries(store: ReplicatedState, entries: Sequence[Entry]) -> None:
    """Apply the entries that follow the store's last one."""
    for index, (term, kind, data) in enumerate(entries, start=store.last_applied + 1):
        if kind is EntryKind.COMMAND and isinstance(data, bytes):
            store.apply_command(index, term, data)
        elif kind is EntryKind.COMMAND_PART and isinstance(data, bytes):
            store.apply_part(index, term, data)
        elif kind is EntryKind.LEVEL and isinstance(data, int):
            store.apply_level(index, data)
        else:
            store.apply_other(index, term)
