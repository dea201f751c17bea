"""What happens to each ordinary shape of a leader's function, for each event that must end it.

A row of `TABLE` names a function of leader_shapes.py. A cell has three parts:

1. The stop of the function's service is `done`, is `cut` short by a cancellation, or is `skipped`.
2. The function makes no round of work after the loss (`-`), one round in each of its loops (`1`),
   or `many`.
3. The function ends that many seconds after the loss. An awaited stop takes 2 s.

The time of the loss is that at which the program can first know of it. For a cancelled caller, it
is that of the cancellation. A good cell is `done - 2s`, or `done - 0s` for a plain call. The others
have these causes:

- A stop that is not in `finally` runs either after a cancellation or without one, but not in both.
- After a pause, a task of the function, or its own timeout, can wake before it learns of the loss.
- A loss ends a timed wait, so a loop that works next, without a test, makes one more round.
- A closed client ends a watch, so the stop has begun when the cancellation arrives.
- A function that goes on after its wait is cancelled after a minute, and then each second.

The leaders of `TABLE` are younger than their time to live. Those of `OLD_LEADERS` are older, and
a cell there has each result that occurs at one of several ages. A wait for the loss begins again
when the lock would have expired without its renewals. That changes the order in which the waits
wake. So a wait in another task can come first, and the cancellation then cuts the stop short.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from contextlib import ExitStack

import pytest

from raftudp import AsyncHeld
from raftudp.client.function_task import CLEAN_UP_S, SLOW_END_S
from tests.in_memory_async_client import InMemoryLink
from tests.suites.real_time.client import leader_shapes
from tests.suites.real_time.client.leader_shapes import KEY, ROUND_S, Service
from tests.suites.real_time.client.stepped_loop import PATIENCE_S, SteppedLoop

pytestmark = pytest.mark.every_python

TABLE = """
shape           | outage        | pause         | deleted_key   | closed_client | cancelled_caller

# These functions are cancelled.
loop            | done - 2s     | done - 2s     | done - 2s     | done - 2s     | done - 2s
loop_with_test  | done - 2s     | done - 2s     | done - 2s     | done - 2s     | done - 2s
endless_wait    | done - 2s     | done - 2s     | done - 2s     | done - 2s     | done - 2s
earlier_wait    | done - 2s     | done - 2s     | done - 2s     | done - 2s     | done - 2s
watch           | done - 2s     | done - 2s     | done - 2s     | cut - 0s      | done - 2s
gather_loops    | done - 2s     | done - 2s     | done - 2s     | done - 2s     | done - 2s
group_of_loops  | done - 2s     | done 1 2s     | done - 2s     | done - 2s     | done - 2s
first_completed | done - 2s     | done 1 2s     | done - 2s     | done - 2s     | done - 2s
loop_then_stop  | skipped - 0s  | skipped - 0s  | skipped - 0s  | skipped - 0s  | skipped - 0s

