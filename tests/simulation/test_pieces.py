"""Random runs really meet the situations in which an entry is incomplete."""

from itertools import count, islice
from random import Random

import pytest

from raftudp.simulation.environment.event_queue import EventQueue
from raftudp.simulation.runner import Report
from raftudp.simulation.servers.path_sizes import PathSizes
from raftudp.simulation.settings import BODY_BYTES, Fault, Settings, draw_faults
from raftudp.simulation.world import World

FAULTS = (Fault.BURSTS, Fault.COMPACTION, Fault.DATAGRAM_SIZES, Fault.INTERRUPTED_ENTRIES)
SITUATIONS = (
    "large_entries",
    "piece_runs",
    "crashes_with_pieces",
    "terms_with_pieces",
    "snapshots_with_pieces",
    "pieces_of_other_terms",
    "pieces_of_other_sizes",
    "too_large",
)


@pytest.mark.release
def test_each_interruption_of_an_entry_occurs() -> None:
    """A fault that no longer meets its moment would let all runs pass."""
    settings = Settings(seconds=6, faults=FAULTS, is_exhaustive=False, uses_keyspace=False)
    seeds = (seed for seed in count() if draws_all(settings, seed))
    report = Report()
    for seed in islice(seeds, 30):
        report.add(World(settings, seed).run())
        missing = [name for name in SITUATIONS if not getattr(report.total, name)]
        if not missing:
            break
    assert not missing


def draws_all(settings: Settings, seed: int) -> bool:
    """Whether the seed has all faults, and causes them often."""
    drawn = draw_faults(settings, seed, Random(seed * 1_000 + settings.servers))
    return drawn.faults == FAULTS and drawn.interval_us <= 300_000


def test_a_sender_learns_late_that_its_path_has_shrunk() -> None:
    """Meanwhile its datagrams are dropped. The other direction has a size of its own."""
    schedule = EventQueue()
    told = []
    sizes = PathSizes(schedule, Random(0), len, lambda *path: told.append(path))
    sizes.resize("a", "b", 2_000, 0)
    schedule.run_until(1)
    sizes.resize("a", "b", 1_000, 500)
    assert sizes.carries("a", "b", bytes(1_000)) and not sizes.carries("a", "b", bytes(1_001))
    assert (sizes.known_bytes("a", "b"), sizes.known_bytes("b", "a")) == (2_000, BODY_BYTES)
    schedule.run_until(1_000)
    assert sizes.known_bytes("a", "b") == 1_000 and told == [("a", "b")] * 2
