"""Planted bugs in feature levels, and in the translations for the previous release."""

from __future__ import annotations

from typing import Any, Final

from raftudp.consensus import levels
from raftudp.consensus.inputs import LevelRequested
from raftudp.consensus.messages import AppendEntriesResponse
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
from raftudp.simulation.previous_release import door, entries, peers, previous_replicas, releases
from raftudp.simulation.schedules.scripted_cluster import opened
from raftudp.store.keys.changes import Place
from raftudp.store.keys.revisions import Revisions
from raftudp.wire.client_messages import Watch

UPDATES: Final = SHORT._replace(faults=("updates",))
LATE: Final = SHORT._replace(faults=("late-upgrade",))
CROWDED: Final = LATE._replace(faults=("crowds", "late-upgrade"))
_current = door._current
_index_of = Revisions.index_of
_unpacked = peers.unpacked

# ---- feature levels

_SERVED = PlantedBug("served-below-the-floor", ("floor",), (Patch(service, "FLOOR", 0),), CROWDED)
"""A replica answers stale reads and watches before it has applied the floor."""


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


# ---- translations


@bug("request-not-translated", ["previous release"], settings=UPDATES)
@replaces(previous_replicas, "knows_new_requests")
def _all_know_them(_: object) -> bool:
    """A client sends today's requests to every replica."""
    return True


@bug("answer-not-translated", ["previous release"], settings=UPDATES)
@replaces(service, "translate_answers")
def _as_they_are(taken: list[Any]) -> list[Any]:
    """A replica sends today's answers to every client."""
    return taken


@bug("response-not-translated", ["previous release"], settings=UPDATES._replace(is_exhaustive=True))
@replaces(releases, "is_previous")
def _none_is_previous(_: str) -> bool:
    """A follower sends today's responses to every leader."""
    return False


@bug("translated-watch-skips-a-revision", ["watch"], settings=UPDATES)
@replaces(door, "_current")
def _one_later(request: Any) -> Any:
    """The translation of a watch is off by one."""
    watch = _current(request)
    if type(watch) is not Watch:
        return watch
    return watch._replace(place=Place(watch.place.after + 1))


@bug(
    "rejection-translated-as-acceptance",
    ["commitment"],
    settings=UPDATES._replace(faults=("loss", "partitions", "updates")),
)
@also(*UNGUARDED)
@replaces(peers, "unpacked")
def _as_acceptance(message: Any) -> Any:
    """The rejected index of a response becomes its match index."""
    response = _unpacked(message)
    if not isinstance(response, AppendEntriesResponse) or response.success:
        return response
    return response._replace(success=True, match_index=response.rejected_index, hint_index=0)
