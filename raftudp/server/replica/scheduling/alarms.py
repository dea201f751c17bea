"""How the components of a replica say that they have work.

An iteration calls only the components that are due. See raftudp/server/replica/README.md#alarms.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, TypeAlias

from raftudp.core.consensus.state import NEVER

NOW: Final = 0
"""The deadline that means "due at once", because it is never later than the current time."""
Work: TypeAlias = Callable[[int, int], int]
"""A function that runs a component. Its arguments are the units of work that it may use and the
current time. It returns the units of work used.
"""


class Alarm:
    """The time at which a component must next be called. An alarm may be early, but never late."""

    __slots__ = ("armed", "deadline_us", "due_us")

    def __init__(self, deadline_us: Callable[[], int]) -> None:
        self.deadline_us: Final = deadline_us
        """A function that computes from the component's state when it must next be called."""
        self.due_us = NEVER
        self.armed: set[Alarm] = set()
        """The alarms that have a due time, in one set that all alarms of a `Schedule` share.
        Usually there are few.
        """

    def set(self, due_us: int = NOW) -> None:
        """Make the alarm due at `due_us`, unless it is already set to an earlier time."""
        if due_us < self.due_us:
            self.due_us = due_us
            self.armed.add(self)

    def reset(self) -> None:
        """Recompute the due time from the component's `deadline_us`, usually after the component
        has run.
        """
        self.due_us = self.deadline_us()
        if self.due_us < NEVER:
            self.armed.add(self)
        else:
            self.armed.discard(self)


class WorkStage:
    """The components that work at one point of an iteration, in the order of `add`."""

    def __init__(self, register: Callable[[Alarm], None]) -> None:
        self._register = register
        self.tasks: Final[list[tuple[Alarm, Work]]] = []

    def add(self, alarm: Alarm, work: Work) -> None:
        """Add a component to this stage, so that `work` is called whenever `alarm` is due."""
        self.tasks.append((alarm, work))
        self._register(alarm)

    def is_due(self, now_us: int) -> bool:
        """Whether any alarm is due."""
        return any(now_us >= alarm.due_us for alarm, _ in self.tasks)

    def run(self, allowance: int, now_us: int) -> int:
        """Call each component that is due with this allowance. Returns the units of work used."""
        done = 0
        for alarm, work in self.tasks:
            if now_us >= alarm.due_us:
                done += work(allowance, now_us)
                alarm.reset()
        return done


class Schedule:
    """The stages of an event-loop iteration, in order, with the alarms of their components. The
    step of the Raft core is not among them.
    """

    def __init__(self) -> None:
        self.alarms: Final[list[Alarm]] = []
        self._armed: Final[set[Alarm]] = set()
        self.loading: Final = WorkStage(self._register)
        """The stage that loads the snapshot that a leader sends."""
        self.requests: Final = WorkStage(self._register)
        """The stage that turns requests into inputs for the core. The core's step follows."""
        self.expiry: Final = WorkStage(self._register)
        """The stage that proposes the expiry of keys and leases, and the `Tick` commands that
        advance the log's clock.
        """
        self.housekeeping: Final = WorkStage(self._register)
        """The stage that makes snapshots, and frees memory."""
        self.answers: Final = WorkStage(self._register)
        """The stage that makes short answers."""
        self.reads: Final = WorkStage(self._register)
        """The stage that reads ranges and changes from the store."""
        self.sending: Final = WorkStage(self._register)
        """The stage that sends and acknowledges the parts of large messages."""

    def _register(self, alarm: Alarm) -> None:
        self.alarms.append(alarm)
        self._armed.update(alarm.armed)
        alarm.armed = self._armed

    def is_due(self, now_us: int) -> bool:
        """Whether any component of any stage has work now."""
        return bool(self._armed) and self.earliest_us(NEVER) <= now_us

    def earliest_us(self, latest_us: int) -> int:
        """The time of the earliest alarm, but not later than `latest_us`."""
        for alarm in self._armed:
            latest_us = min(latest_us, alarm.due_us)
        return latest_us
