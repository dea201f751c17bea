"""Random runs send blocks, and really meet the faults of their fragments."""

from collections.abc import Iterator
from itertools import count, islice
from random import Random

import pytest

from raftudp.simulation.checks.violations import Violation
from raftudp.simulation.settings import Fault, Settings, draw_faults
from raftudp.simulation.world import World
from raftudp.system.network.blocks import BlockCutter
from tests.marks import thorough

FAULTS = (Fault.BLOCKS, Fault.LARGE_COMMANDS)
SITUATIONS = (
    "blocks_between_servers",
    "blocks_from_clients",
    "blocks_to_clients",
    "fragments_lost",
    "fragments_doubled",
    "fragments_swapped",
    "blocks_ended",
)


def worlds_with_blocks(*, is_encrypted: bool = False) -> Iterator[World]:
    """The runs of the seeds that have both faults."""
    settings = Settings(seconds=2, faults=FAULTS, is_exhaustive=is_encrypted, uses_keyspace=False)
    worlds = (World(settings, seed) for seed in count())
    return (world for world in worlds if world.drawn_faults.faults == FAULTS)


@pytest.mark.parametrize("is_encrypted", [False, *thorough(True)])
def test_blocks_travel_on_each_kind_of_path_and_meet_each_fault(is_encrypted: bool) -> None:
    missing = list(SITUATIONS)
    for world in islice(worlds_with_blocks(is_encrypted=is_encrypted), 5):
        counts = world.run().counts
        missing = [name for name in missing if not getattr(counts, name)]
        if not missing:
            break

    assert not missing


def test_many_default_runs_have_blocks() -> None:
    drawn = [draw_faults(Settings(), seed, Random(seed)).faults for seed in range(100)]

    assert sum(Fault.BLOCKS in faults for faults in drawn) > 30


def test_a_block_that_is_cut_wrongly_is_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise it would pass for a loss, which Raft repairs."""
    cut = BlockCutter.cut
    monkeypatch.setattr(BlockCutter, "cut", lambda cutter, block: cut(cutter, block)[:-1])

    with pytest.raises(Violation, match="could not join a whole block"):
        next(worlds_with_blocks()).run()
