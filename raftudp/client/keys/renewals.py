"""Merges the renewals of all callers into few requests."""

import asyncio
from collections.abc import Iterable
from typing import Final

from raftudp.client.keys.keyspace import Keyspace
from raftudp.client.keys.types import LeaseInfo
from raftudp.errors import ClientError
from raftudp.formats.wire.client_messages import RENEWALS_MAXIMUM

REQUESTS_MAXIMUM: Final = 32
"""Maximum number of lease renewal requests in flight. Further renewals are collected in batches
while they wait.
"""


class _Batch:
    """The leases that are renewed together in one request."""

    task: asyncio.Task[dict[int, LeaseInfo | ClientError]]

    def __init__(self) -> None:
        self.leases: list[int] = []
        self.callers = 0


class Renewals:
    """Merges renewals of leases into few requests. A renewal joins only a request that has not been
    sent yet. So its caller can count the time to live from the moment at which it asked.
    """

    def __init__(self, space: Keyspace) -> None:
        self._space = space
        self._slots = asyncio.Semaphore(REQUESTS_MAXIMUM)
        self._unsent: dict[int, _Batch] = {}
        """The unsent batch that contains each lease, by lease ID."""
        self._filling: _Batch | None = None

    async def renew(self, leases: Iterable[int]) -> dict[int, LeaseInfo]:
        """Start the times to live again, as `Keyspace.renew` does. The first error is raised."""
        batch_of = {lease: self._unsent.get(lease) or self._add(lease) for lease in leases}
        batches = dict.fromkeys(batch_of.values())
        for batch in batches:
            batch.callers += 1

        try:
            results = {batch: await asyncio.shield(batch.task) for batch in batches}
        finally:
            for batch in batches:
                batch.callers -= 1
                if not batch.callers:
                    self._close(batch)
                    batch.task.cancel()  # it also keeps asyncio from logging an unread error

        renewed = {}
        for lease, batch in batch_of.items():
            result = results[batch].get(lease)
            if isinstance(result, ClientError):
                raise result
            if result is not None:
                renewed[lease] = result
        return renewed

    def _add(self, lease: int) -> _Batch:
        batch = self._filling
        if batch is None or len(batch.leases) == RENEWALS_MAXIMUM:
            batch = self._filling = _Batch()
            batch.task = asyncio.create_task(self._send(batch))
        batch.leases.append(lease)
        self._unsent[lease] = batch
        return batch

    def _close(self, batch: _Batch) -> None:
        """Prevent further renewals from joining `batch`."""
        if self._filling is batch:
            self._filling = None
        if self._unsent.get(batch.leases[0]) is batch:
            for lease in batch.leases:
                del self._unsent[lease]

    async def _send(self, batch: _Batch) -> dict[int, LeaseInfo | ClientError]:
        async with self._slots:
            self._close(batch)
            try:
                return await self._space.renew(batch.leases)
            except ClientError as error:  # after a cancel, `shield` would log it
                return dict.fromkeys(batch.leases, error)
