"""Caches which leases a token that is limited to some key prefixes may renew. The replicas don't
check rights for a renewal.
"""

import asyncio
import time
from collections import OrderedDict
from collections.abc import Iterable
from typing import Final

from raftudp.client.keys.keyspace import Keyspace
from raftudp.errors import LeaseNotFound

REMEMBERED_S: Final = 300.0
"""Minimum time for which a token may renew a lease without a new check of its right to the lease's
keys. Depending on the lease ID, the time is up to twice as long, so that leases that were checked
together are not all due together again.
"""
REMEMBERED_MAXIMUM: Final = 131_072
CHECKS_MAXIMUM: Final = 64
"""Maximum number of lease checks that one stream runs at a time."""


class LeaseRights:
    """Checks whether a token that may write only some key prefixes may renew a lease."""

    def __init__(self, space: Keyspace) -> None:
        self._space = space
        self._permitted: OrderedDict[tuple[int, tuple[bytes, ...]], float] = OrderedDict()
        """The monotonic time until which renewals need no new check, by lease ID and the token's
        writable prefixes. The oldest check comes first.
        """

    async def check(self, leases: Iterable[int], prefixes: tuple[bytes, ...]) -> None:
        """Raise LeaseForbidden if a lease has a key outside of `prefixes`. A recent check of a
        lease still counts, and leases that don't exist pass.
        """
        now_s = time.monotonic()
        unchecked = [one for one in leases if self._permitted.get((one, prefixes), 0) <= now_s]

        for start in range(0, len(unchecked), CHECKS_MAXIMUM):
            batch = unchecked[start : start + CHECKS_MAXIMUM]
            checks = (self._check(one, prefixes) for one in batch)
            for result in await asyncio.gather(*checks, return_exceptions=True):
                if isinstance(result, BaseException):
                    raise result

    async def _check(self, lease: int, prefixes: tuple[bytes, ...]) -> None:
        self._permitted.pop((lease, prefixes), None)
        try:
            await self._space.check_lease(lease, prefixes, is_urgent=True)
        except LeaseNotFound:
            return

        spread_factor = 1 + lease % 97 / 97
        self._permitted[lease, prefixes] = time.monotonic() + REMEMBERED_S * spread_factor
        if len(self._permitted) > REMEMBERED_MAXIMUM:
            self._permitted.popitem(last=False)