# These functions await the loss. Only their caller cancels them.
wait_finally    | done - 2s     | done - 2s     | done - 2s     | done - 2s     | done - 2s
wait_then_call  | done - 0s     | done - 0s     | done - 0s     | done - 0s     | skipped - 0s
wait_then_await | done - 2s     | done - 2s     | done - 2s     | done - 2s     | skipped - 0s
wait_except     | skipped - 0s  | skipped - 0s  | skipped - 0s  | skipped - 0s  | done - 2s
wait_for_loop   | done - 2s     | done - 2s     | done - 2s     | done - 2s     | done - 2s
timeout_loop    | done - 2s     | done - 2s     | done - 2s     | done - 2s     | done - 2s
timeout_no_test | done - 2s     | done 1 2s     | done - 2s     | done - 2s     | done - 2s
wait_then_work  | done 1 2s     | done 1 2s     | done 1 2s     | done 1 2s     | done - 2s
wait_test_work  | done - 2s     | done - 2s     | done - 2s     | done - 2s     | done - 2s
wait_and_cancel | done - 2s     | done 1 2s     | done - 2s     | done - 2s     | done - 2s
wait_in_group   | cut many 61s  | cut many 61s  | cut many 61s  | cut many 61s  | done - 2s
"""

OLD_LEADERS = """
shape           | deleted_key           | closed_client
loop_with_test  | done - 2s             | done - 2s
wait_finally    | done - 2s             | done - 2s
wait_test_work  | done - 2s             | done - 2s
first_completed | cut - 0s or done - 2s | cut - 0s or done - 2s
"""

LOCK = "leader"
TTL_S = 3
STEADY_S = 1.8
"""How long the function leads before the event. No round is due at the time of a loss then."""
OLD_AGES_S = [STEADY_S + rounds * ROUND_S for rounds in range(2, 8)]

Shape = Callable[[AsyncHeld, Service], Awaitable[None]]


def rows(table: str) -> Iterator[list[str]]:
    for line in table.splitlines():
        if line and not line.startswith("#"):
            yield [cell.strip() for cell in line.split("|")]


def cells(table: str) -> Iterator[tuple[str, str, str]]:
    """The shape, the event and the expected text of each cell."""
    (_, *events), *shapes = rows(table)
    for shape, *texts in shapes:
        for event, text in zip(events, texts, strict=True):
            yield shape, event, text


class Leader:
    """A program that calls `run_as_leader`. Only the first call of its function is observed."""

    def __init__(self, stack: ExitStack, shape: Shape, age_s: float = STEADY_S) -> None:
        self.loop = SteppedLoop(stack)
        self.patch = stack.enter_context(pytest.MonkeyPatch.context())
        self.client = self.loop.new_client()
        self.service = Service(self.client)
        self.shape = shape

        self.held: AsyncHeld | None = None
        self.end_s: float | None = None
        self.is_cancelled = False

        self.loop.run(self.client.put(KEY, "a value for the watch"))
        self.caller = self.loop.start(self.client.run_as_leader(LOCK, self.lead, ttl=TTL_S))
        self.loop.until(lambda: self.held, "the program never leads")
        self.loop.skip(age_s)

    async def lead(self, held: AsyncHeld) -> None:
        if self.held is not None:
            return

        self.held = held
        try:
            await self.shape(held, self.service)
        finally:
            self.end_s = self.loop.now_s

    # ---- events

    def outage(self) -> None:
        self.patch.setattr(InMemoryLink, "_deliver_request", lambda *_: None)

    def pause(self) -> None:
        self.loop.pause(2 * TTL_S)

    def deleted_key(self) -> None:
        other = self.loop.new_client()
        self.loop.start(other.delete(f"raftudp/lock/{LOCK}"))

    def closed_client(self) -> None:
        self.loop.start(self.client.close())

    def cancelled_caller(self) -> None:
        self.is_cancelled = True
        self.caller.cancel()

    # ---- the result

    def cell(self) -> str:
        """Run the program until its function has ended, and describe what has happened."""
        self.loop.until(lambda: self.is_cancelled or self.held.lost.is_set(), "nothing is lost")
        loss_s = self.loop.now_s

        self.loop.until(lambda: self.end_s, "the function never ends", CLEAN_UP_S + PATIENCE_S)
        late_times = {time_s for time_s in self.service.round_times if time_s >= loss_s}
        rounds = {0: "-", 1: "1"}.get(len(late_times), "many")
        return f"{self.service.stop_state} {rounds} {self.end_s - loss_s:.0f}s"


@pytest.mark.parametrize(("shape", "event", "expected"), list(cells(TABLE)))
def test_a_cell_of_the_table(shape: str, event: str, expected: str) -> None:
    with ExitStack() as stack:
        leader = Leader(stack, getattr(leader_shapes, shape))
        getattr(leader, event)()

        assert leader.cell() == expected
        assert not leader.loop.errors


def cell_of_old_leaders(shape: str, event: str) -> str:
    results = set()
    for age_s in OLD_AGES_S:
        with ExitStack() as stack:
            leader = Leader(stack, getattr(leader_shapes, shape), age_s)
            getattr(leader, event)()

            results.add(leader.cell())
            assert not leader.loop.errors

    return " or ".join(sorted(results))


@pytest.mark.parametrize(("shape", "event", "expected"), list(cells(OLD_LEADERS)))
def test_a_cell_of_the_table_of_old_leaders(shape: str, event: str, expected: str) -> None:
    assert cell_of_old_leaders(shape, event) == expected


def test_wait_for_does_not_race_with_the_cancellation() -> None:
    assert cell_of_old_leaders("wait_for_loop", "deleted_key") == "done - 2s"


def test_a_cancelled_caller_cancels_although_the_client_is_closed_next() -> None:
    async def shut_down() -> None:
        leader.cancelled_caller()
        await leader.client.close()

    with ExitStack() as stack:
        leader = Leader(stack, leader_shapes.wait_in_group)
        leader.loop.start(shut_down())

        assert leader.cell() == "done - 2s"


@pytest.mark.parametrize("turns", range(1, 6))
def test_a_caller_that_is_cancelled_just_after_a_loss_leaves_the_stop_alone(turns: int) -> None:
    """For example, a `TaskGroup` cancels it, because the closed client has ended another task."""
    with ExitStack() as stack:
        leader = Leader(stack, leader_shapes.wait_finally)
        leader.closed_client()
        for _ in range(turns):
            leader.loop.turn()
        leader.cancelled_caller()

        assert leader.cell() == "done - 2s"


def test_a_loop_around_the_wait_does_not_stop_the_event_loop() -> None:
    """Otherwise neither SIGTERM nor the cancellation after a minute could end it."""

    async def wait_repeatedly(held: AsyncHeld, service: Service) -> None:
        for _ in range(3):
            await held.lost.wait()
            service.work()

    with ExitStack() as stack:
        leader = Leader(stack, wait_repeatedly)
        leader.outage()
        leader.cell()

        assert len(set(leader.service.round_times)) == 3


async def stops_slowly(_held: AsyncHeld, _service: Service) -> None:
    try:
        await asyncio.Event().wait()
    finally:
        await asyncio.sleep(2 * SLOW_END_S)


@pytest.mark.parametrize(
    ("shape", "cause"),
    [
        (leader_shapes.wait_in_group, "must cancel its own tasks and return"),
        (stops_slowly, "after it was cancelled"),
    ],
)
def test_the_warning_says_why_a_function_may_still_run(
    shape: Shape, cause: str, caplog: pytest.LogCaptureFixture
) -> None:
    with ExitStack() as stack:
        leader = Leader(stack, shape)
        leader.outage()
        leader.loop.skip(TTL_S + SLOW_END_S + 1)

        (warning,) = [text for text in caplog.messages if "still runs" in text]
        assert cause in warning
