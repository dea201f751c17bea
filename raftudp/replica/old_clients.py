"""Clients up to version 0.5.0 drop an answer with a key or value beyond their limits, and would ask
again until their time is over. So a page for them ends before such a key, and the next is refused.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from raftudp.compat.limits import KEY_BYTES_OLD, VALUE_BYTES_OLD
from raftudp.store.keys.records import head_bytes
from raftudp.wire.client_messages import LeaderHint, RefusalReason, RequestRefused

_NO_HINT: Final = LeaderHint("", "")


def can_read(key: bytes, record: bytes = b"") -> bool:
    """Whether an old client can decode this key, and the value in this record."""
    return len(key) <= KEY_BYTES_OLD and (
        len(record) <= VALUE_BYTES_OLD or len(record) - head_bytes(record) <= VALUE_BYTES_OLD
    )


def readable_count(keys: Sequence[bytes], records: Sequence[bytes]) -> int:
    """How many of the first keys an old client can decode."""
    if can_read(max(keys, key=len, default=b"")) and sum(map(len, records)) <= VALUE_BYTES_OLD:
        return len(keys)  # the usual case, in a fraction of the time
    return [*map(can_read, keys, records), False].index(False)


def refusal(request: int) -> RequestRefused:
    """All versions end a read at once when they get this."""
    return RequestRefused((request,), RefusalReason.TOO_LARGE, _NO_HINT)
