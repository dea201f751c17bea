"""Follows each message between servers, and finds out what became of it."""

from collections import defaultdict
from collections.abc import Hashable
from dataclasses import dataclass, field
from operator import attrgetter

from raftudp.core.consensus import messages
from raftudp.core.consensus.messages import AddressedMessage
from raftudp.core.consensus.replication_messages import (
    AppendEntries,
    EntryPiece,
    EntryPiecesReceived,
    InstallSnapshot,
)
from raftudp.simulation.pictures.labels import is_refusal, message_label, message_text
from raftudp.timeline.details import Arrow, Mark, MessageKind

_ANSWER_SUFFIX = "Response"
_NAMES: dict[type, str] = {
    EntryPiece: "AppendEntries",
    EntryPiecesReceived: "AppendEntriesResponse",
}
"""The message name under which each type is matched with its request or response. A piece of an
entry counts as `AppendEntries`, because either type of response can answer it.
"""


@dataclass(slots=True)
class _Journey:
    """The record of one message, from its sending to its arrival or loss."""

    addressed: AddressedMessage
    sent_us: int
    kind: MessageKind
    label: str
    marks: list[Mark]
    fate: str = "It arrived."
    ends_us: list[int] = field(default_factory=list)
    """The times at which the message arrived or was lost. The network may deliver it several
    times.
    """


class Traffic:
    """Records the messages between servers in a scene or a run, and turns them into timeline
    arrows.
    """

    def __init__(self) -> None:
        self._journeys: dict[int, _Journey] = {}
        """The record of each message. The key is its `id`, because a message that is sent again can
        be equal to the first one.
        """
        self._unanswered: dict[tuple[str, str, str], list[_Journey]] = defaultdict(list)
        """The requests that have arrived and are not answered yet, by `(sender's name, receiver's
        name, message name)`.
        """
        self._sent_before: set[Hashable] = set()

    def sent(self, at_us: int, addressed: AddressedMessage) -> None:
        """Record that a message was sent at `at_us`, and whether it is an answer or a
        retransmission.
        """
        journey = _Journey(addressed, at_us, *message_label(addressed.message), [])
        self._journeys[id(addressed)] = journey
        if _name_of(addressed.message).endswith(_ANSWER_SUFFIX):
            self._handle_answer(journey)

        contents = {(addressed.sender, addressed.receiver, each) for each in _contents(addressed)}
        if not contents.isdisjoint(self._sent_before):
            journey.marks.append(Mark.AGAIN)
            journey.label = f"again: {journey.label}"
        self._sent_before |= contents

    def sent_us(self, addressed: AddressedMessage) -> int | None:
        """The time at which a message was sent. None if no server sent it, because a script
        injected it.
        """
        journey = self._journeys.get(id(addressed))
        return None if journey is None else journey.sent_us

    def is_travelling(self, addressed: AddressedMessage) -> bool:
        """Whether the message was sent, and has neither arrived nor been lost."""
        journey = self._journeys.get(id(addressed))
        return journey is not None and not journey.ends_us

    def arrived(self, at_us: int, addressed: AddressedMessage) -> None:
        """Record that a message has reached its receiver at `at_us`."""
        if (journey := self._journeys.get(id(addressed))) is None:
            return

        if Mark.LOST in journey.marks:  # that was a copy
            journey.marks.remove(Mark.LOST)
            journey.fate = "It arrived."
            journey.ends_us = []
        journey.ends_us.append(at_us)

        name = _name_of(addressed.message).removesuffix("Message")
        if Mark.ANSWER not in journey.marks:
            self._unanswered[addressed.sender.name, addressed.receiver.name, name].append(journey)

    def lost(self, at_us: int, addressed: AddressedMessage) -> None:
        """Record that a message was lost at `at_us`, unless a copy has already arrived or been
        lost.
        """
        journey = self._journeys.get(id(addressed))
        if journey is not None and not journey.ends_us:
            journey.marks.append(Mark.LOST)
            journey.fate = "It was lost."
            journey.ends_us = [at_us]

    def _handle_answer(self, answer: _Journey) -> None:
        sender, receiver, _, message = answer.addressed
        name = _name_of(message).removesuffix(_ANSWER_SUFFIX)
        answer.marks += (Mark.ANSWER, Mark.REFUSAL) if is_refusal(message) else (Mark.ANSWER,)

        waiting = self._unanswered[receiver.name, sender.name, name]
        # With a slow disk, a later request can arrive before an earlier one is answered.
        round_ = getattr(message, "round", 0)
        for request in list(waiting):
            if not round_ or getattr(request.addressed.message, "round", 0) <= round_:
                waiting.remove(request)
                request.fate = "It was refused." if is_refusal(message) else "It was answered."
                answer.kind = request.kind

    def arrows(self) -> list[Arrow]:
        """The timeline arrows for all messages that have arrived or were lost, in the order of
        sending.
        """
        found = []
        for journey in self._journeys.values():
            sender, receiver, _, message = journey.addressed
            again = " It repeats an earlier message." if Mark.AGAIN in journey.marks else ""
            text = f"{sender.name} to {receiver.name}: {message_text(message)}.{again}"
            for copy, ended_us in enumerate(journey.ends_us):
                fate = "The network delivered it again." if copy else journey.fate
                found.append(
                    Arrow(
                        sent_us=journey.sent_us,
                        ended_us=ended_us,
                        sender=sender.name,
                        receiver=receiver.name,
                        kind=journey.kind,
                        marks=tuple(journey.marks),
                        label=f"copy: {journey.label}" if copy else journey.label,
                        text=f"{text} {fate}",
                    )
                )
        return sorted(found, key=attrgetter("sent_us"))


def _name_of(message: object) -> str:
    return _NAMES.get(type(message), type(message).__name__)


def _contents(addressed: AddressedMessage) -> list[Hashable]:
    """Return identifiers for the entries, piece or vote request in a message. An identifier that is
    sent twice shows a retransmission.
    """
    match addressed.message:
        case AppendEntries(term=term, previous_log_index=previous, entries=entries):
            return [(term, previous + place) for place in range(len(entries))]
        case EntryPiece() as piece:
            return [(piece.term, piece.previous_log_index, piece.piece_bytes, piece.number)]
        case InstallSnapshot() as piece:
            return [(piece.term, piece.snapshot, piece.number)]
        case messages.RequestVote() | messages.RequestPreVote() as request:
            return [(type(request), request)]
        case _:
            return []
