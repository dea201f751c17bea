"""Mistakes in users' own state machines are found, each by its check."""

import sys
from collections.abc import Iterator
from itertools import count
from pathlib import Path

import pytest
from click.testing import CliRunner

from raftudp.cli.hash_order import hash_order_problem
from raftudp.cli.simulate import simulate
from raftudp.client.requests import AskMachine
from raftudp.client.results import Replied
from raftudp.core.store.commands import Call, CallStatus
from raftudp.simulation.checks.violations import Violation
from raftudp.simulation.clients.clients import CallOutcome, Done
from raftudp.simulation.servers.tested_machine import find_tested_machine
from raftudp.simulation.settings import Fault, Settings
from raftudp.simulation.state_machines.machine_replay import MachineReplay
from raftudp.simulation.state_machines.machine_trial import try_machine
from raftudp.simulation.world import World
from tests.simulation.counter_machine import Counter

NUMBERS: Iterator[int] = count()


class Differs(Counter):
    """Depends on more than the commands."""

    def apply(self, command: bytes) -> bytes:
        """Add another number on each replica."""
        self.total += next(NUMBERS)
        return super().apply(command)


class AnswersDiffer(Counter):
    """Only the results differ."""

    def apply(self, command: bytes) -> bytes:
        """Add a number."""
        return super().apply(command) + b" %d" % next(NUMBERS)


class HalfDone(Counter):
    """Changes before it checks."""

    def apply(self, command: bytes) -> bytes:
        """Count the command, and refuse it then."""
        self.total += 1
        return super().apply(command)


class Fails(Counter):
    """Has a bug."""

    def apply(self, command: bytes) -> bytes:
        """Divide by zero sometimes."""
        return b"%d" % (1 // int(command)) + super().apply(command)


class ReadChanges(Counter):
    """Counts queries."""

    def read(self, query: bytes) -> bytes:
        """Change the state."""
        self.total += 1
        return super().read(query)


class Forgets(Counter):
    """Loads less than it saves."""

    def load(self, data: bytes) -> None:
        """Forget the last digit."""
        self.total = int(data[:-1] or b"0")


class CannotLoad(Counter):
    """Fails with a state that is not the first one."""

    def load(self, data: bytes) -> None:
        """Expect a single digit."""
        self.total = {b"0": 0}[data]


def run(machine: type[Counter], seed: int = 1, faults: tuple[Fault, ...] = ()) -> World:
    """Run a short simulation."""
    settings = Settings(
        seconds=3, faults=faults, machine=f"{__name__}:{machine.__name__}", is_exhaustive=False
    )
    world = World(settings, seed)
    world.run()
    return world


def test_a_correct_machine_passes_with_faults() -> None:
    """With snapshots, lost data, disks and encryption."""
    for seed in range(4):
        run(
            Counter,
            seed,
            (
                Fault.AMNESIA,
                Fault.COMPACTION,
                Fault.DISKS,
                Fault.DOUBLING,
                Fault.LOSS,
                Fault.PAUSES,
            ),
        )


@pytest.mark.parametrize(
    ("machine", "check"),
    [
        (Differs, "deterministic"),
        (AnswersDiffer, "deterministic"),
        (HalfDone, "half-done change"),
        (Fails, "exception"),
        (ReadChanges, "deterministic"),
        (Forgets, "save and load"),
        (CannotLoad, "machine"),
    ],
)
def test_each_mistake_is_found(machine: type[Counter], check: str) -> None:
    """Without any fault of the network or of a replica."""
    with pytest.raises(Violation) as caught:
        run(machine)
    assert caught.value.check == check


class LoadsNothing(Counter):
    """Its replicas differ if one of them loads a snapshot."""

    def load(self, data: bytes) -> None:
        """Ignore the data."""


class SavesTooLittle(Counter):
    """Its saved states are equal, and later results are not."""

    def __init__(self) -> None:
        super().__init__()
        self.count = 0

    def apply(self, command: bytes) -> bytes:
        """Answer with a number that is not saved."""
        self.count += 1
        return b"%d" % self.count


class ReturnsNothing(Counter):
    """Lacks a `return`."""

    def apply(self, command: bytes) -> bytes:
        """Add a number."""
        super().apply(b"1")
        return None


class StatesDiffer(Counter):
    """Only the states differ."""

    def apply(self, command: bytes) -> bytes:
        """Add another number in each object."""
        self.total += next(NUMBERS)
        return command


@pytest.mark.parametrize(
    ("machine", "told"),
    [
        (StatesDiffer, "deterministic: StatesDiffer.apply(b'6') led to another state in another"),
        (LoadsNothing, "save and load: LoadsNothing saves another state after it loaded one: "),
        (SavesTooLittle, "save and load: SavesTooLittle.apply(b'"),
        (ReturnsNothing, "exception: ReturnsNothing.apply(b'6') returned None instead of bytes"),
        (Fails, "exception: Fails.apply(b'0') raised ZeroDivisionError: "),
        (Differs, "deterministic: Differs.apply(b'6') had another result in another object"),
        (AnswersDiffer, "deterministic: AnswersDiffer.apply(b'6') had another result in another"),
        (HalfDone, "half-done change: HalfDone.apply(b'7') changed the state before it raised"),
        (CannotLoad, "machine: CannotLoad.load failed with KeyError"),
    ],
)
def test_most_mistakes_are_found_without_a_cluster(machine: type[Counter], told: str) -> None:
    """The text names the method, and what differed."""
    with pytest.raises(Violation) as caught:
        try_machine(find_tested_machine(f"{__name__}:{machine.__name__}"))
    assert told in str(caught.value)


def answered(operation: Call | AskMachine, data: bytes, revision: int, before: int = 0) -> Done:
    """An operation that ran while the entries after `before` and up to 2 were committed."""
    value = Replied(data, CallStatus.DONE, revision)
    return Done("client", operation, CallOutcome.DONE, value, 0, 1, before, 2, None)


@pytest.mark.parametrize(
    ("machine", "done", "told"),
    [
        (Counter, [answered(Call(b"1"), b"2", 1)], "result: "),
        (Counter, [answered(Call(b"1"), b"1", 1, before=1)], "real time: "),
        (Counter, [answered(Call(b"1"), b"1", 1) for _ in range(2)], "exactly once: "),
        (Counter, [answered(AskMachine(b"a"), b"a1", 1, before=2)], "stale read: "),
        (Counter, [answered(AskMachine(b"a"), b"a1", 2)], "read: Counter.read(b'a') was answered"),
        (ReadChanges, [answered(AskMachine(b"a"), b"a3", 2)], "read(b'a') changed the state"),
    ],
)
def test_an_answer_that_the_log_does_not_explain_is_found(
    machine: type[Counter], done: list[Done], told: str
) -> None:
    """The log adds 1 twice. The right answers pass."""
    log = {1: b"1", 2: b"1"}
    right = [answered(Call(b"1"), b"2", 2, before=1), answered(AskMachine(b"a"), b"a1", 1)]
    MachineReplay(find_tested_machine(f"{__name__}:Counter")).check(log, right)
    with pytest.raises(Violation) as caught:
        MachineReplay(find_tested_machine(f"{__name__}:{machine.__name__}")).check(log, done)
    assert told in str(caught.value)


def test_a_mistake_is_told_shortly() -> None:
    """In one line. If it needs a cluster, with the command that runs this cluster again."""
    ended = CliRunner().invoke(simulate, ["--machine", f"{__name__}:{LoadsNothing.__name__}"])
    assert ended.exit_code == 1
    assert ended.stderr.startswith("save and load: ") and ended.stderr.count("\n") == 1
    machine = f"{__name__}:{ReadChanges.__name__}"
    ended = CliRunner().invoke(simulate, ["--machine", machine, "--seconds", "3", "--jobs", "1"])
    assert ended.exit_code == 1
    reason, _, command = ended.stderr.splitlines()[-3:]
    assert reason.startswith("seed 0: violation: deterministic: the state machine differs")
    assert command.startswith("raftudp simulate --replay 0 --seconds 3 --machine ")


SET = """
from tests.simulation.counter_machine import Counter

class Words(Counter):
    def save(self): return repr({b"a", b"b", b"c", b"d", b"e"}).encode()
    def load(self, data): pass
"""


LOGS = """
import logging
from datetime import datetime
from tests.simulation.counter_machine import Counter

class Words(Counter):
    def apply(self, command):
        print(datetime.now())
        logging.warning("%s", datetime.now())
        return super().apply(command)

    @staticmethod
    def random_command(random):
        return random.choice(list({b"1", b"2", b"3", b"4", b"5"}))
"""
CLOCK = """
from datetime import datetime
from tests.simulation.counter_machine import Counter

class Words(Counter):
    def apply(self, command): return datetime.now().isoformat().encode()
"""
BYTEARRAYS = """
from tests.simulation.counter_machine import Counter

class Words(Counter):
    @staticmethod
    def random_command(random): return bytearray(Counter.random_command(random))
"""
TWO_WORDS = """
import os
from tests.simulation.counter_machine import Counter

class Words(Counter):
    def save(self): return b"b a" if os.environ["PYTHONHASHSEED"] == "6" else b"a b"
    def load(self, data): pass
"""
"""It stands for a set whose order is the same with most hash seeds."""


@pytest.fixture
def words(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The file of the class `words:Words`."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", list(sys.path))
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parents[2]))
    return tmp_path / "words.py"


