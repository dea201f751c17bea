"""Which keys a restore leaves alone.

Commands depend on these rules, so a change here changes the result of replaying existing logs.
"""

from itertools import starmap
from typing import Final

from raftudp.core.store.keys.key_value_store import KeyValueStore
from raftudp.core.store.keys.visibility import USER_KEYS, View
from raftudp.core.store.login_record import LoginRecord, decode_logins, encode_logins
from raftudp.core.store.restores.commands import Keeping, LeaseRule, Source
from raftudp.limits import (
    ACCESS_PREFIX,
    LOCK_PREFIX,
    LOGIN_RECORD_PREFIX,
    PROCESS_RECORD_PREFIXES,
    RESERVED_PREFIX,
)

OPEN_PREFIXES: Final = (LOCK_PREFIX, ACCESS_PREFIX, *PROCESS_RECORD_PREFIXES)
"""The key prefixes of locks, access records and process records. These keys are not data: they can
be written during a restore, and the restore keeps them.
"""
_DATA_KEYS: Final = View(*OPEN_PREFIXES)


def is_kept(key: bytes, source: Source, *, has_ttl: bool) -> bool:
    """Whether a restore keeps a present key below `raftudp/`. A snapshot of etcd has no such keys,
    so its restore keeps them all.
    """
    if has_ttl or source is Source.ETCD:
        return key.startswith(RESERVED_PREFIX)
    return key.startswith(OPEN_PREFIXES)


def has_kept_prefix(key: bytes, keeping: Keeping) -> bool:
    """Whether `key` has a prefix that the restore keeps, and so stays as it is, present or absent.
    Keys below `raftudp/` never match, even for a prefix such as `r`.
    """
    return key.startswith(keeping.prefixes) and USER_KEYS.shows(key)


def returns_with_lease(key: bytes, lease: int, keeping: Keeping, *, is_alive: bool) -> bool:
    """Whether a leased key of the backup is restored under the rule in `keeping`. `is_alive` says
    whether the cluster has that lease now. A present key that the restore keeps still overrides the
    backup's key.
    """
    if keeping.leases is LeaseRule.LIVE:
        return not is_alive and not _is_queue_place(key, lease)
    return keeping.leases is LeaseRule.BACKUP


def _is_queue_place(key: bytes, lease: int) -> bool:
    """Whether this is a key of one of etcd's locks or elections: NAME/LEASE-ID. The oldest such key
    is the holder, so a restored one would overtake the present holder.

    etcd writes the ID in hexadecimal. The client for Node.js writes it in decimal.
    """
    return key.endswith((b"/%x" % lease, b"/%d" % lease))


def has_data(store: KeyValueStore, source: Source) -> bool:
    """Whether the store has keys that a restore may replace."""
    view = USER_KEYS if source is Source.ETCD else _DATA_KEYS
    intervals = view.of_prefix(b"")
    first_keys = starmap(store.records.first_between, intervals)
    return any(key is not None for key in first_keys)


def merged_access(key: bytes, present: bytes, saved: bytes) -> bytes:
    """Merge the present value of an access record with that of the backup. For a login record, the
    logins and sessions that either has ended stay ended, so that no rights come back. Any other
    record keeps its present value.
    """
    if not key.startswith(LOGIN_RECORD_PREFIX):
        return present
    merged = _logins(present).merged(_logins(saved))
    return encode_logins(merged)


def _logins(value: bytes) -> LoginRecord:
    """Decode a login record, or return an empty one unless `value` is exactly what `encode_logins`
    writes. Versions of Python may parse other JSON differently, such as deeply nested JSON, and
    replicas would then disagree.
    """
    record = decode_logins(value)
    return record if encode_logins(record) == value else LoginRecord()
