"""The order in which long calls get their slots."""

import asyncio

import pytest

from raftudp.client.slots import OLDEST_EVERY, Slots


async def order_of(count: int, cancelled: int | None, *, has_slot: bool = False) -> list[int]:
    """So many callers wait for one slot. With `has_slot`, one is cancelled as it gets it."""
    slots = Slots(1)
    order = []

    async def call(number: int) -> None:
        async with slots:
            order.append(number)

    await slots.acquire()
    tasks = [asyncio.create_task(call(number)) for number in range(count)]
    await asyncio.sleep(0)
    if has_slot:
        slots.release()
    if cancelled is not None:
        tasks[cancelled].cancel()
        await asyncio.sleep(0)
    if not has_slot:
        slots.release()
    await asyncio.gather(*tasks, return_exceptions=True)
    assert not slots.is_full
    return order


def test_the_oldest_caller_goes_first() -> None:
    """While nobody gives up."""
    assert asyncio.run(order_of(4, None)) == [0, 1, 2, 3]


@pytest.mark.parametrize("has_slot", [False, True])
def test_the_newest_caller_goes_first_if_one_has_given_up(has_slot: bool) -> None:
    """Its slot is not lost."""
    assert asyncio.run(order_of(4, 0, has_slot=has_slot)) == [3, 2, 1]


def test_the_oldest_caller_does_not_wait_for_ever() -> None:
    """Also after another one has given up."""
    assert asyncio.run(order_of(100, 0)).index(1) < OLDEST_EVERY
