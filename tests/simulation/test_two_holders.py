"""A clock jump excuses two holders of a lock only if it may have shortened the time to live."""

from random import Random
from unittest.mock import Mock

import pytest

from raftudp.client.requests import ClientOperation, Get
from raftudp.client.results import Found, Renewed, Swapped, Value
from raftudp.core.store.commands import PutWithTtl, RenewTtl
from raftudp.core.store.keys.items import Item
from raftudp.simulation.checks.violations import Violation
from raftudp.simulation.clients.clients import CallerEnvironment
from raftudp.simulation.environment.event_queue import EventQueue
from raftudp.simulation.schedules.scripted_cluster import CLUSTER, opened
from raftudp.simulation.users.lockers import LOCK, REST_US, TTL_MS, Locker, Resource

STEP_US = 1_000


class ScriptedLocker(Locker):
    """A client whose requests the test answers, and that never releases the lock."""

    request: ClientOperation | None = None

    def _submit(self, request: ClientOperation) -> None:
        self.request = request
        self._handle = 1

    def _use(self, progress: object) -> None:
        """A use of the resource could pause the client, or release the lock."""

    def answer(self, kind: type, value: Value) -> None:
        """Answer the open request, which must be of this kind, and let the client send the next."""
        assert isinstance(self.request, kind)
        assert self._handle is not None
        self._complete(self._handle, value, CLUSTER)
        self._schedule.run_until(self._schedule.now_us + STEP_US)

    def accept_write(self, token: int) -> None:
        self.answer(PutWithTtl, Swapped(True, token, ""))

    def tell_token(self, token: int) -> None:
        item = Item(LOCK, f"{token} {self.name}".encode(), token)
        self.answer(Get, Found(item, token))


class Contest:
    """Clients that ask for one lock. The first one has just sent its write."""

    def __init__(self) -> None:
        self.schedule = EventQueue()
        self.checks = opened().checks
        self.resource = Resource(self.schedule, self.checks)
        self.first = self._start("first")

    def wait(self, duration_us: int) -> None:
        self.schedule.run_until(self.schedule.now_us + duration_us)

    def jump(self) -> None:
        """Let a server's clock jump."""
        self.checks.note_clock_jump(self.schedule.now_us)
        self.wait(STEP_US)

    def grant_to_second(self) -> None:
        """Give the lock to another client, while the first one still relies on it."""
        second = self._start("second")
        assert self.first.has_lock(1)
        second.accept_write(2)
        second.tell_token(2)

    def _start(self, name: str) -> ScriptedLocker:
        environment = CallerEnvironment(
            ("ss-0:6000",), self.schedule, Random(1), Mock(), None, self.checks
        )
        locker = ScriptedLocker(name, environment, resource=self.resource)
        self.wait(REST_US)
        return locker


def test_a_jump_between_the_write_and_its_answer_excuses_two_holders() -> None:
    contest = Contest()
    contest.jump()
    contest.first.accept_write(1)
    contest.first.tell_token(1)

    contest.grant_to_second()
    assert contest.resource.highest_granted == 2


def test_two_holders_without_a_jump_are_a_violation() -> None:
    contest = Contest()
    contest.first.accept_write(1)
    contest.first.tell_token(1)

    with pytest.raises(Violation, match="first still holds it"):
        contest.grant_to_second()


def test_a_jump_before_the_renewal_that_begins_a_lock_excuses_nothing() -> None:
    """The answer to the write comes too late, so the time to live counts from the renewal."""
    contest = Contest()
    contest.wait(2 * TTL_MS * 1_000)
    contest.jump()
    contest.first.accept_write(1)
    contest.first.tell_token(1)
    contest.first.answer(RenewTtl, Renewed(True, 1, ""))

    with pytest.raises(Violation, match="first still holds it"):
        contest.grant_to_second()
