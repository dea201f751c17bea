"""Guessers are slowed down, and real users get through. The clock moves only when a test says."""

import asyncio
import hashlib
from collections.abc import Iterable

import pytest

from raftudp.gateways.shared import password_checks
from raftudp.gateways.shared.access.passwords import Password
from raftudp.gateways.shared.password_checks import (
    FREE_FAILURES,
    PAUSE_S,
    REMEMBERED_S,
    WAIT_S_MAXIMUM,
    WAITING_MAXIMUM,
    AttemptSource,
    PasswordChecks,
)
from raftudp.gateways.shared.responses import HttpError
from tests.gateways.http.world import GatewayWorld

RIGHT = b"right"
PASSWORD = Password(b"", hashlib.sha256(RIGHT).digest(), is_plain=False)


class Callers:
    """Attempts for one user. The slow hash is a quick one, which runs in the event loop."""

    def __init__(self, world: GatewayWorld, monkeypatch: pytest.MonkeyPatch) -> None:
        self.world = world
        self.checks = PasswordChecks()
        self.hashed: list[bytes] = []
        self._tasks: list[asyncio.Task[bool]] = []
        world.loop.time = lambda: world.skipped_s
        monkeypatch.setattr(password_checks, "slow_hash", self._hash)
        monkeypatch.setattr(world.loop, "run_in_executor", self._soon)
        world.stack.callback(self._end)

    def _hash(self, text: bytes, _salt: bytes) -> bytes:
        self.hashed.append(text)
        return hashlib.sha256(text).digest()

    def _soon(self, _pool: None, work: object, *arguments: bytes) -> asyncio.Task[bytes]:
        return self.world.loop.create_task(asyncio.sleep(0, work(*arguments)))

    def _end(self) -> None:
        for task in self._tasks:
            task.cancel()
        self.settle()

    def begin(self, text: bytes, address: str = "a", port: int = 0) -> asyncio.Task[bool]:
        work = self.checks.verify(PASSWORD, text, AttemptSource(address, port, lambda: True))
        self._tasks.append(self.world.loop.create_task(work))
        return self._tasks[-1]

    def guess(self, ports: Iterable[int]) -> list[asyncio.Task[bool]]:
        return [self.begin(b"guess %d" % len(self._tasks), port=port) for port in ports]

    def settle(self, pauses: int = 0, turns: int = 200) -> None:
        async def run() -> None:
            for _ in range(turns):
                await asyncio.sleep(0)

        self.world.run(run())
        for _ in range(pauses):
            self.world.skip(PAUSE_S)
            self.world.run(run())


@pytest.fixture
def callers(world: GatewayWorld, monkeypatch: pytest.MonkeyPatch) -> Callers:
    return Callers(world, monkeypatch)


@pytest.mark.parametrize("addresses", [1, 1_000])
def test_a_thousand_logins_cost_few_hashes(callers: Callers, addresses: int) -> None:
    """None of them waits for the clock."""
    tasks = [callers.begin(RIGHT, str(port % addresses), port) for port in range(1_000)]
    callers.settle(turns=2_000)
    assert all(task.result() for task in tasks) and len(callers.hashed) <= 2


def test_a_hash_that_is_finished_at_once(callers: Callers, monkeypatch: pytest.MonkeyPatch) -> None:
    """A thread can finish before the event loop goes on. Python 3.15 then gives a done future."""
    done = callers.world.loop.create_future()
    done.set_result(PASSWORD.secret)
    monkeypatch.setattr(callers.world.loop, "run_in_executor", lambda *_: done)
    attempt = callers.begin(RIGHT)
    callers.settle()
    assert attempt.result()


def test_a_right_password_that_is_forgotten_at_once(
    callers: Callers, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The timer of an earlier hash can end in the iteration in which this one finishes."""
    monkeypatch.setattr(
        callers.world.loop,
        "call_later",
        lambda _s, end, *rest: end(*rest) if rest[0] is PASSWORD else None,
    )
    attempt = callers.begin(RIGHT)
    callers.settle()
    assert attempt.result()


def test_an_address_is_slowed_down_and_others_are_not(callers: Callers) -> None:
    """More connections don't help it. After some time, nothing is left of it."""
    guesses = callers.guess(range(20))
    callers.settle()
    assert len(callers.hashed) == FREE_FAILURES
    callers.settle(pauses=3)
    assert len(callers.hashed) == FREE_FAILURES + 3
    real = callers.begin(RIGHT, "b")
    callers.settle()
    assert real.result()
    callers.settle(pauses=12)
    assert not any(task.result() for task in guesses)
    callers.world.skip(REMEMBERED_S)
    callers.begin(b"late", "c")
    callers.settle()
    checks = callers.checks
    assert not (checks._queues or checks._recent) and len(checks._due_s) == len(checks._failed) == 1


def test_a_guesser_learns_nothing_from_giving_up_early(callers: Callers) -> None:
    """A password that was right a moment ago is accepted quickly, but not after failures."""
    callers.begin(RIGHT, "b")
    callers.settle()
    for port in range(FREE_FAILURES):
        (task,) = callers.guess([port])
        callers.world.loop.call_soon(task.cancel)
        callers.settle()
        assert task.cancelled()
    lucky = callers.begin(RIGHT, port=100)
    callers.settle()
    assert not lucky.done()
    callers.settle(pauses=1)
    assert lucky.result()


def test_a_real_user_passes_guessers_at_its_own_address(callers: Callers) -> None:
    """So do many at once, although new guesses follow. The guesses get 429 in the end."""
    guesses = callers.guess(range(50))
    callers.settle()
    real = [callers.begin(RIGHT, port=port) for port in range(100, 120)]
    callers.settle(pauses=1)
    callers.guess(range(200, 210))
    callers.settle(pauses=1)
    assert all(task.result() for task in real)
    callers.settle(pauses=int(WAIT_S_MAXIMUM / PAUSE_S))
    assert sum(isinstance(task.exception(), HttpError) for task in guesses) > 25


def test_callers_that_give_up_leave_the_queue_free(callers: Callers) -> None:
    """Also one that does so just when it gets its turn."""
    first, second, third = (callers.begin(RIGHT, port=port) for port in range(3))
    leave = password_checks._Queue._leave

    def leave_and_cancel(queue: password_checks._Queue) -> None:
        leave(queue)
        if queue.length == 3:
            second.cancel()

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(password_checks._Queue, "_leave", leave_and_cancel)
        callers.settle()
    assert first.result() and second.cancelled() and third.result()


def test_a_flood_on_one_connection_is_refused(callers: Callers) -> None:
    """Otherwise it would keep the gateway's places for calls."""
    tasks = callers.guess([0] * 50)
    callers.settle()
    refused = [task for task in tasks if isinstance(task.exception(), HttpError)]
    assert len(refused) == 50 - 1 - WAITING_MAXIMUM


def test_programs_with_one_outdated_password_are_one_guess(callers: Callers) -> None:
    """They don't delay a program at their address that has the new one."""
    for port in range(50):
        callers.begin(b"old", port=port)
    real = callers.begin(RIGHT, port=100)
    callers.settle()
    assert real.result() and callers.hashed == [b"old", RIGHT]
