"""The defaults of a job queue."""

import asyncio
from typing import Any

from raftudp import Client
from tests.in_memory_async_client import InMemoryAsyncClient
from tests.in_memory_cluster import one_replica


def test_a_claim_outlasts_a_minute_without_renewals() -> None:
    """A job that keeps the GIL lets its worker renew nothing."""
    ttls_s = []

    async def main() -> None:
        client: Any = InMemoryAsyncClient(one_replica(), 60)

        async def note_ttl(_: object) -> None:
            (lease,) = await client.leases()
            ttls_s.append((await client.lease_info(lease)).ttl)

        queue = client.queue("jobs/", int)
        await queue.put(1)
        await queue.work(note_ttl, until_empty=True)
        await client.close()

    asyncio.run(main())

    assert ttls_s == [60]
    assert Client.queue.__kwdefaults__["ttl"] == 60
