"""The events of a timeline: from the logs of replicas, a simulation, or the live page."""

from collections.abc import Mapping
from enum import StrEnum, auto
from typing import Final, NamedTuple

from raftudp.formats.wire.replica_states import NO_QUORUM, READY
from raftudp.timeline.timing import Timing

NOTHING: Final = -1
"""The value of `Event.term` or `Event.log_index` for an event that has no term or log index."""
OBSERVED: Final = "observed"
"""The name of an event that records a server's role in `Event.state`, as seen by the dashboard or
the simulator. The chart shows the role, but draws no symbol for the event.
"""
ABOUT_MEMBER: Final = "member_"
"""The prefix of the names of events in which a leader reports on a member."""


class Name(StrEnum):
    """The names of the events that a timeline interprets. A log has others too."""

    ADD = auto()
    ADOPT_EPOCH = auto()
    BECOME_LEADER = auto()
    BIND = auto()
    BROKEN = auto()
    CAUGHT_UP = auto()
    CLUSTER_WHOLE = auto()
    COMMIT = auto()
    CRASHED = auto()
    CUT_OFF = auto()
    DATA_DAMAGED = auto()
    DATA_FULL = auto()
    DATA_MENDED = auto()
    EVICT = auto()
    FILL = auto()
    FOLLOW = auto()
    GRANT_VOTE = auto()
    HEALED = auto()
    INCARNATION = auto()
    KILLED = auto()
    LINK_CUT = auto()
    MEMBER_ANSWERS = auto()
    MEMBER_SILENT = auto()
    OVER = auto()
    PAUSED = auto()
    PRE_CAMPAIGN = auto()
    QUORUM_LOST = auto()
    QUORUM_UNHEARD = auto()
    REACHABLE = auto()
    RECOVERED = auto()
    REFUSE_VOTE = auto()
    REMOVE = auto()
    RESTORE_FINISHED = auto()
    RESTORE_INTERRUPTED = auto()
    RESUME = auto()
    RESUMED = auto()
    SNAPSHOT_INSTALLED = auto()
    STARTED = auto()
    STATE = auto()
    STEP_DOWN = auto()
    STOOD_STILL = auto()
    STOPPED = auto()
    TIMEOUT = auto()
    TRANSFER = auto()
    TRANSFER_ENDED = auto()
    UNREACHABLE = auto()
    UPDATE_TERM = auto()
    VACATE = auto()
    WIPED = auto()


class Event(NamedTuple):
    """Something that happened on one server."""

    at_us: int
    server: str
    name: str
    """The name of the log event. It may be a `Name`."""
    text: str
    """What happened, in a sentence."""
    term: int = NOTHING
    log_index: int = NOTHING
    other: str = ""
    """The name of a second server that the event concerns, such as the candidate that got a vote or
    the leader that is followed. Empty if there is none.
    """
    state: str = ""
    """The server's new state in the event `state`, or its role in an `OBSERVED` event."""
    is_warning: bool = False
    duration_us: int = 0
    """How long the process was paused before the event `stood_still`."""
    timing: Timing = Timing()
    """How long the server waits before it logs a fault."""
    is_earliest: bool = False
    """Whether nobody saw the event, so that `at_us` is only its earliest possible time."""


def finds_leader(event: Event) -> bool:
    """Whether the server leads or follows after this event."""
    return event.name in {Name.BECOME_LEADER, Name.FOLLOW} or event.state in {READY, "leader"}


def misses_leader(event: Event) -> bool:
    """Whether the server hears no leader after this event."""
    return event.name == Name.PRE_CAMPAIGN or event.state in {
        NO_QUORUM,
        "pre-candidate",
        "candidate",
    }


KINDS: Final[Mapping[str, str]] = {
    Name.CRASHED: "crash",
    Name.KILLED: "crash",
    Name.WIPED: "crash",
    Name.UNREACHABLE: "crash",
    Name.PAUSED: "stop",
    Name.BROKEN: "broken",
    Name.CUT_OFF: "warning",
    Name.LINK_CUT: "warning",
    Name.RESUMED: "start",
    Name.REACHABLE: "start",
    Name.HEALED: "healed",
    Name.STARTED: "start",
    Name.STOPPED: "stop",
    Name.PRE_CAMPAIGN: "timer",
    Name.TIMEOUT: "election",
    Name.GRANT_VOTE: "vote",
    Name.REFUSE_VOTE: "refusal",
    Name.BECOME_LEADER: "leader",
    Name.STEP_DOWN: "down",
    Name.OVER: "data",
    Name.VACATE: "data",
    Name.CAUGHT_UP: "data",
    Name.ADOPT_EPOCH: "data",
    Name.FILL: "data",
    Name.SNAPSHOT_INSTALLED: "data",
    Name.COMMIT: "commit",
}
"""Maps an event's name to its category, which selects its symbol in the chart. Unlisted events get
the category `warning` or `other`.
"""


def kind_of(event: Event) -> str:
    """The category of an event, which selects its symbol in the chart."""
    return KINDS.get(event.name) or ("warning" if event.is_warning else "other")
