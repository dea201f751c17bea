"""Orders the events of an election by cause and effect, despite inexact timestamps."""

from collections import defaultdict
from collections.abc import Sequence
from operator import attrgetter
from typing import Final, NamedTuple

from raftudp.timeline.events import Event, Name

MESSAGE_US: Final = 50
"""The assumed travel time of a message. An election event that is dated too early is moved to this
long after its cause on another server.
"""
_LINKS: Final = 3
"""The number of passes that `in_causal_order` makes, one for each causal step of an election: from
the vote request to a vote, from votes to the win, and from the win to a follower that learns of it.
"""


class _Cause(NamedTuple):
    """What must precede an election event."""

    name: Name
    """The name of the causing events."""
    candidate: str | None
    needed_count: int
    """How many such events must have happened."""


def in_causal_order(events: Sequence[Event], servers: int, tolerance_us: int) -> list[Event]:
    """Move each event that precedes its cause by less than `tolerance_us` to just after that
    cause. Delays can add up along a chain of causes. The events of one server keep their order.
    """
    ordered = list(events)
    for _ in range(_LINKS):
        times_us: dict[tuple[str, str | None, int], list[int]] = defaultdict(list)
        for event in ordered:
            candidate = event.other if event.name == Name.GRANT_VOTE else event.server
            times_us[event.name, candidate, event.term].append(event.at_us)

        latest_us: dict[str, int] = {}
        for place, event in enumerate(ordered):
            at_us = max(event.at_us, latest_us.get(event.server, event.at_us))
            if cause := _cause_of(event, servers):
                # A later cluster has the same terms again.
                causes_us = times_us.get((cause.name, cause.candidate, event.term), ())
                near_us = [one for one in causes_us if abs(one - event.at_us) < tolerance_us]
                for cause_us in near_us[: cause.needed_count]:
                    at_us = max(at_us, cause_us + MESSAGE_US)

            latest_us[event.server] = at_us
            if at_us != event.at_us:
                ordered[place] = event._replace(at_us=at_us)

        ordered.sort(key=attrgetter("at_us"))
    return ordered


def _cause_of(event: Event, servers: int) -> _Cause | None:
    """Return what must precede an election event, or None for any other event."""
    match event.name:
        case Name.GRANT_VOTE:
            return _Cause(Name.TIMEOUT, event.other, 1)
        case Name.BECOME_LEADER:
            return _Cause(Name.GRANT_VOTE, event.server, servers // 2)
        case Name.FOLLOW:
            return _Cause(Name.BECOME_LEADER, event.other, 1)
        case _:
            return None
