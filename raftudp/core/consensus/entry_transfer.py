"""Tracks the AppendEntries that a leader has sent to one follower, and the datagrams that it must
resend.

A follower answers every AppendEntries. An acceptance acknowledges all entries up to its index. A
rejection because of a gap shows that the message has arrived and waits in the follower's
`ReorderBuffer`. If a message is split into pieces, the follower reports which pieces it has until
the message is complete. So the leader knows which datagrams are missing, and resends only those.

Nothing here affects safety: only acceptances move the match index.
"""

from collections import OrderedDict
from typing import Final

from raftudp.core.congestion.flight import Flight, single
from raftudp.core.congestion.path import NEVER, Path
from raftudp.core.congestion.ranges import Ranges
from raftudp.core.congestion.runs import RUN_BYTES_MAXIMUM, RUN_PIECES_MAXIMUM
from raftudp.core.consensus.replication_messages import EntryPiecesReceived
from raftudp.core.consensus.vocabulary import Index
from raftudp.limits import (
    APPEND_ENTRIES_OVERHEAD_BYTES,
    DATAGRAM_BYTES_MINIMUM,
    ENTRY_PIECE_OVERHEAD_BYTES,
    ENTRY_PIECES_MAXIMUM,
    ENVELOPE_BYTES_MAXIMUM,
)

WATCHED_ROUNDS_MAXIMUM: Final = 64
KEYS_PER_MESSAGE: Final = ENTRY_PIECES_MAXIMUM + 1
"""The number of `Flight` keys (datagram identifiers) that are reserved for each AppendEntries. The
last key stays unused, so that a range of consecutive lost keys never spans two messages.
"""


def key_of(previous: Index, number: int = 0) -> int:
    """The `Flight` key of datagram `number` of the message whose entries follow the log index
    `previous`.
    """
    return previous * KEYS_PER_MESSAGE + number


