"""The slices of a snapshot that have keys. `core.store.slices` has the others, and their order."""

from collections.abc import Sequence
from typing import NamedTuple


class RecordsSlice(NamedTuple):
    """A batch of consecutive keys in order, with one record for each.

    The store uses the same form (`records`), so a million of them need no conversion.
    """

    keys: Sequence[bytes]
    records: Sequence[bytes]


class TtlsSlice(NamedTuple):
    """A snapshot's batch of keys with their times to live, in key order. Only from feature level 2
    on.
    """

    latest_token: int
    """The latest fencing token. The same in each slice."""
    keys: Sequence[bytes]
    records: Sequence[bytes]
    """The encoded `TimeToLive` of each key: the log index of the latest renewal and the time to
    live in milliseconds, 8 bytes each. From feature level 10 on, `began_us` and `is_window` may
    follow.
    """


class LeasesSlice(NamedTuple):
    """A snapshot's batch of leases with their times to live, ordered by encoded lease ID."""

    names: Sequence[bytes]
    records: Sequence[bytes]
    """The time to live of each lease, encoded as in `TtlsSlice.records`."""
