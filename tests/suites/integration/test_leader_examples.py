"""The manual's `async def` functions for `run_as_leader` stop their work when they must."""

import re
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from raftudp import Client, LocalCluster
from tests.suites.integration.recipes import Program, Start, paused
from tests.suites.manual import block

pytest_plugins = ["raftudp.testing"]

SCHEDULER = block("guides/python/asyncio.md", "# async_scheduler.py").text
SAFE_WAYS = block("reference/locks.md", "consumer.run()").text
TIMED_WAIT = block("reference/locks.md", "send_reminders").text

LOCK = "scheduler"
LOSSES = ["outage", "deleted key"]


@pytest.fixture
def client(raftudp_client: Client) -> Client:
    return raftudp_client


@contextmanager
def lost_lock(loss: str, client: Client, cluster: LocalCluster) -> Iterator[None]:
    """Make the leader lose its lock. An outage lasts until the end of the block."""
    if loss == "outage":
        with paused(cluster):
            yield
    else:
        client.delete(f"raftudp/lock/{LOCK}")
        yield


# ---- the scheduler of the guide


LONG_JOBS = """
import asyncio, time

async def awaiting_job():
    print("job started")
    try:
        await asyncio.sleep(600)
    finally:
        print("job ended")

def blocking_job():
    print("job started")
    time.sleep(600)
    print("job ended")
"""


def with_long_job(program: str) -> str:
    """The program with a job of the same kind that is still running when its leader must stop."""
    call = "await awaiting_job()" if "async def tick" in program else "blocking_job()"
    return LONG_JOBS + program.replace('print("tick")', call)


def hand_over(start: Start, path: Path, program: str) -> Program:
    """Send SIGTERM to a leader during its job. Return it when the next leader's job has started."""
    path.write_text(with_long_job(program))
    leader = start(f"python {path.name}")
    leader.expect("job started")

    standby = start(f"python {path.name}")
    leader.terminate()
    standby.expect("job started")
    return leader


def test_the_schedulers_job_ends_before_that_of_the_next_leader_starts(
    start: Start, tmp_path: Path
) -> None:
    leader = hand_over(start, tmp_path / "long_job.py", SCHEDULER)

    assert "job ended" in leader.output
    assert leader.wait() == 0


def test_a_plain_job_goes_on_beside_the_next_leader(start: Start, tmp_path: Path) -> None:
    """The guide warns of this."""
    program = SCHEDULER.replace("async def tick", "def tick")
    leader = hand_over(start, tmp_path / "long_job.py", program)

    assert "job ended" not in leader.output
    assert leader.poll() is None


@pytest.mark.parametrize("loss", LOSSES)
def test_the_schedulers_job_ends_with_the_lock(
    start: Start, client: Client, raftudp_shared_cluster: LocalCluster, tmp_path: Path, loss: str
) -> None:
    (tmp_path / "long_job.py").write_text(with_long_job(SCHEDULER))
    leader = start("python long_job.py")
    leader.expect("job started")

    with lost_lock(loss, client, raftudp_shared_cluster):
        leader.expect("job ended")

    leader.expect("job started", times=2)
    assert leader.stop() == 0


# ---- the functions of the reference


WEBSHOP = """
import asyncio

class Service:
    held = None

    def start(self):
        print("working")

    async def run(self):
        print("working")
        await asyncio.Future()

    async def stop(self):
        await asyncio.sleep(0.2)
        print("stopped")

consumer = server = Service()

async def send_reminders():
    print("too late" if Service.held.lost.is_set() else "working")
"""
MAIN = """
import asyncio, webshop
from raftudp import AsyncClient

async def lead(held):
    webshop.Service.held = held
    try:
        await {function}(held)
    finally:
        print("ended")

async def main():
    async with AsyncClient() as client:
        await client.run_as_leader({lock!r}, lead, ttl=3)

asyncio.run(main())
"""


@pytest.mark.parametrize("loss", LOSSES)
@pytest.mark.parametrize(
    ("example", "function", "end"),
    [
        pytest.param(SAFE_WAYS, "consume", "stopped\nended", id="consume"),
        pytest.param(SAFE_WAYS, "serve", "stopped\nended", id="serve"),
        pytest.param(TIMED_WAIT, "remind", "ended", id="remind"),
    ],
)
def test_a_function_of_the_reference_stops_at_a_loss_and_at_sigterm(
    start: Start,
    client: Client,
    raftudp_shared_cluster: LocalCluster,
    tmp_path: Path,
    *,
    example: str,
    function: str,
    end: str,
    loss: str,
) -> None:
    (tmp_path / "webshop.py").write_text(WEBSHOP)
    (tmp_path / "leader.py").write_text(example + MAIN.format(function=function, lock=LOCK))
    leader = start("python leader.py")
    leader.expect("working")

    with lost_lock(loss, client, raftudp_shared_cluster):
        leader.expect("ended")

    leader.expect("(?s)ended.*working")
    assert leader.stop() == 0

    assert leader.output.count(end) == leader.output.count("ended") >= 2
    assert not re.search("too late|still runs|Traceback", leader.output)
    assert client.holder(LOCK) is None
