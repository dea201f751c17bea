"""`GatewayWorld` has one clock, so the speed of the machine does not decide what is due."""

import asyncio
from contextlib import ExitStack
from pathlib import Path

import pytest

from raftudp.common import clock
from raftudp.gateways.shared import application, log_backlog
from tests.gateways.http.world import GatewayWorld, Served

CENTURY_S = 100 * 365 * 86_400


def readings_s() -> list[float]:
    """The time, in each way in which a gateway reads it without the event loop."""
    return [
        application.time.monotonic(),
        log_backlog.monotonic(),
        clock.monotonic_s(),
        clock.monotonic_us() / 1e6,
        clock.boot_us() / 1e6,
    ]


def test_all_clocks_follow_the_event_loop(world: GatewayWorld) -> None:
    world.pause(60)
    for reading_s in readings_s():
        assert reading_s == pytest.approx(world.loop.time(), abs=1e-5)


def test_other_threads_and_later_tests_have_real_clocks(tmp_path: Path) -> None:
    with ExitStack() as stack:
        world = GatewayWorld(tmp_path, stack)
        world.pause(CENTURY_S)
        assert max(world.run(asyncio.to_thread(readings_s))) < CENTURY_S < min(readings_s())
    assert max(readings_s()) < CENTURY_S


def test_skipped_time_ends_the_wait_for_a_lock(http: Served, world: GatewayWorld) -> None:
    http("POST /v1/locks/job?ttl=600")
    waiting = http.begin("POST /v1/locks/job?wait=50")
    began_s = world.loop.time()
    for _ in range(550):
        world.pause(0.1)
    assert waiting.answer().status == 409
    assert world.loop.time() < began_s + 56
