"""Formats the events of a run as lines: time, process, event, term and index."""

from enum import StrEnum, auto
from typing import NamedTuple

from raftudp.core.consensus.messages import AddressedMessage
from raftudp.core.consensus.replication_messages import AppendEntries, AppendEntriesResponse
from raftudp.core.consensus.trace import TraceEvent
from raftudp.simulation.network.network import EncryptedPacket
from raftudp.simulation.network.transport import RequestPacket


class IncidentKind(StrEnum):
    """The kinds of incidents. The values are names of events in a timeline."""

    STARTED = auto()
    CRASHED = auto()
    STOPPED = auto()
    COMMIT = auto()
    LOST = auto()
    """The network lost a message."""
    BROKEN = auto()
    """A safety rule was broken."""
    ACTION = auto()
    """An operator did something that a script had planned."""


class Incident(NamedTuple):
    """An event of a simulated process that the Raft core does not report in its own trace."""

    kind: IncidentKind
    text: str
    log_index: int = -1


type TracedEvent = tuple[int, str, object]
"""An event of a run, as `(time in microseconds, process name, what happened)`. The last item is a
`TraceEvent`, an `Incident`, or a packet that arrived.
"""


def line(event: TracedEvent) -> str:
    """The event as one line that fits a terminal."""
    at_us, who, what = event
    return f"{at_us / 1e6:10.6f} {who:9} {_tell(what)}"


def _tell(what: object) -> str:
    if isinstance(what, TraceEvent):
        other = "" if what.other is None else f" {what.other.name}"
        return f"** {what.action}{other} term {what.term} index {what.index} {what.detail}".rstrip()
    if isinstance(what, AddressedMessage):
        return f"<- {what.sender.name}: {_tell_message(what)}"
    if isinstance(what, Incident):
        return f"!! {what.text}"
    if isinstance(what, EncryptedPacket):
        is_mail = isinstance(what.content, AddressedMessage)
        size = f"{len(what.data)} bytes"
        held = _tell(what.content) if is_mail else _from(what.source, what.content)
        return f"{held}, {size}"

    assert isinstance(what, RequestPacket), "only the packets for replicas are events"
    return _from(str(what.request.origin.address[0]), what.request.request)


def _from(source: str, what: object) -> str:
    """The sender and the kind of a message. The content of an encrypted answer is not known."""
    kind = "answer" if what is None else type(what).__name__
    return f"<- {source}: {kind}"


def lost_message(destination: str, packet: object) -> Incident:
    """The event for a packet that the network has lost."""
    content = packet.content if isinstance(packet, EncryptedPacket) else packet
    what = _tell_message(content) if isinstance(content, AddressedMessage) else "a message"
    return Incident(IncidentKind.LOST, f"lost on the way to {destination}: {what}")


def _tell_message(addressed: AddressedMessage) -> str:
    message = addressed.message
    if isinstance(message, AppendEntries):
        return (
            f"AppendEntries term {message.term} after {message.previous_log_index} "
            f"+{len(message.entries)} commit {message.leader_commit} round {message.round}"
        )
    if isinstance(message, AppendEntriesResponse):
        if message.success:
            verdict = f"match {message.match_index}"
        else:
            verdict = f"no, at {message.rejected_index} try {message.hint_index}"
        return f"AppendEntriesResponse term {message.term} {verdict} round {message.round}"

    fields = " ".join(
        f"{name} {value}"
        for name, value in zip(message._fields, message, strict=True)
        if isinstance(value, int)
    )
    return f"{type(message).__name__} {fields}".rstrip()
