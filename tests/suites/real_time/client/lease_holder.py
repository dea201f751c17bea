"""A client whose renewals a test can count and disturb."""

import asyncio
from collections.abc import Awaitable, Callable
from functools import wraps
from typing import Any

import pytest

from raftudp import NoAnswer
from raftudp.client.async_state import AsyncState
from raftudp.client.client_base import state_of
from raftudp.client.keys import leases, presence
from raftudp.client.locks import held_lock, keeper, lock_attempt
from raftudp.client.requests import Question
from tests.in_memory_async_client import FaultyState, InMemoryAsyncClient, no_fault
from tests.in_memory_cluster import InMemoryCluster, one_replica

TTL_S = 300


class HolderState(FaultyState):
    def begin_for(self, operation: Any, timeout_s: float, receive: Any) -> Any:
        holder = self.client
        if not isinstance(operation, Question):
            # Faults need a task, and a cancelled task would lose an answer that has arrived.
            kind = AsyncState if holder.before is holder.after is no_fault else FaultyState
            return kind.begin_for(self, operation, timeout_s, receive)
        holder.renewals += 1
        if holder.is_cut_off:
            return receive(NoAnswer("no answer", "silent"))
        holder.now_us += holder.answer_delay_s * 1_000_000
        return super().begin_for(operation, timeout_s, receive)


class Holder(InMemoryAsyncClient):
    """A client whose renewals a test can count and disturb."""

    _raftudp_state_type = HolderState

    def __init__(self, replicas: InMemoryCluster) -> None:
        super().__init__(replicas, 60.0)
        self.now_us = 1
        self.renewals = 0
        self.is_cut_off = False
        self.answer_delay_s = 0

    async def pass_time(self, seconds: int) -> None:
        """Move the clock, and let the keeper do what is due."""
        self.now_us += seconds * 1_000_000
        state_of(self).keeper._wake()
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
