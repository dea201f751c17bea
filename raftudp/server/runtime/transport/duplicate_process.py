"""Detects two processes that run as the same instance, on copies of one data directory.

With a disk, an instance continues in a new process after a restart. So other servers see a new
process ID under the same instance ID, once for each restart. If the old process still sends
messages long after that, both are running, and their votes and acknowledgements are worthless. See
raftudp/system/disk/README.md#old-copies-of-a-data-directory.
"""

from dataclasses import dataclass
from typing import Final

from raftudp.core.consensus.vocabulary import ServerId
from raftudp.limits import SENDING_PROCESSES_MAXIMUM

OVERLAP_US: Final = 5_000_000
"""How long messages of an instance's old process may still arrive after its new process was first
heard. A later message is taken to mean that both are running.
"""


@dataclass(slots=True)
class _Processes:
    """The latest two processes that sent messages as one instance."""

    newer: bytes
    first_heard_us: int
    """When the newer process was first heard."""
    older: bytes = b""
    is_reported: bool = False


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
                del self._processes[next(iter(self._processes))]
            self._processes[sender] = _Processes(process, now_us)
        elif process == processes.newer:
            return
        elif process != processes.older:
            self._restarted.add(sender)
            processes.older = processes.newer
            processes.newer = process
            processes.first_heard_us = now_us
        elif now_us >= processes.first_heard_us + OVERLAP_US and not processes.is_reported:
            processes.is_reported = True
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
