"""`count` and `increment`."""

from __future__ import annotations

import re
from random import SystemRandom
from typing import Final

from raftudp.client import calls
from raftudp.client.client_base import ClientBase, awaited
from raftudp.client.keys.failures import error_of
from raftudp.client.requests import ListKeys, ReadRange, check_limits
from raftudp.client.results import Listing, RangeKeys
from raftudp.common.clock import monotonic_s
from raftudp.core.store.keys.commands import GetRange
from raftudp.core.store.keys.intervals import range_after
from raftudp.errors import InvalidRequest, InvalidValue
from raftudp.limits import RESERVED_PREFIX

PAUSE_S_MAXIMUM: Final = 2.0
"""After a conflict. Without pauses, N callers would need N * N attempts."""


async def count(client: ClientBase, prefix: bytes, timeout: float | None) -> int:
    """The leader counts, and sends no keys."""
    check_limits(ListKeys(prefix))
    read = ReadRange(GetRange(*range_after(prefix, None), 0))
    found = await calls.run(client, read, RangeKeys, timeout)
    if found.failure:
        raise error_of(found.failure)
    if not (prefix.startswith(RESERVED_PREFIX) or RESERVED_PREFIX.startswith(prefix)):
        return found.total
    # A range leaves out raftudp's own keys, but a list has them.
    own = ListKeys(max(prefix, RESERVED_PREFIX, key=len), keys_only=True)
    return found.total + len((await calls.run(client, own, Listing, timeout)).items)


async def increment(client: ClientBase, key: str | bytes, by: int, timeout: float | None) -> int:
    """Read and write until no other client has come between the two."""
    if type(by) is not int:
        raise InvalidRequest(f"`by` is an integer, not {by!r}")
    left, began_s = calls.TimeLeft(calls.call_timeout(timeout, client._timeout_s)), monotonic_s()
    while True:
        item = await awaited(client.get(key, timeout=left.seconds()))
        before = None if item is None else item.value
        if before is not None and not re.fullmatch(rb"\s*-?\d{1,4000}\s*", before):
            text = f"not done: the value of {key!r} is not an integer. Write one, or delete the key"
            raise InvalidValue(text, calls.in_bytes(key))
        number = int(before or 0) + by
        if await awaited(
            client.compare_and_set(
                key, before, b"%d" % number, keep_lease=True, timeout=left.seconds()
            )
        ):
            return number
        pause_s = min(2 * (monotonic_s() - began_s), PAUSE_S_MAXIMUM, left.seconds())
        await client._raftudp_sleep(SystemRandom().uniform(0, pause_s))
