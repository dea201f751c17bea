"""Implements the clients' `renew` without a revision.

The call reads the key, and renews the revision that it has read. If a write comes between the two,
the renewal changes nothing, and the call begins again. So it never changes whether a key expires,
and it needs no new command.
"""

from collections.abc import Awaitable, Callable
from datetime import timedelta
from enum import Enum
from typing import Final

from raftudp.client import calls
from raftudp.client.client_base import ClientState
from raftudp.client.contention import CONFLICT, Conflict, ContendedCall
from raftudp.client.coroutines import awaited
from raftudp.client.results import Renewed
from raftudp.core.store.keys.items import Item
from raftudp.errors import InvalidRequest
from raftudp.limits import LOCK_PREFIX, RESERVED_PREFIX


class Obstacle(Enum):
    """Why a key can't be renewed by its name. The value is the text for a Python program."""

    PERMANENT = "never expires. To change that, write it with `ttl`"
    LEASE = "ends with its lease. Call `renew_lease`, or write the key with `ttl`"
    LOCK = (
        "is a lock, and a shorter time could give it two holders. Its holder renews it: give the"
        " time to `client.lock(name, ttl=SECONDS)`"
    )
    RESERVED = f"is below {RESERVED_PREFIX.decode()}, which belongs to raftudp. Use another key"


class NotRenewable(InvalidRequest):
    """The refusal of `renew` without a revision. The shell and the HTTP gateway put `obstacle` into
    their own words.
    """

    def __init__(self, key: bytes, obstacle: Obstacle, lease: int = 0) -> None:
        name = key.decode(errors="backslashreplace")
        super().__init__(f"not done: {name!r} {obstacle.value}")
        self.obstacle: Final = obstacle
        self.lease: Final = lease
        """The ID of the key's lease if that is the obstacle, and otherwise 0."""


async def renew_by_name(
    state: ClientState,
    get: Callable[..., Awaitable[Item | None] | Item | None],
    key: str | bytes,
    ttl: float | timedelta,
    timeout: float | None,
) -> Renewed:
    """Give a new time to live to the key that `get(key)` returns. Raises NotRenewable."""
    _check_name(calls.in_bytes(key))
    refused_revision: int | None = None

    async def attempt(call: ContendedCall) -> Renewed | Conflict:
        nonlocal refused_revision
        item = await awaited(get(key, timeout=call.begin_request()))
        call.changes_nothing()  # a renewal keeps the revision, so others need not wait for it
        if item is None:
            return Renewed(False, 0, "")

        _check_name(item.key)  # a subclass may have changed the key
        if item.lease:
            raise NotRenewable(item.key, Obstacle.LEASE, item.lease)
        # The item of a subclass may not know `expires`. A refusal without a change then tells.
        if item.expires is False or item.revision == refused_revision:
            raise NotRenewable(item.key, Obstacle.PERMANENT)

        renewal = calls.renew(item.key, item.revision, ttl)
        if renewed := await calls.run(state, renewal, Renewed, call.begin_request()):
            return renewed

        refused_revision = item.revision
        return CONFLICT

    timeout_s = calls.call_timeout(timeout, state.timeout_s)
    return await ContendedCall(state, key, timeout_s).run(attempt)


def _check_name(key: bytes) -> None:
    """Raise NotRenewable for a key of raftudp itself, whether it exists or not."""
    if key.startswith(LOCK_PREFIX):
        raise NotRenewable(key, Obstacle.LOCK)
    if key.startswith(RESERVED_PREFIX):
        raise NotRenewable(key, Obstacle.RESERVED)
