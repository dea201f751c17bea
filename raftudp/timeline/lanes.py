"""Finds out which role each server had, and when."""

from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple

from raftudp.formats.wire.replica_states import READY
from raftudp.timeline.events import NOTHING, Event, LaneRole, Name

ROLES: Final[Mapping[str, LaneRole]] = {
    Name.CRASHED: LaneRole.DOWN,
    Name.STOPPED: LaneRole.DOWN,
    Name.KILLED: LaneRole.DOWN,
    Name.WIPED: LaneRole.DOWN,
    Name.PAUSED: LaneRole.DOWN,
    Name.UNREACHABLE: LaneRole.DOWN,
    Name.STARTED: LaneRole.STARTING,
    Name.INCARNATION: LaneRole.JOINING,
    Name.OVER: LaneRole.JOINING,
    Name.BIND: LaneRole.FOLLOWER,
    Name.RESUME: LaneRole.FOLLOWER,
    Name.FOLLOW: LaneRole.FOLLOWER,
    Name.STEP_DOWN: LaneRole.FOLLOWER,
    Name.UPDATE_TERM: LaneRole.FOLLOWER,
    Name.GRANT_VOTE: LaneRole.FOLLOWER,
    Name.PRE_CAMPAIGN: LaneRole.PRE_CANDIDATE,
    Name.TIMEOUT: LaneRole.CANDIDATE,
    Name.BECOME_LEADER: LaneRole.LEADER,
}
"""Maps an event's name to the role that the chart shows for the server after that event. A joining
server keeps its role at the events in `_ALSO_WITHOUT_VOTE`.
"""
_SAME_ROLE: Final = {
    Name.BROKEN,
    Name.CUT_OFF,
    Name.LINK_CUT,
    Name.HEALED,
    Name.RESUMED,
    Name.REACHABLE,
}
_ALSO_WITHOUT_VOTE: Final = {Name.FOLLOW, Name.UPDATE_TERM, Name.GRANT_VOTE}


class Span(NamedTuple):
    """A time in which a server had one role in one term."""

    server: str
    from_us: int
    to_us: int
    role: LaneRole
    term: int


def spans(events: Iterable[Event], end_us: int) -> list[Span]:
    """Return the periods in which each server had one role and term, sorted by server and time.
    `events` must be in order of time.
    """
    found: list[Span] = []
    current: dict[str, Span] = {}
    paused: dict[str, Span | None] = {}
    for event in events:
        before = current.get(event.server)
        if event.name == Name.PAUSED:
            paused[event.server] = before

        continued = paused.pop(event.server, before) if event.name == Name.RESUMED else before
        role, term = _after(event, continued)
        if before is not None and (role, term) == (before.role, before.term):
            continue

        if before is not None and event.at_us > before.from_us:
            found.append(before._replace(to_us=event.at_us))
        current[event.server] = Span(event.server, event.at_us, end_us, role, term)

    return sorted([*found, *current.values()], key=lambda span: (span.server, span.from_us))


class Cut(NamedTuple):
    """A time in which a server had network links cut."""

    server: str
    from_us: int
    to_us: int
    label: str


def cuts(events: Iterable[Event], end_us: int) -> list[Cut]:
    """Return the cuts of all servers. One that was not healed ends at `end_us`."""
    healed = []
    lasting: dict[str, Cut] = {}
    for event in events:
        if event.name == Name.HEALED and event.server in lasting:
            cut = lasting.pop(event.server)
            healed.append(cut._replace(to_us=event.at_us))
        elif event.name in {Name.CUT_OFF, Name.LINK_CUT}:
            label = "cut off" if event.name == Name.CUT_OFF else "a link is cut"
            lasting.setdefault(event.server, Cut(event.server, event.at_us, end_us, label))
    return [*healed, *lasting.values()]


def _after(event: Event, before: Span | None) -> tuple[LaneRole, int]:
    """The role and the term of a server after an event."""
    role = LaneRole.FOLLOWER if before is None else before.role
    term = 0 if before is None else before.term

    if event.role is not None:
        return event.role, event.term
    if event.name == Name.STARTED:
        return LaneRole.STARTING, 0

    if role == LaneRole.STARTING and event.name in {*ROLES, Name.STATE}:
        role = LaneRole.JOINING
    if event.name in _SAME_ROLE or (event.name == Name.STATE and event.state != READY):
        return role, term
    if event.name in {Name.INCARNATION, Name.OVER}:
        return LaneRole.JOINING, 0

    if role == LaneRole.DOWN and event.name not in ROLES:
        role = LaneRole.JOINING
    if event.name == Name.STATE and role == LaneRole.JOINING:
        role = LaneRole.FOLLOWER
    is_still_joining = role == LaneRole.JOINING and event.name in _ALSO_WITHOUT_VOTE
    if event.name in ROLES and not is_still_joining:
        role = ROLES[event.name]

    if event.term != NOTHING:
        term = event.term
    return role, term
