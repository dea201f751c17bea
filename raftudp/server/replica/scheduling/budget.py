"""The *budget* is how much work one iteration of the event loop may do besides Raft's messages.

One unit of work is the cost of reading a key (`core.store.work`). Each kind of work has its own
*share* of the budget, so that no kind can starve another. An *allowance* is the limit for one call,
usually the rest of a share.

For example, `Dispatcher.run` gets an allowance of 4,096 units, handles some requests, and reports
that it used 100. Then 3,996 are left of the share for requests. A step is never interrupted, so the
last step may exceed the allowance. See raftudp/server/replica/README.md#the-budget.
"""

from typing import NamedTuple

from raftudp.common.recent_maximum import RecentMaximum
from raftudp.limits import ITERATION_SHARE_WORK


class Load(NamedTuple):
    """How busy a replica is. Maxima are those of the last 10 to 20 seconds."""

    waiting: int
    """The number of requests in the work queues."""
    wait_us: int
    """The longest recent time that a request has spent in a work queue, until it was finished or
    dropped.
    """
    dropped: int
    """The number of requests dropped or refused because of overload, since the start."""
    work: int
    """The most units of work that one recent iteration of the event loop has used."""


class WorkBudget:
    """The units of work that each kind of task may still use in this event-loop iteration.
    Components get an allowance and return the work that they used. Their caller reports that work
    to one of the `spend_` methods.
    """

    __slots__ = (
        "_most_work",
        "_peak",
        "answers",
        "commands",
        "dropped",
        "expiry",
        "housekeeping",
        "loading",
        "longest_wait",
        "reads",
        "requests",
        "share",
        "work",
    )

    def __init__(self, now_us: int, share: int = ITERATION_SHARE_WORK) -> None:
        self.share = share
        self.requests = share
        """The units of work that this iteration has left to take requests in, and to propose
        their commands."""
        self.expiry = 0
        """The units of work that expiry has used in this iteration. They are subtracted from the
        next iteration's share for requests, up to half of it, so that the log does not grow
        faster than it is applied."""
        self.commands = share
        """The units of work that this iteration has left to apply committed commands, or to load
        a snapshot."""
        self.loading = 0
        """The units of work used in this iteration to load the leader's snapshot. They are also
        subtracted from `commands`.
        """
        self.answers = share
        """The units of work that this iteration has left to answer reads of single keys, and to
        send large answers."""
        self.reads = 0
        """The units of work that this iteration has left for watches, and for reads that
        `answers` does not cover. See `grant_background`."""
        self.housekeeping = 0
        """The units of work that this iteration has left for snapshots, and for freeing memory."""

        self.work = 0
        """The total units of work that this iteration has used so far."""
        self.dropped = 0
        """The number of requests dropped or refused because of overload, since the start."""
        self.longest_wait = RecentMaximum(now_us)
        self._most_work = RecentMaximum(now_us)
        self._peak = 0
        """The most units of work that one iteration has used since the latest call of `load`."""

    def begin_iteration(self) -> None:
        """Refill `requests`, `commands` and `answers`. `reads` and `housekeeping` lose what they
        did not use, but keep a negative balance of up to one share."""
        share = self.share
        self._peak = max(self._peak, self.work)
        self.requests = self.commands = self.answers = share
        self.loading = self.work = 0

        if self.expiry or self.reads or self.housekeeping:
            self.requests -= min(self.expiry, share // 2)
            self.expiry = 0
            self.reads = 0 if self.reads >= 0 else max(self.reads, -share)
            self.housekeeping = 0 if self.housekeeping >= 0 else max(self.housekeeping, -share)

    def end_commands(self) -> None:
        """Give up the remaining budget for commands, so that this iteration applies no more of
        them.
        """
        self.commands = min(self.commands, 0)

    def grant_background(self, *, is_idle: bool) -> None:
        """Add this iteration's budget for background work (`reads` and `housekeeping`). Call this
        after requests and commands were handled, if there is such work or a negative balance.

        The amount grows with the work that requests and commands have used. Under light load it is
        small, because a write takes several iterations and waits for the background work of each.
        Under heavy load it is large enough to keep up. An idle replica needs no large amount,
        because it can begin its next iteration at once.
        """
        foreground = min(2 * self.share - self.requests - self.commands, self.share)
        divisor = 8 if is_idle else 32
        least = self.share // divisor
        reads = max(foreground, 2 * least, 1)
        housekeeping = max(foreground // 2, least, 1)
        self.reads += reads
        self.housekeeping += housekeeping

    def spend_requests(self, work: int) -> None:
        """Charge work to the share for requests."""
        self.requests -= work
        self.work += work

    def spend_expiry(self, work: int) -> None:
        """Charge the work of expiry to the next iteration's share for requests."""
        self.expiry += work
        self.work += work

    def spend_commands(self, work: int) -> None:
        """Charge work to the share for commands."""
        self.commands -= work
        self.work += work

    def spend_loading(self, work: int) -> None:
        """Charge the work of loading a snapshot to the share for commands."""
        self.loading += work
        self.spend_commands(work)

    def spend_answers(self, work: int) -> None:
        """Charge work to the share for answers."""
        self.answers -= work
        self.work += work

    def spend_reads(self, work: int) -> None:
        """Charge work to the share for watches and long reads."""
        self.reads -= work
        self.work += work

    def spend_housekeeping(self, work: int) -> None:
        """Charge work to the share for housekeeping."""
        self.housekeeping -= work
        self.work += work

    def count_dropped(self) -> None:
        """Count a request that was dropped or refused because of overload."""
        self.dropped += 1

    def load(self, waiting: int, now_us: int) -> Load:
        """How busy the replica is. Call this several times a second."""
        self._most_work.note(max(self._peak, self.work), now_us)
        self._peak = 0
        self.longest_wait.note(0, now_us)
        return Load(waiting, self.longest_wait.value, self.dropped, self._most_work.value)
