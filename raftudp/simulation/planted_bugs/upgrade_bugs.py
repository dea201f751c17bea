"""Planted bugs in feature levels."""

from __future__ import annotations

from typing import Final

from raftudp.consensus import levels
from raftudp.consensus.inputs import LevelRequested
from raftudp.consensus.state import State
from raftudp.feature_level import FLOOR
from raftudp.replica import service
from raftudp.simulation.planted_bugs.planting import (
    SHORT,
    UNGUARDED,
    Patch,
    PlantedBug,
    also,
    bug,
    replaces,
)
from raftudp.simulation.previous_release import entries
from raftudp.simulation.schedules.scripted_cluster import opened
from raftudp.store.keys.revisions import Revisions

UPDATES: Final = SHORT._replace(faults=("updates",))
LATE: Final = SHORT._replace(faults=("late-upgrade",))
CROWDED: Final = LATE._replace(faults=("crowds", "late-upgrade"))
_index_of = Revisions.index_of

_SERVED = PlantedBug(
    "served-below-the-floor", ("floor",), (Patch(service, "SERVING_LEVEL", 0),), CROWDED
)
"""A replica answers stale reads and watches before it has applied the serving level."""


@bug("floor-only-in-new-clusters", ["floor"], settings=LATE)
@also(*UNGUARDED)
@replaces(State, "floor")
def _none_once_open(self: State) -> int:
    """The leader of an upgraded cluster leaves the level to an administrator."""
    return 0 if self.is_open else self.configuration.floor


def level_of_the_leader_alone(seed: int) -> None:
    """Only the leader supports the level that a client asks for."""
    cluster = opened(seed=seed, level=FLOOR)
    state = cluster.machines["a"].state
    state.configuration = state.configuration._replace(level=FLOOR + 1)
    cluster.step("a", LevelRequested("raise", FLOOR + 1))


@bug("level-raised-early", ["feature level"], script=level_of_the_leader_alone)
@replaces(levels, "obstacle")
def _no_obstacle(*_: object) -> None:
    """The log gets a feature level that some members do not support."""


@bug("new-cluster-shuts-out-old-member", ["feature level"], settings=UPDATES)
@replaces(levels, "first_level")
def _that_of_the_leader(state: State, *_: object) -> int:
    """A new cluster gets the level of its leader, whatever the other members support."""
    return state.configuration.level


@bug("transaction-below-its-level", ["store", "watch", "keyspace"], settings=LATE)
@replaces(entries, "is_valid_at")
def _at_any_level(*_: object) -> bool:
    """A replay executes commands that had no effect at the level of their time."""
    return True


@bug("old-position-taken-for-a-revision", ["watch"], settings=CROWDED._replace(seconds=10))
@replaces(Revisions, "index_of")
def _without_old_positions(self: Revisions, revision: int) -> int:
    """A watch that began before the level was raised has a log index, and gets changes again."""
    return _index_of(self._replace(since=0), revision)
