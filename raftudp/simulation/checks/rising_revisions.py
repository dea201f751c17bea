"""Checks that revisions never fall and never repeat, from the answers to all kinds of clients."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import NamedTuple

from raftudp.consensus.vocabulary import Cluster
from raftudp.simulation.checks.violations import Violation


class Told(NamedTuple):
    """The revision in the answer to a write or to a linearizable read."""

    revision: int
    is_change: bool
    """Whether the call has changed a key, so that the revision is its own."""
    cluster: Cluster
    invoked_us: int
    returned_us: int
    committed_before: int
    """How much was committed in this epoch when the call began."""
    call: object
    """For the message."""


def check_rising(told: Sequence[Told], follows: Callable[[Told, Cluster], bool]) -> None:
    """Raise Violation if a call got a lower revision than one that had ended before it began, or a
    change got the same. `follows` says whether that is promised for the calls of an epoch.
    """
    ended = sorted(told, key=lambda one: one.returned_us, reverse=True)
    highest: dict[Cluster, Told] = {}
    for one in sorted(told, key=lambda one: one.invoked_us):
        while ended and ended[-1].returned_us < one.invoked_us:
            earlier = ended.pop()
            if earlier.revision >= highest.get(earlier.cluster, earlier).revision:
                highest[earlier.cluster] = earlier
        for cluster, earlier in highest.items():
            if one.revision < earlier.revision + one.is_change and follows(one, cluster):
                raise Violation(
                    "revision",
                    f"{one.call} got the revision {one.revision}, after {earlier.call} had got"
                    f" {earlier.revision}",
                )