class SentMessage:
    """An AppendEntries with the entries after `previous` up to `last`, whole or in pieces."""

    __slots__ = (
        "count",
        "last",
        "missing",
        "piece_bytes",
        "previous",
        "round",
        "sent_below",
        "size_bytes",
    )

    def __init__(self, previous: Index, last: Index, size_bytes: int, piece_bytes: int = 0) -> None:
        self.previous = previous
        self.last = last
        self.size_bytes = size_bytes
        self.piece_bytes = piece_bytes
        """The size of each piece; 0 if the message travels in one datagram."""
        self.count = -(-size_bytes // piece_bytes) if piece_bytes else 1
        """The number of datagrams in which the message travels."""

        self.sent_below = 0
        """The datagrams below this number were sent at least once."""
        self.missing = self.count
        """The number of the message's datagrams that are not known to have arrived."""
        self.round = NEVER
        """The number of the leader's round in which the message's last datagram was first sent;
        NEVER until then.
        """

    @property
    def body_bytes(self) -> int:
        """The bytes that the message, or one of its pieces, needs in a datagram."""
        if self.piece_bytes:
            return self.piece_bytes + ENTRY_PIECE_OVERHEAD_BYTES
        return self.size_bytes + APPEND_ENTRIES_OVERHEAD_BYTES


class EntryTransfer:
    """The entries that are on their way to one follower.

    A message with entries is known by its `previous_log_index`. Each of its datagrams is not
    sent yet, in flight, lost, or kept by the follower, until the message is acknowledged.
    """

    __slots__ = (
        "_lone",
        "_lone_us",
        "_messages",
        "_overdue",
        "_watched",
        "flight",
        "lost",
        "unacknowledged_bytes",
    )

    def __init__(self, path: Path) -> None:
        self.flight = Flight(path)
        """The datagrams in flight. Those with entries have keys from `key_of`. Each round in
        `_watched` counts as one more datagram, whose key is the negated round number.
        """

        self._messages: OrderedDict[Index, SentMessage] = OrderedDict()
        """The unacknowledged messages by `previous_log_index`, in the order of the log."""
        self.unacknowledged_bytes = 0
        """The total size of `_messages`. After a loss, the follower must buffer nearly that much.
        """
        self.lost = Ranges()
        """The keys of the datagrams that wait to be sent again."""

        self._watched: dict[int, int] = {}
        """The number of answers still expected, by round, for rounds that sent a heartbeat or a
        duplicate message. These answers measure the path. The answer to a heartbeat also reveals
        the loss of earlier messages.
        """
        self._overdue: dict[int, int] = {}
        """The number of missing answers, by round, for the latest rounds that were removed from
        `_watched` as lost. If the answers still come, the network has only reordered them.
        """

        self._lone: SentMessage | None = None
        """A small message that was sent while no other was unacknowledged, or None. It is added to
        `_messages` and `flight` only if another message is sent before its answer arrives. Skipping
        that bookkeeping saves the leader much time when a client writes one key at a time.
        """
        self._lone_us = 0

    # ---- sending

    def unfinished(self, next_index: Index) -> SentMessage | None:
        """Return the message to send before any new message, or None. That is the first message
        with a lost datagram, or else the message for `next_index` if only some of its pieces were
        sent.
        """
        if self.lost.count:
            return self._messages[self.lost.first.start // KEYS_PER_MESSAGE]
        return self._messages.get(next_index - 1)

    @property
    def first_index(self) -> Index | None:
        """The log index of the first entry in the unacknowledged messages. None if all are
        acknowledged.
        """
        first = self._lone or next(iter(self._messages.values()), None)
        return None if first is None else first.previous + 1

    def fits(self, body_bytes: int) -> bool:
        """Whether all unacknowledged messages fit into datagrams with a body of `body_bytes`."""
        messages = self._messages.values() if self._lone is None else [self._lone]
        return all(message.body_bytes <= body_bytes for message in messages)

    def send(self, message: SentMessage, round_: int, now_us: int) -> range:
        """Record the next datagrams of a new or `unfinished` message as sent, as many as congestion
        control allows. Returns their numbers within the message.
        """
        if self._lone is not None:
            self._record_lone()
        elif not self._messages and message.size_bytes <= DATAGRAM_BYTES_MINIMUM:
            if not message.piece_bytes:
                self._lone = message
                self._lone_us = now_us
                message.round = round_
                return range(1)
        return self._send(message, round_, now_us)

    def _record_lone(self) -> None:
        message = self._lone
        self._lone = None
        assert message is not None
        self._send(message, message.round, self._lone_us)

    def _send(self, message: SentMessage, round_: int, now_us: int) -> range:
        first_key = key_of(message.previous)
        piece_bytes = message.piece_bytes
        count = 1
        if piece_bytes:
            room_bytes = self.flight.path.room_bytes(now_us)
            datagram_bytes = piece_bytes + ENVELOPE_BYTES_MAXIMUM
            count = -(-room_bytes // datagram_bytes)  # rounded up
            # A lone message that was just recorded may have taken the last room.
            count = min(max(count, 1), RUN_PIECES_MAXIMUM, RUN_BYTES_MAXIMUM // piece_bytes)

        is_repeated = self.lost.count > 0
        if is_repeated:
            keys = self.lost.first[:count]
            self.lost.remove(keys)
            begin = keys.start - first_key
            end = keys.stop - first_key
        else:
            begin = message.sent_below
            end = min(begin + count, message.count)
            message.sent_below = end
            keys = range(first_key + begin, first_key + end)
            if not begin:
                self._messages[message.previous] = message
                self.unacknowledged_bytes += message.size_bytes
            if end == message.count:
                message.round = round_

        size_bytes = message.size_bytes
        if piece_bytes:
            size_bytes = min(end * piece_bytes, size_bytes) - begin * piece_bytes
        size_bytes += (end - begin) * ENVELOPE_BYTES_MAXIMUM

        self.flight.sent(keys, size_bytes, now_us, is_repeated)
        return range(begin, end)

    def watch(self, round_: int, answers: int, now_us: int) -> None:
        """Expect `answers` answers to `round_`. If one is missing, a datagram was lost."""
        if self._lone is not None:
            self._record_lone()
        if len(self._watched) == WATCHED_ROUNDS_MAXIMUM:
            # This is no loss: the answer may still wait for the follower's disk.
            oldest = next(iter(self._watched))
            del self._watched[oldest]
            self.flight.forget(single(-oldest))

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
        elif round_ in self._overdue:
            self._overdue[round_] -= 1
            if not self._overdue[round_]:
                del self._overdue[round_]
                self.flight.path.note_late_arrival()

    def accepted(self, index: Index, now_us: int) -> None:
        """Record that the follower has all entries up to `index`."""
        if self._lone is not None:
            if self._lone.last <= index:
                self._lone = None
                self.flight.path.note_outcome(arrived=1, lost=0)
            return

        messages = self._messages
        arrived = []
        for previous, message in messages.items():
            if message.last > index:
                break
            arrived.append(previous)
            self.unacknowledged_bytes -= message.size_bytes

        if arrived:
            for previous in arrived:
                del messages[previous]
            first_key = key_of(arrived[0])
            end_key = key_of(arrived[-1] + 1)
            self._arrived([range(first_key, end_key)], now_us)

    def will_continue_after(self, index: Index) -> bool:
        """Whether the entry after `index` is still on its way to the follower: some datagram of its
        message is in flight or waits to be sent.

        If all datagrams were reported as arrived but the follower's log still ends at `index`, the
        follower has dropped some of them, for example in a restart.
        """
        found = self._messages.get(index)
        if found is None:  # a message from before a rewind may have ended elsewhere
            messages = self._messages.values()
            found = next((one for one in messages if one.previous <= index < one.last), None)
        return found is not None and found.missing > 0

    def buffered(self, previous: Index, round_: int, now_us: int) -> None:
        """Record that the follower has buffered the message whose entries follow the index
        `previous`, because an earlier message is missing. `round_` is the round that the follower
        answered.
        """
        message = self._messages.get(previous)
        # An earlier round was a heartbeat with the same `previous_log_index`.
        if message is not None and round_ >= message.round:
            keys = range(key_of(previous), key_of(previous, message.count))
            message.missing -= self._arrived([keys], now_us)

    def pieces_arrived(self, report: EntryPiecesReceived, now_us: int) -> None:
        """Record the pieces that the follower has of an incomplete entry."""
        message = self._messages.get(report.previous_log_index)
        if message is not None and message.piece_bytes == report.piece_bytes:
            bounds = [key_of(message.previous, number) for number in report.runs]
            starts = bounds[::2]
            stops = bounds[1::2]
            keys = list(map(range, starts, stops, strict=False))
            message.missing -= self._arrived(keys, now_us)

    def _arrived(self, keys: list[range], now_us: int) -> int:
        """Record that these datagrams arrived. Returns how many were in flight or seemed lost."""
        lost = self.lost.count
        if lost:
            for some in keys:
                self.lost.remove(some)
        return lost - self.lost.count + self.flight.arrived(keys, now_us)

    def find_losses(self, now_us: int) -> None:
        """Add the datagrams that count as lost now to `lost`."""
        for keys in self.flight.take_overtaken(now_us):
            if keys.start < 0:
                round_ = -keys.start
                self._overdue[round_] = self._watched.pop(round_)
                if len(self._overdue) > WATCHED_ROUNDS_MAXIMUM:
                    oldest = next(iter(self._overdue))
                    del self._overdue[oldest]
            else:
                self.lost.add(keys)

    def clear(self) -> None:
        """Forget the messages with entries, because the leader continues elsewhere in its log."""
        if messages := self._messages:
            first = next(iter(messages))
            last = next(reversed(messages))
            self.flight.forget(range(key_of(first), key_of(last + 1)))
        messages.clear()
        self.lost.clear()
        self._lone = None
        self.unacknowledged_bytes = 0
