"""Frees the history of changes below the revision of a `Compact` command, once no reader needs it.

Programs often compact at the current revision, while paginated lists are being read and watches are
slightly behind. Those lists and watches must be able to continue. Each replica decides by itself
when to free its history, because the history is not replicated.
"""

from collections import OrderedDict
from collections.abc import Callable, Hashable
from typing import Final, NamedTuple

from raftudp.core.consensus.state import NEVER
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.core.store.work import PASSED_PER_KEY
from raftudp.limits import MIB, REPEATED_WITHIN_US
from raftudp.server.replica.scheduling.alarms import NOW, Alarm

LATEST_BYTES: Final = 8 * MIB
LATEST_KEPT_US: Final = 5_000_000
"""How long the latest changes, up to `LATEST_BYTES`, are kept after a `Compact`. They are for
watches that this replica does not know to be behind, for example because an answer was lost.
"""
NEXT_PAGE_US: Final = 60_000_000
"""How long the history of changes that a paginated list needs is kept after a page was read,
despite a `Compact`.
"""
READERS_MAXIMUM: Final = 8_192
INTERVAL_US: Final = 250_000


class _Hold(NamedTuple):
    """A reader's claim on the history: the changes after revision `after` are kept until
    `until_us`."""

    after: int
    until_us: int
    is_shared: bool = False
    """Whether several paginated lists share this hold. If so, the last page of one list does not
    release it."""


class HistoryRelease:
    """Frees a replica's history of changes after a `Compact` command. This class expresses
    revisions as log indexes.
    """

    def __init__(self, state_machine: ReplicatedState, clock: Callable[[], int]) -> None:
        """`clock` returns the time of the current iteration, in microseconds."""
        self._state_machine = state_machine
        self._clock = clock
        self._readers: OrderedDict[Hashable, _Hold] = OrderedDict()
        self.given_up = 0
        """The revision (as a log index) up to which `Compact` commands have allowed the history to
        be freed, as of the latest call of `note_compact`.
        """
        self._recent = (0, 0)
        """A pair of a compaction revision (`given_up`) and the end of its grace period, which lasts
        `LATEST_KEPT_US`. After that time the revision is copied to `_settled`, and even the most
        recent changes below it may be freed.
        """
        self._settled = 0
        self._next_step_us = NEVER
        self.alarm: Final = Alarm(lambda: self._next_step_us)
        """The alarm that says when `step` must be called."""

    def note_compact(self) -> None:
        """Begin to free history after a `Compact` command. Call this when
        `state_machine.history.given_up` differs from `self.given_up`.
        """
        self.given_up = self._state_machine.history.given_up
        self._next_step_us = NOW
        self.alarm.set()

    def note_page(self, reader: Hashable, revision: int, *, is_first: bool, has_more: bool) -> None:
        """Keep the history at `revision` for a paginated list of which a page was just read.
        After the last page the history is kept briefly, because the client may have to ask for
        that page again."""
        now_us = self._clock()
        hold = self._readers.get((reader, revision))
        soon_us = now_us + REPEATED_WITHIN_US
        if hold is None and not has_more:
            return

        is_shared = hold is not None and hold.until_us > soon_us and (is_first or hold.is_shared)
        until_us = now_us + NEXT_PAGE_US if has_more or is_shared else soon_us
        self._hold((reader, revision), _Hold(revision, until_us, is_shared), now_us)

    def note_watch(self, after: int) -> None:
        """Keep the changes after revision `after` for `REPEATED_WITHIN_US`, because a watch has
        received only some of them.
        """
        now_us = self._clock()
        interval = now_us // INTERVAL_US  # its watches count as one reader
        if earlier := self._readers.get(interval):
            after = min(after, earlier.after)
        self._hold(interval, _Hold(after, now_us + REPEATED_WITHIN_US), now_us)

    def _hold(self, reader: Hashable, hold: _Hold, now_us: int) -> None:
        readers = self._readers
        readers[reader] = hold
        readers.move_to_end(reader)

        oldest = next(iter(readers.values()))
        if len(readers) > READERS_MAXIMUM or oldest.until_us <= now_us:
            readers.popitem(last=False)

    def step(self, now_us: int) -> int:
        """Free one block of changes or one deleted range that no reader needs any more, if there is
        any. Returns the units of work used.
        """
        store = self._state_machine.store
        recent_revision, grace_end_us = self._recent
        if now_us >= grace_end_us:
            self._settled = min(recent_revision, self.given_up)
            self._recent = self.given_up, now_us + LATEST_KEPT_US

        held = [after for after, until_us, _ in self._readers.values() if until_us > now_us]
        unread = min([self.given_up, *held])

        changes = store.history.changes
        # A watch may still start with the changes of the revision that `Compact` has named.
        work = (
            changes.drop_up_to(min(self.given_up - 1, unread), LATEST_BYTES)
            or changes.drop_up_to(min(self._settled - 1, unread), 0)
            or store.drop_old_values(min(self._settled, unread))
        )

        if not work:
            is_done = self._settled == unread == self.given_up and not store.needs_clean_up
            self._next_step_us = NEVER if is_done else now_us + INTERVAL_US
        return 1 + work + len(self._readers) // PASSED_PER_KEY
