"""Detects two processes that run as the same instance, on copies of one data directory.

With a disk, an instance continues in a new process after a restart. So other servers see a new
process ID under the same instance ID, once for each restart. If the old process still sends
messages long after that, both are running, and their votes and acknowledgements are worthless. See
raftudp/system/disk/README.md#old-copies-of-a-data-directory.
"""

from typing import Final

from raftudp.core.consensus.vocabulary import ServerId
from raftudp.limits import SENDING_PROCESSES_MAXIMUM

OVERLAP_US: Final = 5_000_000
"""How long messages of an instance's old process may still arrive after its new process was first
heard. A later message is taken to mean that both are running.
"""


class _Processes:
    """The latest two processes that sent messages as one instance."""

    __slots__ = ("_first_heard_us", "_is_reported", "_newer", "_older")

    def __init__(self, process: bytes, now_us: int) -> None:
        self._older: bytes | None = None
        self._newer = process
        self._first_heard_us = now_us
        """When the newer process was first heard."""
        self._is_reported = False

    def knows(self, process: bytes) -> bool:
        """Whether `process` is one of the two."""
        return process in (self._newer, self._older)

    def note_restart(self, process: bytes, now_us: int) -> None:
        """Record that the instance continues in the new `process`."""
        self._older = self._newer
        self._newer = process
        self._first_heard_us = now_us

    def detect_duplicate(self, process: bytes, now_us: int) -> bool:
        """Return whether a message from `process` is the first proof that both are running."""
        is_late = process == self._older and now_us >= self._first_heard_us + OVERLAP_US
        if not is_late or self._is_reported:
            return False
        self._is_reported = True
        return True


class DuplicateProcessWatch:
    """Remembers which processes send messages for each instance."""

    def __init__(self) -> None:
        self._processes: dict[ServerId, _Processes] = {}
        self._found: list[ServerId] = []
        self._restarted: set[ServerId] = set()

    def observe(self, sender: ServerId, process: bytes, now_us: int) -> None:
        """Record that `process` sent a message as the instance `sender`, and detect a restart or a
        duplicate process.
        """
        processes = self._processes.get(sender)
        if processes is None:
            if len(self._processes) >= SENDING_PROCESSES_MAXIMUM:
                oldest = next(iter(self._processes))
                del self._processes[oldest]
            self._processes[sender] = _Processes(process, now_us)
        elif not processes.knows(process):
            processes.note_restart(process, now_us)
            self._restarted.add(sender)
        elif processes.detect_duplicate(process, now_us):
            self._found.append(sender)

    def take_restarted(self) -> set[ServerId]:
        """Instances that have got a new process since the previous call."""
        restarted = self._restarted
        self._restarted = set()
        return restarted

    def take_found(self) -> list[ServerId]:
        """Instances that run in two processes. Each is returned once."""
        found = self._found
        self._found = []
        return found
