"""Finds out which role each server had, and when."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple

from raftudp.timeline.events import NOTHING, OBSERVED, Event

LEADER: Final = "leader"
CANDIDATE: Final = "candidate"
FOLLOWER: Final = "follower"
JOINING: Final = "joining"
"""It has no data yet, and can't vote."""
DOWN: Final = "down"

ROLES: Final[Mapping[str, str]] = {
    "crashed": DOWN,
    "stopped": DOWN,
    "killed": DOWN,
    "wiped": DOWN,
    "paused": DOWN,
    "unreachable": DOWN,
    "started": JOINING,
    "incarnation": JOINING,
    "over": JOINING,
    "bind": FOLLOWER,
    "resume": FOLLOWER,
    "follow": FOLLOWER,
    "step_down": FOLLOWER,
    "update_term": FOLLOWER,
    "timeout": CANDIDATE,
    "become_leader": LEADER,
}
"""The role of a server after an event."""
_SAME_ROLE: Final = {"lost", "cut_off", "healed", "resumed", "reachable"}


class Span(NamedTuple):
    """A time in which a server had one role in one term."""

    server: str
    from_us: int
    to_us: int
    role: str
    term: int


def spans(events: Iterable[Event], end_us: int) -> list[Span]:
    """The roles of all servers, in order. `events` are in order too."""
    found: list[Span] = []
    current: dict[str, Span] = {}
    for event in events:
        before = current.get(event.server)
        role, term = _after(event, before)
        if before is not None and (role, term) == (before.role, before.term):
            continue
        if before is not None and event.at_us > before.from_us:
            found.append(before._replace(to_us=event.at_us))
        current[event.server] = Span(event.server, event.at_us, end_us, role, term)
    return sorted([*found, *current.values()], key=lambda span: (span.server, span.from_us))


def _after(event: Event, before: Span | None) -> tuple[str, int]:
    """The role and the term of a server after an event."""
    role = FOLLOWER if before is None else before.role
    term = 0 if before is None else before.term
    if event.name == OBSERVED:
        return event.state, event.term
    if event.name in _SAME_ROLE or (event.name == "state" and event.state != "ready"):
        return role, term
    if event.name in {"started", "incarnation", "over"}:
        return JOINING, 0
    if role == DOWN and event.name not in ROLES:
        role = JOINING
    if event.name == "state" and role == JOINING:
        role = FOLLOWER
    if event.name in ROLES and not (role == JOINING and event.name in {"follow", "update_term"}):
        role = ROLES[event.name]
    return role, term if event.term == NOTHING else event.term
