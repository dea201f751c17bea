"""User functions that use their own mirror, or that lose or ignore their cancellation."""

import asyncio
import gc
import signal
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from itertools import pairwise
from weakref import ref

import pytest

from raftudp import LockLost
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


@pytest.mark.parametrize("kind", ["leader", "job"])
@pytest.mark.parametrize(
    ("is_lost", "clean_up_s", "finishes"), [(True, 30, True), (True, 65, False), (False, 120, True)]
)
def test_only_a_long_clean_up_after_a_loss_is_cancelled_again(
    loop, client, kind: str, *, is_lost: bool, clean_up_s: float, finishes: bool
) -> None:
    events = []

    async def function(_held: object) -> None:
        events.append("started")
        try:
            await asyncio.sleep(600)
        finally:
            await asyncio.sleep(clean_up_s)
            events.append("cleaned up")

    queue = client.queue("jobs/", int, ttl=3)
    loop.run(queue.put(1))
    work = client.run_as_leader("n", function, ttl=3) if kind == "leader" else queue.work(function)
    caller = loop.start(work)
    loop.until(lambda: events, "the function does not start")

    if is_lost:
        loop.pause(6)
    caller.cancel()
    loop.until(caller.done, "the call goes on", clean_up_s + 1)

    assert events == (["started", "cleaned up"] if finishes else ["started"])


def test_further_cancellations_come_each_second(loop, client) -> None:
    times_s = []

    async def lead(_held: object) -> None:
        loop.pause(6)
        while len(times_s) < 4:
            with suppress(asyncio.CancelledError):
                await asyncio.sleep(600)
            times_s.append(loop.now_s)

    loop.start(client.run_as_leader("n", lead, ttl=3))
    loop.until(lambda: len(times_s) == 4, "the function goes on", 70)

    assert [round(later - earlier) for earlier, later in pairwise(times_s)] == [60, 1, 1]


def test_a_lock_can_be_lost_long_after_the_cancellation(loop, client) -> None:
    async def lead(_held: object) -> None:
        caller.cancel()
        with suppress(asyncio.CancelledError):
            await asyncio.sleep(600)
        await asyncio.sleep(600)

    caller = loop.start(client.run_as_leader("n", lead, ttl=3))
    loop.skip(65)
    assert not caller.done()

    loop.pause(6)
    loop.until(caller.done, "the function goes on", 2)


def test_a_long_clean_up_of_a_callback_finishes(loop, client) -> None:
    events = []

    async def on_change(_contents: object) -> None:
        events.append("started")
        try:
            await asyncio.sleep(600)
        finally:
            await asyncio.sleep(65)
            events.append("cleaned up")

    mirror = client.mirror(on_change=on_change, wait=False)
    loop.run(mirror.__aenter__())
    loop.until(lambda: events, "the function does not start")

    closer = loop.start(mirror.close())
    loop.until(closer.done, "`close` hangs", 70)

    assert events == ["started", "cleaned up"]


def test_a_shutdown_that_spares_the_leader_releases_the_lock_after_it(loop, client) -> None:
    """Nothing keeps the function's task alive afterwards."""
    tasks = []
    holders = []

    async def lead(_held: object) -> None:
        tasks.append(ref(asyncio.current_task()))
        for task in asyncio.all_tasks() - {asyncio.current_task()}:
            task.cancel()
        with suppress(asyncio.CancelledError):
            await asyncio.sleep(5)

        await asyncio.sleep(1)
        holders.append(await client.holder("n"))

    loop.start(client.run_as_leader("n", lead))
    loop.until(lambda: not loop.tasks, "the call goes on")
    assert holders and holders[0] is not None

    loop.forget_ended_tasks()
    gc.collect()
    assert tasks[0]() is None


def test_a_renewed_lock_does_not_cancel_its_function(loop, client) -> None:
    """The timer for its expiry ends with the function, and does not keep the result alive."""

    async def lead(_held: object) -> set[str]:
        await asyncio.sleep(10)
        return {"done"}

    async def run() -> ref[set[str]]:
        return ref(await client.run_as_leader("n", lead, ttl=3))

    result = loop.run(run())
    loop.forget_ended_tasks()
    gc.collect()

    assert result() is None


def test_a_job_that_catches_its_cancellation_returns_to_the_queue(loop, client) -> None:
    started = []

    async def work(job: object) -> None:
        started.append(job)
        with suppress(asyncio.CancelledError):
            await asyncio.sleep(600)

    queue = client.queue("jobs/", int)
    loop.run(queue.put(1))
    worker = loop.start(queue.work(work))
    loop.until(lambda: started, "the job does not start")

    worker.cancel()
    loop.until(worker.done, "the worker goes on")

    assert loop.run(queue.counts()).waiting == 1


@pytest.mark.parametrize("error", [asyncio.CancelledError, KeyboardInterrupt, SystemExit, OSError])
def test_release_replaces_only_an_ordinary_error(loop, client, error: type[BaseException]) -> None:
    async def fail_without_lock() -> None:
        lock = client.lock("n", ttl=3)
        await lock.acquire()
        try:
            loop.pause(6)
            raise error
        finally:
            await lock.release()

    async def run() -> None:
        with pytest.raises(LockLost if error is OSError else error):
            await fail_without_lock()

    loop.run(run())


def test_a_closed_client_lets_other_tasks_run_between_two_elections(loop, client) -> None:
    """With the program's own handler for SIGTERM, the call needs no task."""

    async def run() -> None:
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, print)
        await client.close()

        before_s = loop.now_s
        assert await client.run_as_leader("n", asyncio.sleep) is None
        assert loop.now_s > before_s

    loop.run(run())


def test_an_eager_callback_can_run_a_shutdown(loop, client) -> None:
    ended = []

    async def on_change(_contents: object) -> None:
        others = asyncio.all_tasks() - {asyncio.current_task()}
        for task in others:
            task.cancel()
        await asyncio.gather(*others, return_exceptions=True)
        ended.append(True)

    async def run() -> None:
        asyncio.get_running_loop().set_task_factory(asyncio.eager_task_factory)
        async with client.mirror(on_change=on_change):
            await asyncio.sleep(600)

    loop.start(run())
    loop.until(lambda: ended, "the shutdown hangs")
