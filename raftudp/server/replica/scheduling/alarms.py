"""How the components of a replica say that they have work.

An iteration calls only the components that are due. See raftudp/server/replica/README.md#alarms.
"""

from collections.abc import Callable
from typing import Final

from raftudp.core.consensus.state import NEVER

NOW: Final = 0
"""The deadline that means "due at once", because it is never later than the current time."""
type Work = Callable[[int, int], int]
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
        """The alarms that have a due time, in one set that all alarms of a `WorkStage` share.
        Usually there are none.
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

    def __init__(self) -> None:
        self.tasks: Final[list[tuple[Alarm, Work]]] = []
        self.armed: Final[set[Alarm]] = set()
        """The alarms of `tasks` that have a due time. Without any, `run` does nothing."""

    def add(self, alarm: Alarm, work: Work) -> None:
        """Add a component to this stage, so that `work` is called whenever `alarm` is due."""
        self.tasks.append((alarm, work))
        self.armed.update(alarm.armed)
        alarm.armed = self.armed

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
        self.loading: Final = WorkStage()
        """The stage that loads the snapshot that a leader sends."""
        self.requests: Final = WorkStage()
        """The stage that turns requests into inputs for the core. The core's step follows."""
        self.expiry: Final = WorkStage()
        """The stage that proposes the expiry of keys and leases, and the `Tick` commands that
        advance the log's clock.
        """
        self.housekeeping: Final = WorkStage()
        """The stage that makes snapshots, and frees memory."""
        self.answers: Final = WorkStage()
        """The stage that makes short answers."""
        self.reads: Final = WorkStage()
        """The stage that reads ranges and changes from the store."""
        self.sending: Final = WorkStage()
        """The stage that sends and acknowledges the parts of large messages."""

        self._stages: Final = (
            self.loading,
            self.requests,
            self.expiry,
            self.housekeeping,
            self.answers,
            self.reads,
            self.sending,
        )
        self._armed: Final = [stage.armed for stage in self._stages]

    @property
    def alarms(self) -> list[Alarm]:
        """The alarms of all stages."""
        return [alarm for stage in self._stages for alarm, _ in stage.tasks]

    def earliest_us(self, latest_us: int) -> int:
        """The time of the earliest alarm, but not later than `latest_us`."""
        for armed in filter(None, self._armed):
            for alarm in armed:
                latest_us = min(latest_us, alarm.due_us)
        return latest_us
