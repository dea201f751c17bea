"""The AppendEntries that a leader has sent to one follower, and which of them it must send again.

A follower answers every AppendEntries. An acceptance acknowledges all entries up to its index. A
rejection of a message that came after a gap says that this message has arrived, and waits in the
follower's `ReorderBuffer`. So the leader knows each message that is missing, and sends only these
again.

Nothing here affects safety: only acceptances move the match index.
"""

from __future__ import annotations

from collections import OrderedDict
from itertools import chain
from typing import Final

from raftudp.congestion.flight import Flight, single
from raftudp.congestion.path import Path
from raftudp.consensus.vocabulary import Index
from raftudp.limits import DATAGRAM_BYTES_MINIMUM, ENVELOPE_BYTES_MAXIMUM

WATCHED_ROUNDS_MAXIMUM: Final = 64


class EntryTransfer:
    """A message with entries is known by its `previous_log_index`. It is in flight, lost, or
    buffered by the follower, until it is acknowledged.
    """

    __slots__ = ("_lone", "_messages", "_watched", "flight", "lost", "unacknowledged_bytes")

    def __init__(self, path: Path) -> None:
        self.flight = Flight(path)
        """Has the messages with entries, and each watched round under its negative number."""
        self._messages: OrderedDict[Index, tuple[Index, int, int]] = OrderedDict()
        """In the order of the log: the last index, the size, and the round in which it was first
        sent.
        """
        self.unacknowledged_bytes = 0
        """The size of these messages. After a loss, the follower must buffer nearly that much."""
        self.lost: set[Index] = set()
        self._watched: dict[int, int] = {}
        """Rounds with a heartbeat or a copy, and how many answers each still needs. They measure
        the path. A heartbeat also shows that the messages before it were lost.
        """
        self._lone: tuple[Index, Index, int, int, int] | None = None
        """The arguments of `sent` for a small message that is the only one under way. It is
        recorded only if another one follows before its answer. That saves much of the leader's
        time for a client that writes one key after the other.
        """

    # ---- sending

    def sent(self, previous: Index, last: Index, size_bytes: int, round_: int, now_us: int) -> None:
        """Record a message with the entries after `previous` up to `last`, new or lost."""
        if self._lone is not None:
            self._record(*self._lone)
        elif not self._messages and size_bytes <= DATAGRAM_BYTES_MINIMUM:
            self._lone = (previous, last, size_bytes, round_, now_us)
            return
        self._record(previous, last, size_bytes, round_, now_us)

    def _record(
        self, previous: Index, last: Index, size_bytes: int, round_: int, now_us: int
    ) -> None:
        self._lone = None
        is_repeated = previous in self._messages
        if is_repeated:
            self.lost.remove(previous)
        else:
            self._messages[previous] = (last, size_bytes, round_)
            self.unacknowledged_bytes += size_bytes
        self.flight.sent(single(previous), size_bytes + ENVELOPE_BYTES_MAXIMUM, now_us, is_repeated)

    def last_index_of(self, previous: Index) -> Index:
        """Where a message that was sent ends. A repetition must end there too: the follower finds
        the next message in its buffer by this index.
        """
        return self._messages[previous][0]

    def watch(self, round_: int, answers: int, now_us: int) -> None:
        """Expect so many answers to this round. If one is missing, a datagram was lost."""
        if self._lone is not None:
            self._record(*self._lone)
        if len(self._watched) == WATCHED_ROUNDS_MAXIMUM:
            oldest = next(iter(self._watched))
            del self._watched[oldest]
            self.flight.forget(single(-oldest))
            self.flight.path.note_outcome(0, 1)
        self._watched[round_] = answers
        self.flight.sent(single(-round_), 0, now_us)

    # ---- answers

    def answered(self, round_: int, now_us: int) -> None:
        """Record any answer to a message of this round."""
        missing = self._watched.get(round_)
        if missing == 1:
            del self._watched[round_]
            self.flight.arrived((single(-round_),), now_us)
        elif missing:
            self._watched[round_] = missing - 1

    def accepted(self, index: Index, now_us: int) -> None:
        """Record that the follower has all entries up to `index`."""
        if self._lone is not None:
            if self._lone[1] <= index:
                self._lone = None
                self.flight.path.note_outcome(1, 0)
            return
        messages, arrived = self._messages, []
        for previous, (last, size_bytes, _) in messages.items():
            if last > index:
                break
            arrived.append(previous)
            self.unacknowledged_bytes -= size_bytes
        for previous in arrived:
            del messages[previous]
        if self.lost:
            self.lost.difference_update(arrived)
        if arrived:
            self.flight.arrived((range(arrived[0], arrived[-1] + 1),), now_us)

    def will_continue_after(self, index: Index) -> bool:
        """Whether the entry after `index` is in a message that is in flight or will be sent again.

        If that message seemed to be buffered, a follower whose log ends at `index` has dropped its
        buffer, for example in a restart.
        """
        found = index if index in self._messages else None
        if found is None:  # the transport may have split a message
            spans = self._messages.items()
            found = next((first for first, (last, _, _) in spans if first <= index < last), None)
        return found is not None and (found in self.flight or found in self.lost)

    def buffered(self, previous: Index, round_: int, now_us: int) -> None:
        """Record that a message of this round arrived after a gap."""
        message = self._messages.get(previous)
        # An earlier round was a heartbeat with the same `previous_log_index`.
        if message is not None and round_ >= message[2]:
            self.lost.discard(previous)
            self.flight.arrived((single(previous),), now_us)

    def find_losses(self, now_us: int) -> None:
        """Add the messages that count as lost now to `lost`."""
        for key in chain(*self.flight.take_overtaken(now_us)):
            if key < 0:
                del self._watched[-key]
            else:
                self.lost.add(key)

    def clear(self) -> None:
        """Forget the messages with entries, because the leader continues elsewhere in its log."""
        for previous in self._messages:
            self.flight.forget(single(previous))
        self._messages.clear()
        self.lost.clear()
        self._lone = None
        self.unacknowledged_bytes = 0
