"""The events of a timeline: from the logs of replicas, a simulation, or the live page."""

from collections.abc import Mapping
from enum import StrEnum, auto
from typing import Final, NamedTuple

from raftudp.timeline.timing import Timing

NOTHING: Final = -1
"""The value of `Event.term` or `Event.log_index` for an event that has no term or log index."""
OBSERVED: Final = "observed"
"""The name of an event that records a server's role in `Event.role`, as seen by the dashboard or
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


class LaneRole(StrEnum):
    """The role that the chart shows for a server. The page selects its colour by this."""

    LEADER = "leader"
    CANDIDATE = "candidate"
    PRE_CANDIDATE = "pre-candidate"
    """The server asks for pre-votes, and is still in its old term."""
    FOLLOWER = "follower"
    JOINING = "joining"
    """The server is empty or catches up, and is not yet known to be a voting member."""
    STARTING = "starting"
    """The server's process has begun, and may still read its data directory."""
    DOWN = "down"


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
    other: str | None = None
    """The name of a second server that the event concerns, such as the candidate that got a vote or
    the leader that is followed. None if there is none.
    """
    state: str | None = None
    """The server's new state in the event `state`. A log may have states of other releases."""
    role: LaneRole | None = None
    """The server's role in an `OBSERVED` event."""
    is_warning: bool = False
    duration_us: int = 0
    """How long the process was paused before the event `stood_still`."""
    timing: Timing = Timing()
    """How long the server waits before it logs a fault."""
    is_earliest: bool = False
    """Whether nobody saw the event, so that `at_us` is only its earliest possible time."""
    is_latest: bool = False
    """Whether the event was noticed late, so that `at_us` is only its latest possible time."""


class Kind(StrEnum):
    """The category of an event, which selects its symbol in the chart."""

    BROKEN = auto()
    COMMIT = auto()
    CRASH = auto()
    DATA = auto()
    DOWN = auto()
    ELECTION = auto()
    HEALED = auto()
    LEADER = auto()
    OTHER = auto()
    REFUSAL = auto()
    START = auto()
    STOP = auto()
    TIMER = auto()
    VOTE = auto()
    WARNING = auto()


KINDS: Final[Mapping[str, Kind]] = {
    Name.CRASHED: Kind.CRASH,
    Name.KILLED: Kind.CRASH,
    Name.WIPED: Kind.CRASH,
    Name.UNREACHABLE: Kind.CRASH,
    Name.PAUSED: Kind.STOP,
    Name.BROKEN: Kind.BROKEN,
    Name.CUT_OFF: Kind.WARNING,
    Name.LINK_CUT: Kind.WARNING,
    Name.RESUMED: Kind.START,
    Name.REACHABLE: Kind.START,
    Name.HEALED: Kind.HEALED,
    Name.STARTED: Kind.START,
    Name.STOPPED: Kind.STOP,
    Name.PRE_CAMPAIGN: Kind.TIMER,
    Name.TIMEOUT: Kind.ELECTION,
    Name.GRANT_VOTE: Kind.VOTE,
    Name.REFUSE_VOTE: Kind.REFUSAL,
    Name.BECOME_LEADER: Kind.LEADER,
    Name.STEP_DOWN: Kind.DOWN,
    Name.OVER: Kind.DATA,
    Name.VACATE: Kind.DATA,
    Name.CAUGHT_UP: Kind.DATA,
    Name.ADOPT_EPOCH: Kind.DATA,
    Name.FILL: Kind.DATA,
    Name.SNAPSHOT_INSTALLED: Kind.DATA,
    Name.COMMIT: Kind.COMMIT,
}
"""The categories of events by name. Unlisted events get `Kind.WARNING` or `Kind.OTHER`."""


def kind_of(event: Event) -> Kind:
    unlisted = Kind.WARNING if event.is_warning else Kind.OTHER
    return KINDS.get(event.name, unlisted)
