"""Hides and protects the keys that raftudp itself uses. A command for many keys includes them only
if the user's prefix begins with their reserved prefix.
"""

from raftudp.errors import NotDone
from raftudp.limits import LOCK_PREFIX, RESERVED_PREFIX, SYSTEM_PREFIX


def is_hidden(key: bytes, prefix: bytes) -> bool:
    """Whether a listing of `prefix` omits `key`. System keys, such as the records of tokens, are
    omitted unless `prefix` begins with `SYSTEM_PREFIX`.
    """
    return key.startswith(SYSTEM_PREFIX) and not prefix.startswith(SYSTEM_PREFIX)


def check_printable(prefix: bytes) -> None:
    """Raise NotDone if a key or prefix begins with `SYSTEM_PREFIX`, because the values of system
    keys, such as the records of tokens, are never printed.
    """
    if prefix.startswith(SYSTEM_PREFIX):
        raise NotDone(
            f"values below {SYSTEM_PREFIX.decode()} are not shown. In a terminal,"
            " `raftudp access list` shows the tokens"
        )


def is_protected(key: bytes, prefix: bytes) -> bool:
    """Whether commands that copy or delete all keys with `prefix` skip `key`.

    System keys and locks are skipped, unless `prefix` begins with their reserved prefix. A copied
    lock would never expire, and a deleted lock might get a second holder.
    """
    if not key.startswith(RESERVED_PREFIX):
        return False
    is_lock = key.startswith(LOCK_PREFIX) and not prefix.startswith(LOCK_PREFIX)
    return is_lock or is_hidden(key, prefix)
