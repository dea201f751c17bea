"""Hides and protects the keys that raftudp itself uses. A command for many keys includes them only
if the user's prefix begins with their reserved prefix.
"""

from __future__ import annotations

from raftudp.errors import NotDone
from raftudp.limits import LOCK_PREFIX, RESERVED_PREFIX, SYSTEM_PREFIX


def is_hidden(key: bytes, prefix: bytes) -> bool:
    """Whether lists leave out this key: it is a key of the system, such as a token's record."""
    return key.startswith(SYSTEM_PREFIX) and not prefix.startswith(SYSTEM_PREFIX)


def check_printable(prefix: bytes) -> None:
    """Raise NotDone if this key or prefix belongs to the system. Those values are never printed."""
    if prefix.startswith(SYSTEM_PREFIX):
        raise NotDone(
            f"values below {SYSTEM_PREFIX.decode()} are not shown. In a terminal,"
            " `raftudp access list` shows the tokens"
        )


def is_protected(key: bytes, prefix: bytes) -> bool:
    """Whether this key is neither copied nor deleted with others.

    This applies to locks too: a copy would never expire, and a deleted one may get a second holder.
    """
    if not key.startswith(RESERVED_PREFIX):
        return False
    is_lock = key.startswith(LOCK_PREFIX) and not prefix.startswith(LOCK_PREFIX)
    return is_lock or is_hidden(key, prefix)
