"""The events of a timeline: from the logs of replicas, a simulation, or the live page."""

from collections.abc import Mapping
from typing import Final, NamedTuple

from raftudp.formats.wire.replica_states import NO_QUORUM, READY
from raftudp.timeline.timing import Timing

NOTHING: Final = -1
"""The value of `Event.term` or `Event.log_index` for an event that has no term or log index."""
OBSERVED: Final = "observed"
"""The name of an event that records a server's role in `Event.state`, as seen by the dashboard or
the simulator. The chart shows the role, but draws no symbol for the event.
"""


class Event(NamedTuple):
    """Something that happened on one server."""

    at_us: int
    server: str
    name: str
    """The name of the log event, such as `become_leader`."""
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
    return event.name in {"become_leader", "follow"} or event.state in {READY, "leader"}


def misses_leader(event: Event) -> bool:
    """Whether the server hears no leader after this event."""
    return event.name == "pre_campaign" or event.state in {NO_QUORUM, "pre-candidate", "candidate"}


KINDS: Final[Mapping[str, str]] = {
    "crashed": "crash",
    "killed": "crash",
    "wiped": "crash",
    "unreachable": "crash",
    "paused": "stop",
    "broken": "broken",
    "cut_off": "warning",
    "link_cut": "warning",
    "resumed": "start",
    "reachable": "start",
    "healed": "healed",
    "started": "start",
    "stopped": "stop",
    "pre_campaign": "timer",
    "timeout": "election",
    "grant_vote": "vote",
    "refuse_vote": "refusal",
    "become_leader": "leader",
    "step_down": "down",
    "over": "data",
    "vacate": "data",
    "caught_up": "data",
    "adopt_epoch": "data",
    "fill": "data",
    "snapshot_installed": "data",
    "commit": "commit",
}
"""Maps an event's name to its category, which selects its symbol in the chart. Unlisted events get
the category `warning` or `other`.
"""


def kind_of(event: Event) -> str:
    """The category of an event, which selects its symbol in the chart."""
    return KINDS.get(event.name) or ("warning" if event.is_warning else "other")
