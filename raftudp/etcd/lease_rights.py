"""Whether a token may write all keys of a lease."""

from __future__ import annotations

import asyncio
import time
from collections import OrderedDict
from collections.abc import Iterable
from typing import Final

from raftudp.client.keys import Keyspace, LeaseNotFound
from raftudp.etcd.key_ranges import NO_END, prefix_end

REMEMBERED_S: Final = 300.0
"""A check holds for the renewals of this long, or of up to twice as long, by the lease's ID. So
leases that were checked together are not all checked together again.
"""
REMEMBERED_MAXIMUM: Final = 131_072
CHECKS_MAXIMUM: Final = 64
"""So many checks of one stream run at a time."""


class LeaseRights:
    """For tokens that may write only some prefixes."""

    def __init__(self, space: Keyspace) -> None:
        self._space = space
        self._permitted: OrderedDict[tuple[int, tuple[bytes, ...]], float] = OrderedDict()
        """Until when a lease may be renewed with these prefixes, the oldest check first."""

    async def may_use(self, lease: int, prefixes: tuple[bytes, ...]) -> bool:
        """Read one page of keys for each prefix at most, and skip the rest of the prefix. Raises
        LeaseNotFound.
        """
        first = b""
        while first != NO_END:
            keys, more = await self._space.keys_of_lease(lease, first)
            if not all(key.startswith(prefixes) for key in keys):
                return False
            if not more:
                break
            first = prefix_end(min(filter(keys[-1].startswith, prefixes)))
        return True

    async def may_renew(self, leases: Iterable[int], prefixes: tuple[bytes, ...]) -> bool:
        """The same with the results of earlier checks, so that a renewal needs no request of its
        own. Leases that don't exist are no matter of rights.
        """
        now_s = time.monotonic()
        unchecked = [one for one in leases if self._permitted.get((one, prefixes), 0) <= now_s]
        for start in range(0, len(unchecked), CHECKS_MAXIMUM):
            checks = (self._check(one, prefixes) for one in unchecked[start:][:CHECKS_MAXIMUM])
            for result in await asyncio.gather(*checks, return_exceptions=True):
                if isinstance(result, BaseException):
                    raise result
                if not result:
                    return False
        return True

    async def _check(self, lease: int, prefixes: tuple[bytes, ...]) -> bool:
        self._permitted.pop((lease, prefixes), None)
        try:
            if not await self.may_use(lease, prefixes):
                return False
        except LeaseNotFound:
            return True
        self._permitted[lease, prefixes] = time.monotonic() + REMEMBERED_S * (1 + lease % 97 / 97)
        if len(self._permitted) > REMEMBERED_MAXIMUM:
            self._permitted.popitem(last=False)
        return True
