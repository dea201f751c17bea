"""What a leader knows about one follower, and how much it may send to it.

There are three modes:
- *probe*: the leader doesn't know up to which index the logs agree. It sends one message at a time.
- *replicate*: it sends messages without waiting, as fast as the follower's `Path` allows.
- *snapshot*: the log does not have the entries that the follower needs. `snapshotting` sends a
  snapshot.
"""

from enum import IntEnum

from raftudp.core.congestion.path import Path
from raftudp.core.consensus.early_heartbeat import EarlyHeartbeat
from raftudp.core.consensus.entry_transfer import EntryTransfer
from raftudp.core.consensus.inputs import PathMeasured
from raftudp.core.consensus.snapshot_transfer import Cut, SnapshotTransfer
from raftudp.core.consensus.vocabulary import Index
from raftudp.limits import DATAGRAM_BYTES_MAXIMUM, REORDER_BYTES_MAXIMUM

DELAY_STEP_US = 10_000
DELAY_US_MAXIMUM = 12_000_000


class Mode(IntEnum):
    """How entries are sent to a follower."""

    PROBE = 0
    REPLICATE = 1
    SNAPSHOT = 2


class Progress:
    """The progress of one follower. Invariant: `match_index < next_index`."""

    __slots__ = (
        "acknowledged_round",
        "body_bytes",
        "caught_up_us",
        "delay_us",
        "early",
        "entries",
        "has_lost_data",
        "is_outdated",
        "last_heard_us",
        "level",
        "machine",
        "match_index",
        "matched_round",
        "message_bytes",
        "mode",
        "next_index",
        "notice_us",
        "path",
        "probe_sent",
        "rewound_at_round",
        "rtt_us",
        "sent_commit_index",
        "snapshot",
        "snapshot_cut",
    )

    next_index: Index
    """The index of the next entry to send. An entry that travels in pieces stays the next one
    until all of them have left.
    """
    body_bytes: int
    """The size of the largest message in an ordinary datagram."""
    message_bytes: int
    """The size of the largest message with entries. It exceeds `body_bytes` while the path carries
    blocks.
    """
    rewound_at_round: int
    """The number of the first round of messages whose rejections count.

    Earlier rounds were sent before `next_index` last moved back, or before this leadership.
    """

    def __init__(self, next_index: Index, next_round: int, body_bytes: int) -> None:
        self.mode = Mode.PROBE
        self.match_index: Index = 0
        self.next_index = next_index

        self.level: int | None = None
        """The highest feature level that the follower supports, as its latest answer says; None if
        unknown.
        """
        self.machine: int | None = None
        """The `machine_number` of the user's state machine that the follower runs; 0 if it runs
        none. None until the follower has accepted a message.
        """
        self.is_outdated = False
        """Whether the leader has already added the trace event that the follower lacks the log's
        feature level.
        """

        self.sent_commit_index: Index = 0
        """The commit index in the latest message to the follower."""
        self.notice_us: int | None = None
        """When to send the follower a message just to announce a higher commit index. None if no
        such message is planned.
        """
        self.probe_sent = False
        """Whether the single message allowed in `Mode.PROBE` was sent. The next one waits for its
        answer or for a heartbeat.
        """

        self.acknowledged_round = 0
        """The number of the latest round (the leader's messages of one step) that the follower
        answered; 0 if there is none.
        """
        self.last_heard_us: int | None = None
        """When the leader *sent* the latest message that the follower answered; None before the
        first answer.
        """
        self.rtt_us: int | None = None
        """The time from sending `acknowledged_round` to the follower's first response, which need
        not have waited for its disk. None before any response.
        """
        self.delay_us = 0
        """How long the follower's answers take at present, including its disk. The leader adds this
        time to its timeouts for the follower.
        """
        self.caught_up_us: int | None = None
        """The latest time as of which the follower is known to be caught up. When an answer shows
        that the follower has all entries that were committed when the leader *sent* the answered
        message, this field becomes that send time.
        """

        self.matched_round = 0
        """The leader's round number when `match_index` last increased. Only the rejection of a
        later round can show that the follower lost entries.
        """
        self.has_lost_data = False
        """Whether the follower lost entries that it had acknowledged. If so, its answers don't
        count any more.
        """

        self.snapshot: SnapshotTransfer | None = None
        """In snapshot mode: the snapshot that is being sent."""
        self.body_bytes = body_bytes
        self.message_bytes = body_bytes
        self.snapshot_cut: Cut | None = None
        """How the snapshot is divided into pieces for this follower. The next transfer keeps this
        division, so that the pieces that have arrived stay usable.
        """

        self.path = Path(body_bytes)
        self.entries = EntryTransfer(self.path)
        """In replicate mode: the messages that are not acknowledged yet."""
        self.early = EarlyHeartbeat()
        self.rewound_at_round = next_round

    def can_read(self, level: int) -> bool:
        """Whether the follower is known to support the feature level of the log. Everyone supports
        level 0.
        """
        return not level or (self.level is not None and self.level >= level)

    @property
    def has_unacknowledged(self) -> bool:
        """Whether entries are on their way to the follower."""
        return self.mode is Mode.REPLICATE and self.match_index + 1 < self.next_index

    def is_buffer_full(self, size_bytes: int) -> bool:
        """Whether another `size_bytes` of entries could overflow the follower's `ReorderBuffer`, if
        the oldest unacknowledged message were lost.
        """
        room_bytes = self.entries.unacknowledged_bytes + size_bytes + DATAGRAM_BYTES_MAXIMUM
        return room_bytes > REORDER_BYTES_MAXIMUM

    def matched(self, index: Index, round_: int, now_us: int) -> bool:
        """Record that the follower's log matches up to `index`. Returns whether that is new.

        `round_` is the latest round that was sent when the answer arrived.
        """
        if self.mode is not Mode.REPLICATE:
            if self.mode is Mode.SNAPSHOT and self.next_index > index + 1:
                return False  # a late answer, about entries that the log no longer continues
            self._continue_at(Mode.REPLICATE, max(self.match_index, index) + 1)

        self.entries.accepted(index, now_us)
        if index <= self.match_index:
            return False

        self.match_index = index
        self.matched_round = round_
        self.next_index = max(self.next_index, index + 1)
        return True

    @property
    def estimated_last_index(self) -> Index:
        """How much of the log the follower seems to have. Only for reports, never for a commit.

        `match_index` is 0 until the follower accepts a message of this leader, whatever it has.
        Until then, the follower is assumed to have all entries before `next_index`.
        """
        if self.mode is Mode.PROBE and not self.match_index:
            return self.next_index - 1
        return self.match_index

    def resize(self, measured: PathMeasured, next_round: int) -> None:
        """Set the size limits of messages to this follower. If an unacknowledged message exceeds a
        reduced limit, it may never arrive, so all unacknowledged entries are resent in smaller
        messages.
        """
        message_bytes = measured.block_bytes or measured.body_bytes
        first_index = self.entries.first_index
        has_shrunk = message_bytes < self.message_bytes
        if has_shrunk and first_index is not None and not self.entries.fits(message_bytes):
            self._continue_at(Mode.REPLICATE, max(first_index, self.match_index + 1))
            self.rewound_at_round = next_round

        self.body_bytes = measured.body_bytes
        self.message_bytes = message_bytes
        # The link carries a block as packets of the ordinary size. Counted in blocks, the first
        # window, the smallest window and a burst would each be 40 times too large for it.
        self.path.resize(measured.body_bytes)

    def compacted(self, base_index: Index) -> None:
        """Adjust replication after the leader has compacted its log up to `base_index`. The
        follower gets a snapshot unless it is known to have all compacted entries.
        """
        if self.match_index < base_index:
            self._continue_at(Mode.SNAPSHOT, base_index + 1)
        else:  # a lost message, of which the follower has acknowledged the beginning
            self._continue_at(Mode.REPLICATE, self.match_index + 1)

    def rejected(
        self, rejected_index: Index, resume_after: Index, agreed: bool, round_: int, now_us: int
    ) -> bool:
        """Record that the log did not match at `rejected_index`. Returns whether `next_index` moved
        back.

        The follower answered a message of `round_`. Sending continues after `resume_after`, at full
        speed if the logs are known to agree there. A late rejection never moves `next_index` back
        to or below `match_index`.
        """
        if (
            self.mode is Mode.SNAPSHOT
            or round_ < self.rewound_at_round
            or not self.match_index < rejected_index < self.next_index
        ):
            return False

        # A hint below `match_index` is older than an acceptance, so it says nothing about the gap.
        is_late = resume_after < self.match_index and self.mode is Mode.REPLICATE
        if agreed and (is_late or self.entries.will_continue_after(resume_after)):
            # An earlier message is lost or late. Only that one is sent again, once it is known.
            self.entries.buffered(rejected_index, round_, now_us)
            return False

        previous_index = min(resume_after, rejected_index - 1)
        next_index = max(self.match_index, previous_index) + 1
        mode = Mode.REPLICATE if agreed else Mode.PROBE
        self._continue_at(mode, next_index)
        return True

    def _continue_at(self, mode: Mode, next_index: Index) -> None:
        """Switch to `mode`, continue sending at `next_index`, and forget the entries and snapshot
        in flight.
        """
        self.mode = mode
        self.next_index = next_index
        self.probe_sent = False
        self.entries.clear()
        self.end_snapshot()

    def end_snapshot(self) -> None:
        """Stop sending the snapshot, if there is one."""
        if self.snapshot is not None:
            self.snapshot.flight.clear()
            self.snapshot = None

    def heard(self, round_: int, sent_us: int, now_us: int) -> None:
        """Record the answer to a message of `round_`, which was sent at `sent_us`."""
        if round_ > self.acknowledged_round:
            self.acknowledged_round = round_
            self.last_heard_us = sent_us
            self.rtt_us = now_us - sent_us

    def answered_after(self, took_us: int) -> None:
        """Set `delay_us` from the time that an answer took. Each answer can at most about double
        the value, so that a few delayed answers do not make a dead server seem merely slow.
        """
        if took_us > DELAY_STEP_US:
            took_us = min(took_us, 2 * self.delay_us + DELAY_STEP_US, DELAY_US_MAXIMUM)
        self.delay_us = took_us

    @property
    def network_rtt_us(self) -> int:
        """The round-trip time without queueing and without the follower's disk; 0 until
        measured.
        """
        return min(self.path.idle_rtt_us, self.rtt_us or 0)

    def holds_committed(self, sent_us: int, commit_index: Index) -> None:
        """Advance `caught_up_us` to `sent_us` if the follower has all entries up to `commit_index`.
        The arguments are the time and the commit index at which the answered message was sent.
        """
        if self.match_index >= commit_index and not self.has_lost_data:
            if self.caught_up_us is None or sent_us > self.caught_up_us:
                self.caught_up_us = sent_us
