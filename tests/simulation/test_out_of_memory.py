"""Commands that raise MemoryError are skipped on all replicas or on none, under all faults."""

from collections.abc import Callable
from contextlib import suppress
from random import Random

import pytest

from raftudp.client.requests import Administer
from raftudp.core.consensus import skipping
from raftudp.core.consensus.state import State
from raftudp.core.consensus.vocabulary import EntryKind
from raftudp.core.store.commands import CallAnswer
from raftudp.core.store.user_machine.own_machine import OwnMachine
from raftudp.errors import ClientError
from raftudp.formats.wire.admin_messages import SkipCommand
from raftudp.simulation.checks.violations import Violation
from raftudp.simulation.settings import Fault, Settings
from raftudp.simulation.users.operators import Operator
from raftudp.simulation.world import World
from tests.simulation.counter_machine import Counter

FAULTS = (
    Fault.AMNESIA,
    Fault.COMPACTION,
    Fault.DELAY,
    Fault.DISKS,
    Fault.LOSS,
    Fault.PARTITIONS,
    Fault.TRANSFERS,
)
SECONDS = 4


class Hungry(Counter):
    """Runs out of memory in the middle of a command."""

    fails_next = False

    def apply(self, command: bytes) -> bytes:
        """Add a number."""
        if Hungry.fails_next:
            self.total += 1_000
            raise MemoryError
        return super().apply(command)


def run(seed: int, fails: Callable[[bytes], bool], *, has_administrator: bool = False) -> int:
    """Run a cluster in which `fails` decides about each attempt to execute a command. Without an
    administrator, there is enough memory after the faults. Returns the number of SKIP entries.
    """
    machine = f"{__name__}:Hungry"
    world = World(
        Settings(seconds=SECONDS, faults=FAULTS, machine=machine, is_exhaustive=False), seed
    )
    apply = OwnMachine.apply

    def apply_or_fail(self: OwnMachine, command: bytes) -> CallAnswer:
        self.read(b"")  # replays the journal, which is not to fail
        is_short = has_administrator or world.schedule.now_us < (SECONDS + 1) * 1_000_000
        Hungry.fails_next = is_short and fails(command)
        try:
            return apply(self, command)
        finally:
            Hungry.fails_next = False

    def patrol() -> None:
        world.schedule.at(world.schedule.now_us + 500_000, patrol)
        index = max((one.replica.machine_stopped_at for one in world.pods.running()), default=0)

        def skip(operator: Operator) -> None:
            with suppress(ClientError):
                operator._administer(Administer(None, SkipCommand(index)), 2)

        if index and not world.administrators.running:
            world.administrators.start_operator(skip)

    if has_administrator:
        patrol()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(OwnMachine, "apply", apply_or_fail)
        world.run()
    return sum(entry.kind is EntryKind.SKIP for entry in world.checks.committed)


def run_with_random_failures(seed: int) -> int:
    """Each replica fails at other commands."""
    random = Random(seed)
    return run(seed, lambda _: random.random() < 0.04)


def test_replicas_with_enough_memory_skip_too(monkeypatch: pytest.MonkeyPatch) -> None:
    """All answers and states are those of one machine that never saw the skipped commands. No
    replica has to start empty for this.
    """
    monkeypatch.setattr(skipping, "has_applied_skipped", _never_applied)
    assert sum(run_with_random_failures(seed) for seed in range(6)) > 0


def test_a_command_that_fails_everywhere_ends_no_cluster() -> None:
    """An administrator skips what a new leader may not."""
    assert sum(run(seed, b"9".__eq__, has_administrator=True) for seed in range(4)) > 0


_has_applied_skipped = skipping.has_applied_skipped


def _never_applied(state: State) -> bool:
    if _has_applied_skipped(state):
        raise Violation("skip", f"{state.identity} executed a command that was skipped")
    return False


def test_skipping_commands_of_earlier_terms_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    """An earlier leader may have executed them."""
    monkeypatch.setattr(skipping, "has_applied_skipped", _never_applied)
    monkeypatch.setattr(skipping, "may_decide", skipping.is_undecided)
    with pytest.raises(Violation):
        list(map(run_with_random_failures, range(40)))
