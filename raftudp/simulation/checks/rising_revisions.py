"""Checks the answers to all kinds of clients for revisions that decrease or are used twice."""

from collections.abc import Sequence
from typing import NamedTuple

from raftudp.simulation.checks.violations import Violation


class Told(NamedTuple):
    """The revision in the answer to a write or to a linearizable read."""

    revision: int
    is_change: bool
    """Whether the call created a new revision, which must then be higher than all earlier ones."""
    invoked_us: int
    returned_us: int
    call: object
    """The call, as the message of a violation shows it."""


def check_rising(told: Sequence[Told]) -> None:
    """Raise Violation if a call got a lower revision than another call that had ended before it
    began. A call that changed a key must get a strictly higher revision.
    """
    ended = sorted(told, key=lambda one: one.returned_us, reverse=True)
    highest: Told | None = None
    for one in sorted(told, key=lambda one: one.invoked_us):
        while ended and ended[-1].returned_us < one.invoked_us:
            earlier = ended.pop()
            if highest is None or earlier.revision >= highest.revision:
                highest = earlier

        if highest is None:
            continue
        least = highest.revision + 1 if one.is_change else highest.revision
        if one.revision < least:
            raise Violation(
                "revision",
                f"{one.call} got the revision {one.revision}, after {highest.call} had got"
                f" {highest.revision}",
            )
