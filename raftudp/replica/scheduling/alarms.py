"""How the parts of a replica say that they have work. An iteration calls only those that are due.

See raftudp/replica/README.md#alarms.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final

from raftudp.consensus.state import NEVER

NOW: Final = 0
"""A time that has always passed."""


class Alarm:
    """When one part must be called. It may be early, but never later than the part's deadline."""

    __slots__ = ("deadline_us", "due_us", "group")

    def __init__(self, deadline_us: Callable[[], int]) -> None:
        self.deadline_us: Final = deadline_us
        """Computes the exact time from the state of the part."""
        self.due_us = NEVER
        self.group: AlarmGroup | None = None

    def set(self, due_us: int = NOW) -> None:
        """The part has new work at this time. An earlier time stays."""
        if due_us < self.due_us:
            self.due_us = due_us
            if self.group is not None and due_us < self.group.due_us:
                self.group.due_us = due_us

    def reset(self) -> None:
        """Ask the part for its deadline, usually after it has worked."""
        self.due_us = self.deadline_us()
        if self.group is not None:
            self.group.due_us = min([alarm.due_us for alarm in self.group.alarms])


class AlarmGroup:
    """Several alarms, so that one comparison shows that none is due."""

    __slots__ = ("alarms", "due_us")

    def __init__(self, alarms: Iterable[Alarm]) -> None:
        self.alarms: Final = tuple(alarms)
        self.due_us = min(alarm.due_us for alarm in self.alarms)
        for alarm in self.alarms:
            alarm.group = self
