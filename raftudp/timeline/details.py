"""The timeline data that only a simulation has: messages, election timers and Raft logs."""

from collections.abc import Sequence
from enum import StrEnum, auto
from typing import NamedTuple


class MessageKind(StrEnum):
    """What a message between servers is for."""

    ELECTION = auto()
    ENTRIES = auto()
    HEARTBEAT = auto()
    MEMBERSHIP = auto()


class Mark(StrEnum):
    """A property of a message that changes how its arrow is drawn."""

    ANSWER = auto()
    REFUSAL = auto()
    LOST = auto()
    AGAIN = auto()
    """The message repeats an earlier one."""


class Arrow(NamedTuple):
    """One message between two servers."""

    sent_us: int
    ended_us: int
    """When the message arrived, or was lost."""
    sender: str
    receiver: str
    kind: MessageKind
    marks: tuple[Mark, ...]
    label: str
    """The short description of the message that the chart shows at its arrow."""
    text: str
    """The message's fields and what happened to it, in sentences."""


class Ramp(NamedTuple):
    """A period in which a server's election timer ran without being reset."""

    server: str
    from_us: int
    to_us: int
    from_percent: int
    """The percentage of the election timeout that had passed at the start of this period."""
    to_percent: int


class LogEnd(NamedTuple):
    """The last entries of a server's Raft log at the time `at_us`."""

    at_us: int
    server: str
    first_index: int
    commit_index: int
    entries: tuple[tuple[int, str], ...]
    """The log entries from `first_index` on, each as its term and a short description of its
    content.
    """


class Details(NamedTuple):
    """The messages, timers and logs of a timeline. Each list is in order of time."""

    arrows: Sequence[Arrow] = ()
    ramps: Sequence[Ramp] = ()
    logs: Sequence[LogEnd] = ()


def details_data(details: Details, servers: Sequence[str], zero_us: int) -> dict[str, object]:
    """The JSON for `web/chart.js` and `web/logs.js`, with times in microseconds after `zero_us`."""
    lane = {server: place for place, server in enumerate(servers)}
    return {
        "messages": [
            (sent_us - zero_us, ended_us - zero_us, lane[sender], lane[receiver], *rest)
            for sent_us, ended_us, sender, receiver, *rest in details.arrows
            if sender in lane and receiver in lane
        ],
        "timers": [
            (lane[server], from_us - zero_us, to_us - zero_us, *percents)
            for server, from_us, to_us, *percents in details.ramps
            if server in lane
        ],
        "logs": [
            (at_us - zero_us, lane[server], *rest)
            for at_us, server, *rest in details.logs
            if server in lane
        ],
    }
