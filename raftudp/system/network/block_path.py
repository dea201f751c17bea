"""Decides when one path carries blocks (see `blocks`). There is no I/O; the caller passes the time.

A path carries blocks only while it loses nothing. It begins with a *pause*, which is counted in
bytes of large datagrams, so an idle path is never tried, and a busy one soon. Then rounds of MTU
probes have *trials*: blocks that double in size as long as they arrive promptly. After a full one,
blocks begin. Any loss ends them, and makes the next pause longer.

A round sends the MTU probe, then the block if it has one, and then the small probe. So the caller
calls `begin_round`, and, as the acknowledgements arrive, `note_probe_arrived`,
`note_block_arrived` and `note_round_answered`.
"""

from enum import Enum, auto
from typing import Final

from raftudp.core.congestion.path import NEVER
from raftudp.limits import KIB, MIB
from raftudp.system.network.blocks import EXPECTED_US

ROUND_TRIP_US_MAXIMUM: Final = 15_000
"""A path gets blocks only if one of its round trips was as short as this. On a longer path, the
processors are rarely the limit, and a lost block costs more. A round trip includes the event
loops of both ends, so a much lower limit would keep blocks from the busy replicas that need them.
"""
TRIAL_DELAY_US_MAXIMUM: Final = 3_000
"""How much later than the MTU probe before it a trial may be acknowledged. A busy receiver delays
both, but a slow link only the block. At 100 Mbit/s, a full block takes 5 ms.
"""
FIRST_TRIAL_DIVISOR: Final = 16
"""A full block is so many times as large as the first trial after a pause. A full block would hold
up the other data for 50 ms at 10 Mbit/s, so a slow link must fail at a small one.
"""
SILENCE_US: Final = 200_000
"""A receiver that is silent for so long gets no blocks until it is heard again. It may be starting
again, and a new process refuses fragments until it has got an MTU probe.
"""
PAUSE_BYTES_MINIMUM: Final = 128 * KIB
PAUSE_BYTES_MAXIMUM: Final = 64 * MIB
PAUSE_FACTOR_AFTER_LOSS: Final = 4
PAUSE_FACTOR_AFTER_LOST_TRIAL: Final = 16
"""A lost trial suggests a queue that is shorter than a block. Each trial makes such a queue drop
other data too, so few are made.
"""
PAUSE_FACTOR_AFTER_DELAY: Final = 2
FORGIVEN_BYTES: Final = 8 * MIB
"""After so many bytes in blocks without a loss, the next pause is the shortest again."""


class BlockProbe(Enum):
    """The block that a round of MTU probes has."""

    TRIAL = auto()
    """A block that shows whether the path is fast enough. `BlockPath.trial_bytes` is its size."""
    CHECK = auto()
    """A block of two fragments. It shows whether earlier blocks were lost without a trace."""


class _Phase(Enum):
    PAUSE = auto()
    TRIAL = auto()
    BLOCKS = auto()


