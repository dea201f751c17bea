"""A client whose renewals a test can count and disturb."""

import asyncio
from collections.abc import Awaitable, Callable
from functools import wraps
from typing import Any

import pytest

from raftudp import AsyncClient, NoAnswer
from raftudp.client.keys import leases, presence
from raftudp.client.locks import held_lock, keeper, lock_attempt
from raftudp.client.requests import Question
from tests.in_memory_async_client import InMemoryAsyncClient, no_fault
from tests.in_memory_cluster import InMemoryCluster, one_replica

TTL_S = 300


class Holder(InMemoryAsyncClient):
    """A client whose renewals a test can count and disturb."""

    def __init__(self, replicas: InMemoryCluster) -> None:
        super().__init__(replicas, 60.0)
        self.now_us = 1
        self.renewals = 0
        self.is_cut_off = False
        self.answer_delay_s = 0

    def _begin_for(self, operation: Any, timeout_s: float, receive: Any) -> Any:
        if not isinstance(operation, Question):
            # Faults need a task, and a cancelled task would lose an answer that has arrived.
            kind = AsyncClient if self.before is self.after is no_fault else InMemoryAsyncClient
            return kind._begin_for(self, operation, timeout_s, receive)
        self.renewals += 1
        if self.is_cut_off:
            return receive(NoAnswer("no answer", "silent"))
        self.now_us += self.answer_delay_s * 1_000_000
        return super()._begin_for(operation, timeout_s, receive)

    async def pass_time(self, seconds: int) -> None:
        """Move the clock, and let the keeper do what is due."""
        self.now_us += seconds * 1_000_000
        self._keeper._wake()
        for _ in range(30):
            await asyncio.sleep(0)


def with_holder(test: Callable[[Holder], Awaitable[None]]) -> Callable[[], None]:
    async def main() -> None:
        async with Holder(one_replica()) as client:
            with pytest.MonkeyPatch.context() as patch:
                for module in (held_lock, keeper, leases, lock_attempt, presence):
                    patch.setattr(module, "boot_us", lambda: client.now_us)
                await test(client)

    @wraps(test, assigned=("__name__", "__doc__"))
    def run() -> None:
        asyncio.run(main())

    del run.__wrapped__  # pytest would look for a fixture
    return run
