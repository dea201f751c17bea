"""Answers that arrive late or repeatedly, while the client waits for another one."""

from collections.abc import Callable

import pytest

from raftudp.client import calls
from raftudp.client.requests import Get
from raftudp.client.results import Deleted, Found, Swapped, Written
from raftudp.client.session.roster import AnswerSource
from raftudp.core.store.commands import CompareAndSet, Delete, Put
from raftudp.errors import ClientError
from tests.client.world import CLUSTER, MS, SessionWorld

pytestmark = pytest.mark.thorough

OPERATIONS = 150
DISTURBED_SHARE = 0.1
"""How often something happens before an operation."""


class RepeatingWorld(SessionWorld):
    """Earlier answers arrive again and again, with the process and recovery epoch that they had."""

    def __init__(self, seed: int, repetitions: int) -> None:
        """`repetitions`: how many arrive again with each new answer, before it or after it."""
        super().__init__(seed=seed, loss=0.02, delay_us=(200, 2 * MS))
        self._repetitions = repetitions
        self._earlier: list[tuple[AnswerSource, bytes]] = []

    def _travel_back(self, source: AnswerSource, answer: bytes) -> None:
        self._earlier.append((source, answer))
        super()._travel_back(source, answer)
        for _ in range(self._repetitions):
            super()._travel_back(*self.random.choice(self._earlier))


def restart(world: SessionWorld, number: int) -> None:
    """Restart the process of a replica."""
    world[f"ss-{number % 3}"].restart()


def change_leader(world: SessionWorld, number: int) -> None:
    """Make a replica the leader."""
    world.state.leader = f"ss-{number % 3}"


def recover(world: SessionWorld, number: int) -> None:
    """Recover the cluster, without a loss of data."""
    world.change(cluster=CLUSTER._replace(epoch=number + 2, epoch_id=b"%016d" % number))


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize(
    ("disturb", "repetitions"),
    # After an answer of an older epoch, the client looks for the leader again.
    [(None, 20), (restart, 20), (change_leader, 20), (recover, 2)],
)
def test_no_earlier_answer_completes_an_operation(
    disturb: Callable[[SessionWorld, int], None] | None, repetitions: int, seed: int
) -> None:
    """Each result is that of the operation itself: it has the revision and value that are in the
    store afterwards.
    """
    world = RepeatingWorld(seed, repetitions)
    errors = 0
    for number in range(OPERATIONS):
        if disturb is not None and world.random.random() < DISTURBED_SHARE:
            disturb(world, number)
        key = b"%d" % world.random.randrange(3)
        value = b"%d" % number
        before = world.state.machine.get(key)
        operation = world.random.choice(
            [
                Put(key, value),
                Put(key, value),
                Get(key),
                Get(key),
                Delete(key),
                CompareAndSet(key, None if before is None else before.value, value),
                calls.put(key, value, ttl=5),
            ]
        )
        outcome = world.ask(operation)
        after = world.state.machine.get(key)
        match outcome:
            case Found(item):
                assert item == before == after
            case Deleted(found):
                assert after is None and found is (before is not None)
            case Written(revision) | Swapped(True, revision):
                assert after == (key, value, revision)
            case ClientError():
                errors += 1
            case _:
                raise AssertionError(outcome)
    assert errors < OPERATIONS / 10