class BlockPath:
    """The state of blocks on the path to one receiver."""

    def __init__(self) -> None:
        self._phase = _Phase.PAUSE
        self._pause_bytes = PAUSE_BYTES_MINIMUM
        self._carried_bytes = 0
        """The size of the large datagrams since the phase began, or since the latest loss."""
        self._trial_divisor = FIRST_TRIAL_DIVISOR
        self._has_unchecked_blocks = False
        self._is_near = False

        self._round_began_us = 0
        self._probe_arrived_us: int | None = None
        """When the MTU probe of the latest round was acknowledged."""
        self._awaits_block = False
        """Whether the latest round had a block, which is not acknowledged yet."""

        self._process: bytes | None = None
        self._heard_until_us = NEVER
        """When the receiver counts as silent. NEVER unless the caller uses `note_heard`."""
        self._accepted_until_us: int | None = None
        """Until when the receiver surely accepts fragments; None before it acknowledges a probe."""

    @property
    def is_paused(self) -> bool:
        """Whether neither blocks nor a trial are sent, so that the path needs no cutter."""
        return self._phase is _Phase.PAUSE

    @property
    def until_us(self) -> int:
        """The time before which messages may be sent as blocks; 0 if blocks have not begun."""
        if self._phase is not _Phase.BLOCKS or self._accepted_until_us is None:
            return 0
        return min(self._heard_until_us, self._accepted_until_us)

    @property
    def is_trial_due(self) -> bool:
        """Whether the pause is over, so that a round should begin at once."""
        return (
            self._phase is _Phase.PAUSE
            and self._carried_bytes >= self._pause_bytes
            and self._accepted_until_us is not None
        )

    def trial_bytes(self, block_bytes: int) -> int:
        """The size of the current trial, if a full block has `block_bytes`."""
        return block_bytes // self._trial_divisor

    def note_carried(self, size_bytes: int) -> None:
        """Record that data was sent which needs a block or several datagrams."""
        self._carried_bytes += size_bytes
        self._has_unchecked_blocks = True

    def note_heard(self, process: bytes, now_us: int) -> None:
        """Record an authentic datagram of the receiver. A new process needs a probe first."""
        if self._process is not None and process != self._process:
            self.stop()
            self._accepted_until_us = None
            self._pause_bytes = PAUSE_BYTES_MINIMUM
        self._process = process
        self._heard_until_us = now_us + SILENCE_US

    def begin_round(self, now_us: int, *, may_try: bool) -> BlockProbe | None:
        """Begin a round of MTU probes, and return the block that it must have, if any. `may_try`
        says whether the path's datagram size is known, and suits blocks.
        """
        if self._awaits_block:
            self.note_loss()
        self._round_began_us = now_us
        self._probe_arrived_us = None

        if may_try and self.is_trial_due:
            return self._begin_trial(now_us)
        if self._has_unchecked_blocks and now_us < self.until_us:
            self._has_unchecked_blocks = False
            self._awaits_block = True
            return BlockProbe.CHECK
        return None

    def _begin_trial(self, now_us: int) -> BlockProbe | None:
        if not self._is_near or now_us >= self._heard_until_us:
            self._pause(PAUSE_FACTOR_AFTER_DELAY)
            return None
        self._phase = _Phase.TRIAL
        self._awaits_block = True
        return BlockProbe.TRIAL

    def note_probe_arrived(self, now_us: int) -> None:
        """Record the acknowledgement of an MTU probe of the latest round, other than the small one.
        The receiver then accepts fragments for a while.
        """
        self._probe_arrived_us = now_us
        if now_us - self._round_began_us <= ROUND_TRIP_US_MAXIMUM:
            self._is_near = True

        # The other half is a margin for the fragments that wait in a queue.
        self._accepted_until_us = self._round_began_us + EXPECTED_US // 2

    def note_block_arrived(self, now_us: int) -> None:
        """Record the acknowledgement of the latest round's block. A prompt trial is followed by a
        larger one, or begins blocks if it was a full block.
        """
        self._awaits_block = False
        if self._phase is not _Phase.TRIAL:
            return

        if self._probe_arrived_us is None:
            self.note_loss()
        elif now_us - self._probe_arrived_us > TRIAL_DELAY_US_MAXIMUM:
            self._pause(PAUSE_FACTOR_AFTER_DELAY)
        elif self._trial_divisor > 1:
            self._trial_divisor //= 2
            self._phase = _Phase.PAUSE  # it is still over, so the next trial is due
        else:
            self._phase = _Phase.BLOCKS
            self._carried_bytes = 0
            self._has_unchecked_blocks = False

    def note_round_answered(self) -> None:
        """Record the acknowledgement of the latest round's small probe, which was sent last."""
        if self._awaits_block:
            self.note_loss()

    def note_loss(self) -> None:
        """Record a loss. It ends blocks or their trial. During a pause, the pause begins again."""
        if self._phase is _Phase.PAUSE:
            self.stop()
        elif self._phase is _Phase.TRIAL:
            self._pause(PAUSE_FACTOR_AFTER_LOST_TRIAL)
        else:
            self._pause(PAUSE_FACTOR_AFTER_LOSS)

    def stop(self) -> None:
        """Begin a pause of the same length as before, because the path is idle or has changed."""
        self._pause(1)

    def _pause(self, factor: int) -> None:
        if self._phase is _Phase.BLOCKS and self._carried_bytes >= FORGIVEN_BYTES:
            self._pause_bytes = PAUSE_BYTES_MINIMUM
        else:
            self._pause_bytes = min(factor * self._pause_bytes, PAUSE_BYTES_MAXIMUM)
        self._phase = _Phase.PAUSE
        self._carried_bytes = 0
        self._trial_divisor = FIRST_TRIAL_DIVISOR
        self._awaits_block = False
