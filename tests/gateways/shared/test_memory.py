"""The order in which callers get memory for large requests and answers."""

import asyncio

from hypothesis import given
from hypothesis import strategies as st

from raftudp.gateways.shared.quota import Memory, Reservation
from tests.ready_tasks import settle


async def test_small_callers_pass_a_large_one_but_never_delay_it() -> None:
    """They get only what it will not need."""
    memory = Memory(100)
    first, large, small, other = (Reservation(memory) for _ in range(4))
    await first.wait_for(50)
    waiting = asyncio.create_task(large.wait_for(80))
    await settle()
    await small.wait_for(15)
    behind = asyncio.create_task(other.wait_for(15))
    await settle()
    assert (large.size, other.size, memory.waiting_count) == (0, 0, 2)
    first.release()
    await waiting
    assert (memory.used, other.size) == (95, 0)
    small.release()
    await behind


@given(st.lists(st.tuples(st.integers(1, 120), st.integers(1, 120), st.none() | st.integers(0, 9))))
def test_all_callers_get_their_turn(callers: list[tuple[int, int, int | None]]) -> None:
    """Also if they need more later, or if others are cancelled. The maximum always holds."""
    memory = Memory(100)

    async def call(first: int, then: int) -> None:
        reservation = Reservation(memory)
        try:
            await reservation.wait_for(first)
            await asyncio.sleep(0)
            if not reservation.resize(then):
                await reservation.wait_for(then)
            assert reservation.size == min(then, 100) and memory.used <= 100
            await asyncio.sleep(0)
        finally:
            reservation.release()

    async def main() -> None:
        tasks = [asyncio.create_task(call(first, then)) for first, then, _ in callers]
        for iteration in range(10 + 6 * len(tasks)):
            await asyncio.sleep(0)
            for task, (_, _, cancelled_at) in zip(tasks, callers, strict=True):
                if iteration == cancelled_at:
                    task.cancel()
        assert all(task.cancelled() or task.result() is None for task in tasks)
        assert (memory.used, memory.waiting_count) == (0, 0)

    asyncio.run(main())
