"""User functions that use their own mirror, or that ignore their cancellation."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import ExitStack, suppress

import pytest

from raftudp.client.function_task import SLOW_END_S
from tests.suites.real_time.client.stepped_loop import DirectClient, SteppedLoop

pytestmark = pytest.mark.every_python


@pytest.fixture
def loop() -> Iterator[SteppedLoop]:
    with ExitStack() as stack:
        yield SteppedLoop(stack)


@pytest.fixture
def client(loop: SteppedLoop) -> DirectClient:
    return loop.new_client()


def test_a_helper_of_the_first_callback_can_await_the_mirror(loop, client) -> None:
    seen = []

    async def read() -> None:
        seen.append(dict(await mirror))

    async def on_change(_contents: object) -> None:
        await asyncio.create_task(read())

    async def run() -> None:
        await client.put("a", "1")
        async with mirror:
            assert seen == [{b"a": b"1"}]

    mirror = client.mirror(on_change=on_change)
    loop.run(run())


def test_a_task_of_the_callback_can_restart_the_mirror(loop, client) -> None:
    events = []
    restarts = []

    async def restart() -> None:
        await mirror.close()
        events.append("closed")
        await mirror

    async def on_change(contents: dict) -> None:
        if contents and not restarts:
            restarts.append(asyncio.create_task(restart()))
            try:
                await asyncio.sleep(1)
            finally:
                await mirror.close()
                events.append("callback ended")

    async def run() -> None:
        async with mirror:
            await client.put("a", "1")
            await asyncio.sleep(0.5)
            await asyncio.gather(*restarts)

            await client.put("a", "2")
            await mirror.sync()

    mirror = client.mirror(on_change=on_change)
    loop.run(run())

    assert events == ["callback ended", "closed"]
    assert mirror == {b"a": b"2"}


def test_a_callback_can_close_its_mirror(loop, client) -> None:
    async def on_change(contents: dict) -> None:
        if contents:
            await mirror.close()

    async def run() -> None:
        await mirror
        for value in "12":
            await client.put("a", value)
            await asyncio.sleep(0.5)

    mirror = client.mirror(on_change=on_change)
    loop.run(run())

    assert mirror == {b"a": b"1"}


@pytest.mark.parametrize(("lasts_s", "warnings"), [(SLOW_END_S - 1, 0), (SLOW_END_S + 1, 1)])
def test_a_function_that_ignores_its_cancellation_is_logged(
    loop, client, caplog: pytest.LogCaptureFixture, lasts_s: float, warnings: int
) -> None:
    async def lead(_held: object) -> None:
        with suppress(asyncio.CancelledError):
            await asyncio.sleep(600)
        await asyncio.sleep(lasts_s)

    async def run() -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(1):
                await client.run_as_leader("n", lead, ttl=600)
        await asyncio.sleep(2)

    loop.run(run())

    assert caplog.text.count("still runs") == warnings