def test_the_order_of_a_set_is_found(words: Path) -> None:
    """It is the same on all simulated replicas, so this needs several processes."""
    words.write_text(SET)
    ended = CliRunner().invoke(simulate, ["--machine", "words:Words", "--seeds", "1"])
    assert ended.exit_code == 1
    assert "words:Words differs between two processes" in ended.stderr


def test_a_rare_order_is_found(words: Path) -> None:
    words.write_text(TWO_WORDS)
    assert "Sort each set" in hash_order_problem("words:Words")


def test_a_failure_with_one_hash_seed_is_found(words: Path) -> None:
    words.write_text(f"{LOGS}\nimport os\nassert os.environ['PYTHONHASHSEED'] != '2'")
    problem = hash_order_problem("words:Words")
    assert "PYTHONHASHSEED=2: the process has failed" in problem and "AssertionError" in problem


def test_the_clock_is_not_taken_for_a_set(words: Path) -> None:
    words.write_text(CLOCK)
    problem = hash_order_problem("words:Words")
    assert "the clock or random numbers" in problem and "Sort" not in problem


def test_only_results_and_states_are_compared(words: Path) -> None:
    """The class logs the time, and draws its commands from a set."""
    words.write_text(LOGS)
    assert hash_order_problem("words:Words") is None


def test_a_random_command_may_be_a_bytearray(words: Path) -> None:
    # The module has its own name, because another test may have imported `words`.
    words.with_name("arrays.py").write_text(BYTEARRAYS)
    options = ["--machine", "arrays:Words", "--seeds", "1", "--seconds", "1", "--faults", "loss"]

    ended = CliRunner().invoke(simulate, options)

    assert ended.exit_code == 0, ended.stderr


def test_a_machine_needs_commands_for_tests(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The error says what to add."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", list(sys.path))
    monkeypatch.setattr(Counter, "random_command", None)
    ended = CliRunner().invoke(simulate, ["--machine", f"{__name__}:Counter"])
    assert ended.exit_code == 2
    assert "has no static method random_command; add one" in ended.stderr
