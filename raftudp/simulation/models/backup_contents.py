"""Collects the data of a backup from its slices (decoded parts) into plain containers."""

from collections.abc import Iterable
from dataclasses import dataclass, field

from raftudp.core.store.keys.leases import lease_id
from raftudp.core.store.keys.records import KeyValue, key_value_of
from raftudp.core.store.keys.slices import LeasesSlice, RecordsSlice, TtlsSlice
from raftudp.core.store.keys.times_to_live import ttl_from
from raftudp.core.store.machine_slice import MachineSlice


@dataclass
class Contents:
    """The keys, leases and state machine in a backup file, or in the data that a restore has
    uploaded.
    """

    keys: dict[bytes, KeyValue] = field(default_factory=dict)
    timed: set[bytes] = field(default_factory=set)
    """The keys that have a time to live of their own, as opposed to a lease."""
    windows: set[bytes] = field(default_factory=set)
    """The keys in `timed` whose time to live was set by an increment, as for the window of a rate
    limit. In a backup, their `renewed_at` is 1.
    """
    leases: list[int] = field(default_factory=list)
    machine: bytes | None = None
    """The saved state of the user's own state machine. None if the backup has none."""


def contents_of(slices: Iterable[object]) -> Contents:
    """Collect the keys, leases and state machine from the decoded parts of a backup. Parts without
    such data are ignored.
    """
    contents = Contents()
    for one in slices:
        if isinstance(one, RecordsSlice):
            items = map(key_value_of, *one, strict=True)
            contents.keys.update(zip(one.keys, items, strict=True))
        elif isinstance(one, TtlsSlice):
            contents.timed.update(one.keys)
            times = zip(one.keys, map(ttl_from, one.records), strict=True)
            contents.windows.update(key for key, ttl in times if ttl.renewed_at == 1)
        elif isinstance(one, LeasesSlice):
            contents.leases += map(lease_id, one.names)
        elif isinstance(one, MachineSlice) and one.version:
            contents.machine = (contents.machine or b"") + one.data
    return contents
