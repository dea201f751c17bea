"""What a user's function may do while it leads, runs a job, holds a block or handles a change."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass

CLEAN_UP_S = 0.2
STEP_CLEAN_UP_S = 1.5
"""The time of a step's clean-up after its timeout. A client notices a loss within this time."""


@dataclass
class Call:
    """One call of the user's function."""

    work_s: float
    is_stopping: Callable[[], bool]
    """Whether the test has done something that cancels the function."""
    after_clean_up: Callable[[], Awaitable[None]]
    shut_down_if_wanted: Callable[[], Awaitable[None]]
    is_loser: bool = False
    """Whether the call was running when the test took its lock or job away."""
    rounds_after_loss: int = 0
    has_ended: bool = False
    was_cancelled: bool = False
    """Whether a cancellation has begun the slow clean-up."""
    has_cleaned_up: bool = False


async def waits(call: Call) -> None:
    await asyncio.sleep(call.work_s)


async def cleans_up_slowly(call: Call) -> None:
    try:
        await waits(call)
    except asyncio.CancelledError:
        call.was_cancelled = True
        await asyncio.sleep(CLEAN_UP_S)
        await call.after_clean_up()
        call.has_cleaned_up = True
        raise


async def _fail() -> None:
    raise OSError("a step has failed")


async def handles_failed_group(call: Call) -> None:
    """The failure of the group raises `Task.cancelling()` for a while."""
    try:
        async with asyncio.TaskGroup() as steps:
            steps.create_task(_fail())
    except* OSError:
        pass

    if call.is_stopping():  # a failing group may swallow a cancellation, which no library can help
        raise asyncio.CancelledError

    await cleans_up_slowly(call)


async def is_in_timeout(call: Call) -> None:
    async with asyncio.timeout(call.work_s + 60):
        await cleans_up_slowly(call)


async def outlives_timeout(call: Call) -> None:
    """While its step cleans up, this function has a `Task.cancelling()` of 1."""
    with suppress(TimeoutError):
        async with asyncio.timeout(0):
            try:
                await asyncio.Event().wait()
            finally:
                await asyncio.sleep(min(call.work_s, STEP_CLEAN_UP_S))

    await cleans_up_slowly(call)


async def awaits_cancelled_helper(_call: Call) -> None:
    """This function raises CancelledError, although nobody has cancelled it."""
    helper = asyncio.create_task(asyncio.Event().wait())
    helper.cancel()
    await helper


async def works_in_rounds(call: Call) -> None:
    while True:
        await asyncio.sleep(1)
        if call.is_loser:
            call.rounds_after_loss += 1


async def swallows_cancellation(call: Call) -> None:
    """This function loses one cancellation."""
    try:
        await waits(call)
    except asyncio.CancelledError:
        if not call.is_loser:  # under a lock that is held, it would run for ever
            raise

    await waits(call)


async def replaces_cancellation(call: Call) -> None:
    """This function's loop goes on, because a rollback fails during the cancellation."""
    with suppress(Exception):
        try:
            await waits(call)
        finally:
            if call.is_loser:
                raise OSError("the rollback has failed")

    await waits(call)


async def may_shut_down(call: Call) -> None:
    await waits(call)
    await call.shut_down_if_wanted()


LOSING_CANCELLATION = [swallows_cancellation, replaces_cancellation]
