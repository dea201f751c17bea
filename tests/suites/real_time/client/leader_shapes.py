"""The ordinary shapes of an `async def` function for `run_as_leader`.

Each function works in rounds or leaves the work to a service, and then stops that service.
"""

import asyncio
from contextlib import suppress

from raftudp import AsyncClient, AsyncHeld

ROUND_S = 0.7
STOP_S = 2.0
KEY = "things/one"


class Service:
    """What one call of a leader's function runs. It records the rounds and the stop."""

    def __init__(self, client: AsyncClient) -> None:
        self.client = client
        self.round_times: list[float] = []
        self.stop_state = "skipped"

    def work(self) -> None:
        self.round_times.append(asyncio.get_running_loop().time())

    async def work_for_ever(self) -> None:
        while True:
            self.work()
            await asyncio.sleep(ROUND_S)

    def stop_at_once(self) -> None:
        self.stop_state = "done"

    async def stop(self) -> None:
        self.stop_state = "cut"
        await asyncio.sleep(STOP_S)
        self.stop_state = "done"


# ---- functions that leave the loss to the cancellation


async def loop(_held: AsyncHeld, service: Service) -> None:
    try:
        await service.work_for_ever()
    finally:
        await service.stop()


async def loop_with_test(held: AsyncHeld, service: Service) -> None:
    try:
        while not held.lost.is_set():
            service.work()
            await asyncio.sleep(ROUND_S)
    finally:
        await service.stop()


async def loop_then_stop(held: AsyncHeld, service: Service) -> None:
    while not held.lost.is_set():
        service.work()
        await asyncio.sleep(ROUND_S)

    await service.stop()


async def first_completed(held: AsyncHeld, service: Service) -> None:
    """Another task awaits the loss, so the function does not do that itself."""
    work = asyncio.create_task(service.work_for_ever())
    loss = asyncio.create_task(held.lost.wait())
    try:
        await asyncio.wait([work, loss], return_when=asyncio.FIRST_COMPLETED)
    finally:
        work.cancel()
        loss.cancel()
        await service.stop()


async def gather_loops(_held: AsyncHeld, service: Service) -> None:
    try:
        await asyncio.gather(service.work_for_ever(), service.work_for_ever())
    finally:
        await service.stop()


async def group_of_loops(_held: AsyncHeld, service: Service) -> None:
    try:
        async with asyncio.TaskGroup() as group:
            group.create_task(service.work_for_ever())
            group.create_task(service.work_for_ever())
    finally:
        await service.stop()


async def watch(_held: AsyncHeld, service: Service) -> None:
    try:
        async for _change in service.client.watch(KEY):
            service.work()
    finally:
        await service.stop()


async def endless_wait(_held: AsyncHeld, service: Service) -> None:
    try:
        await asyncio.Event().wait()
    finally:
        await service.stop()


async def earlier_wait(held: AsyncHeld, service: Service) -> None:
    """The wait for the loss has timed out long before the event, so it no longer counts."""
    with suppress(TimeoutError):
        async with asyncio.timeout(ROUND_S):
            await held.lost.wait()

    await loop(held, service)


# ---- functions that await the loss


async def wait_finally(held: AsyncHeld, service: Service) -> None:
    try:
        await held.lost.wait()
    finally:
        await service.stop()


async def wait_then_call(held: AsyncHeld, service: Service) -> None:
    await held.lost.wait()
    service.stop_at_once()


async def wait_then_await(held: AsyncHeld, service: Service) -> None:
    await held.lost.wait()
    await service.stop()


async def wait_except(held: AsyncHeld, service: Service) -> None:
    try:
        await held.lost.wait()
    except asyncio.CancelledError:
        await service.stop()
        raise


async def wait_for_loop(held: AsyncHeld, service: Service) -> None:
    try:
        while not held.lost.is_set():
            service.work()
            with suppress(TimeoutError):
                await asyncio.wait_for(held.lost.wait(), ROUND_S)
    finally:
        await service.stop()


async def timeout_loop(held: AsyncHeld, service: Service) -> None:
    try:
        while not held.lost.is_set():
            service.work()
            with suppress(TimeoutError):
                async with asyncio.timeout(ROUND_S):
                    await held.lost.wait()
    finally:
        await service.stop()


async def timeout_no_test(held: AsyncHeld, service: Service) -> None:
    """This loop takes a timeout as proof that it still leads."""
    try:
        while True:
            service.work()
            with suppress(TimeoutError):
                async with asyncio.timeout(ROUND_S):
                    await held.lost.wait()
                    return
    finally:
        await service.stop()


async def wait_then_work(held: AsyncHeld, service: Service) -> None:
    """This loop tests for the loss, but not between its wait and its work."""
    try:
        while not held.lost.is_set():
            with suppress(TimeoutError):
                async with asyncio.timeout(ROUND_S):
                    await held.lost.wait()

            service.work()
    finally:
        await service.stop()


async def wait_test_work(held: AsyncHeld, service: Service) -> None:
    try:
        while True:
            with suppress(TimeoutError):
                async with asyncio.timeout(ROUND_S):
                    await held.lost.wait()

            if held.lost.is_set():
                return
            service.work()
    finally:
        await service.stop()


async def wait_in_group(held: AsyncHeld, service: Service) -> None:
    """The end of the group waits for a task that the function does not cancel."""
    try:
        async with asyncio.TaskGroup() as group:
            group.create_task(service.work_for_ever())
            await held.lost.wait()
    finally:
        await service.stop()


async def wait_and_cancel(held: AsyncHeld, service: Service) -> None:
    try:
        async with asyncio.TaskGroup() as group:
            work = group.create_task(service.work_for_ever())
            await held.lost.wait()
            work.cancel()
    finally:
        await service.stop()
