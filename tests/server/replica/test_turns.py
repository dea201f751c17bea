"""Callers take turns, queues have limits, and work that nobody waits for is dropped."""

from itertools import count

from raftudp.core.store.work import Stepwise
from raftudp.limits import REPEATED_WITHIN_US, SMALL_WORK, WAITING_PER_CALLER_DIVISOR
from raftudp.server.replica.scheduling.budget import WorkBudget
from raftudp.server.replica.scheduling.turns import WorkQueues

ROOM = 400
STEP = 64


class Jobs:
    """Jobs that only count their work."""

    def __init__(self) -> None:
        self.budget = WorkBudget(0)
        self.turns = WorkQueues(self.budget, ROOM)
        self.work: dict[str, int] = {}
        self.ended: list[str] = []
        self.dropped: list[str] = []

    def add(self, caller: str, name: str, work: int = STEP, now_us: int = 0, size: int = 1) -> bool:
        def steps() -> Stepwise[int]:
            yield work
            for _ in range(work // STEP):
                self.work[name] = self.work.get(name, 0) + STEP
                yield STEP
            self.ended.append(name)
            return 0

        return self.turns.add(
            caller, name, steps(), now_us, size=size, on_drop=lambda: self.dropped.append(name)
        )

    def run_until(self, name: str, now_us: int = 0) -> int:
        """Returns all work up to the end of this job."""
        work = 0
        while name not in self.ended:
            assert self.turns
            work += self.turns.run(SMALL_WORK, now_us)
        return work


def test_callers_get_equal_parts_however_much_they_ask() -> None:
    """One has fifty jobs, the other has one."""
    jobs = Jobs()
    for number in range(50):
        jobs.add("many", f"many {number}", 6_400)
    jobs.add("one", "one", 64_000)
    jobs.run_until("one")
    assert 9 <= len(jobs.ended) - 1 <= 10


def test_a_small_job_waits_for_one_turn_of_each_other_caller() -> None:
    """Also if they have been busy for long."""
    jobs = Jobs()
    for number in range(10):
        jobs.add(f"caller {number}", f"long {number}", 1_000_000)
    jobs.turns.run(100_000, 0)
    jobs.add("new", "small")
    assert jobs.run_until("small") <= 12 * SMALL_WORK


def test_a_small_job_overtakes_the_long_ones_of_its_own_caller() -> None:
    """A gateway asks for many users."""
    jobs = Jobs()
    for name, work in (("long", 100_000), ("longer", 200_000), ("small", STEP)):
        jobs.add("gateway", name, work)
    assert jobs.run_until("small") <= 4 * SMALL_WORK
    jobs.run_until("longer")
    assert jobs.ended == ["small", "long", "longer"]


def test_small_jobs_one_after_the_other_do_not_stop_a_long_one() -> None:
    """Their caller has a new queue each time."""
    jobs = Jobs()
    jobs.add("patient", "long", 6_400)
    for number in range(1_000):
        jobs.add("hasty", f"small {number}")
        jobs.turns.run(1, 0)
        jobs.turns.run(1, 0)
    assert "long" in jobs.ended


def test_a_run_ends_with_the_step_that_reaches_its_allowance() -> None:
    """Without an allowance nothing is done."""
    jobs = Jobs()
    jobs.add("a", "long", 100_000)
    assert jobs.turns.run(0, 0) == 0
    assert 1_000 <= jobs.turns.run(1_000, 0) < 1_000 + STEP


def test_one_caller_cannot_take_all_room() -> None:
    """When the room is full, a reserve is left for callers who have nothing waiting."""
    jobs = Jobs()
    numbers = count()

    def fill(caller: str) -> int:
        return sum(jobs.add(caller, f"job {next(numbers)}") for _ in range(ROOM))

    callers = range(WAITING_PER_CALLER_DIVISOR)
    assert {fill(f"busy {number}") for number in callers} == {ROOM // WAITING_PER_CALLER_DIVISOR}
    assert fill("late") == 1
    assert sum(jobs.add(f"new {number}", f"new {number}") for number in range(ROOM)) == 199
    assert jobs.budget.dropped == 6 * ROOM - len(jobs.turns)
    jobs.turns.run(10**9, 0)
    assert fill("busy 0") == ROOM // WAITING_PER_CALLER_DIVISOR


def test_a_job_may_be_larger_than_the_room_of_its_caller() -> None:
    """Otherwise it would never be done."""
    jobs = Jobs()
    assert jobs.add("a", "large", size=ROOM)
    assert not jobs.add("a", "small")


def test_a_repetition_joins_its_job_and_keeps_it() -> None:
    """The work is done once. A job that was not repeated is dropped, also after it has begun."""
    jobs = Jobs()
    jobs.add("a", "repeated", 64_000, size=ROOM // 2)
    jobs.add("b", "abandoned", 64_000)
    jobs.turns.run(10_000, REPEATED_WITHIN_US)
    assert jobs.add("a", "repeated", 64_000, REPEATED_WITHIN_US)
    assert (len(jobs.turns), jobs.dropped) == (2, [])
    begun = jobs.work["abandoned"]
    jobs.run_until("repeated", REPEATED_WITHIN_US + 1)
    assert jobs.work == {"repeated": 64_000, "abandoned": begun}
    assert (len(jobs.turns), jobs.dropped, jobs.budget.dropped) == (0, ["abandoned"], 1)
    assert jobs.budget.longest_wait.value == REPEATED_WITHIN_US + 1


def test_clearing_drops_all_jobs_and_frees_their_room() -> None:
    """Their callers can ask again."""
    jobs = Jobs()
    jobs.add("a", "first", size=2 * ROOM)
    jobs.turns.clear()
    assert (jobs.turns.run(1_000, 0), jobs.dropped) == (0, ["first"])
    assert jobs.add("a", "first")


def test_a_small_job_ends_in_its_first_turn() -> None:
    """Also if little is left of the allowance. Otherwise it would wait for all others again."""
    jobs = Jobs()
    jobs.add("small", "small", SMALL_WORK)
    jobs.turns.run(1, 0)
    assert jobs.ended == ["small"]
