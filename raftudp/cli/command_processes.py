"""Tracks the processes of the command that `raftudp lock` or `raftudp lease run` runs.

They are the command and all its descendants. When a descendant ends, the kernel makes the tracking
process the parent of its children (PR_SET_CHILD_SUBREAPER). Such an orphan still belongs to the
command, unless it has its own session: then it is a daemon, and is left running.
"""

import os
import signal
from collections import defaultdict
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from raftudp.common.system import IS_LINUX
from raftudp.server.runtime.stopping.parent_death_signal import prctl

_PR_SET_CHILD_SUBREAPER: Final = 36
"""The `prctl` option that makes a process adopt orphans, from `<linux/prctl.h>`."""


def adopt_orphans() -> None:
    """Make this process the new parent of any descendant whose own parent ends."""
    prctl(_PR_SET_CHILD_SUBREAPER, 1)


class _Process(NamedTuple):
    """A process that has not ended."""

    number: int
    parent: int
    session: int


class CommandProcesses:
    """The descendants of this process that belong to the command."""

    def __init__(self, command: int | None = None) -> None:
        """Track the processes of a command. `command` is the process ID of the command itself, if
        it is a child of the calling process.
        """
        self._command = command
        self._sessions = {os.getsid(0)}
        """The IDs of the Unix sessions whose orphaned processes count as part of the command, and
        not as daemons: this process's session, and those of all processes that `send` has
        signalled.
        """
        self.status: int | None = None
        """The exit status of the command, or -N if signal N killed it. None until the command is
        reaped, and always if no process ID was given.
        """
        self._orphan: int | None = None
        """The ID of one running process that the command has left behind; None if none is known. It
        is cached so that not every check has to scan /proc.
        """

    def reap_and_check(self) -> bool:
        """Reap the children that have ended, and return whether any process of the command still
        runs. This sets `status` when the command itself has ended.
        """
        has_children = self._reap()
        if not has_children:
            return False
        return self._is_command_running or self._look_for_orphans() or _has_child_ended()

    def kill(self) -> list[int]:
        """Send SIGKILL to all processes of the command. Returns the IDs of the processes that this
        user may not signal.
        """
        # The search takes long on a busy machine, so the command stops working before it. It is not
        # killed yet: its children would become orphans, and might count as daemons.
        if self._command is not None and self.status is None:
            with suppress(PermissionError):  # `send` reports it
                os.kill(self._command, signal.SIGSTOP)
        return self.send(signal.SIGKILL)

    def send(self, *numbers: int) -> list[int]:
        """Send signals to all processes of the command. Returns the IDs of processes that can't be
        signalled, because they belong to other users.

        `sudo` runs its command in another session. The signal may end `sudo` first, so from now on
        orphans in the sessions of the signalled processes belong to the command too.
        """
        refused = []
        for process, _, session in self._find():
            self._sessions.add(session)
            try:
                for number in numbers:
                    os.kill(process, number)
            except PermissionError:
                refused.append(process)
            except ProcessLookupError:
                pass  # the process has just ended
        return refused

    @property
    def _is_command_running(self) -> bool:
        return self._command is not None and self.status is None

    def _reap(self) -> bool:
        """Take the exit status of all children that have ended. Returns whether others are left."""
        while True:
            try:
                process, status = os.waitpid(-1, os.WNOHANG)
            except ChildProcessError:
                return False
            if not process:
                return True

            if process == self._orphan:
                self._orphan = None
            if process == self._command:
                self.status = os.waitstatus_to_exitcode(status)

    def _look_for_orphans(self) -> bool:
        """Return whether processes are left, now that the command itself has ended. One of them is
        remembered for the next call.
        """
        if self._orphan is None or os.getsid(self._orphan) not in self._sessions:
            self._orphan = next((process.number for process in self._find()), None)
        return self._orphan is not None

    def _find(self) -> list[_Process]:
        """List the command's processes. Children of this process come first."""
        children = defaultdict(list)
        for process in _all_processes():
            children[process.parent].append(process)

        found = [
            child
            for child in children[os.getpid()]
            if child.session in self._sessions or child.number == self._command
        ]
        for process in found:  # the list grows during the loop
            found += children[process.number]
        return found


def _has_child_ended() -> bool:
    """Whether a child of this process has ended."""
    # The search misses the child of a process that forks and ends during it. So the command counts
    # as running until a search sees no process end.
    if not IS_LINUX:
        raise AssertionError("the command is refused at its start")
    return os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT) is not None


def _all_processes() -> list[_Process]:
    """All processes, without zombies: in a container, those may be listed for ever."""
    found = []
    for file in Path("/proc").glob("[0-9]*/stat"):
        with suppress(OSError):  # the process has just ended
            _, _, after_name = file.read_bytes().rpartition(b")")
            state, parent, _, session = after_name.split()[:4]
            if state not in (b"Z", b"X"):
                found.append(_Process(int(file.parent.name), int(parent), int(session)))
    return found
