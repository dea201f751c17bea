"""Keeps the facts about the process that the Raft core needs, such as datagram sizes and a request
to stop, and repeats them to each new instance.
"""

from raftudp.core.consensus.inputs import Input, LeaveRequested, PathMeasured, StopRequested


class ProcessFacts:
    """Remembers the facts about the process, and queues them for the core's next step."""

    def __init__(self, core_inputs: list[Input]) -> None:
        self._core_inputs = core_inputs
        self._ending: LeaveRequested | StopRequested | None = None
        self._paths: dict[str, PathMeasured] = {}

    def repeat(self) -> None:
        """Queue all remembered facts again, for a new instance."""
        if self._ending is not None:
            self._core_inputs.append(self._ending)
        self._core_inputs += self._paths.values()

    def note_ending(self, ending: LeaveRequested | StopRequested) -> None:
        """Note that the process wants to stop, or to leave the cluster."""
        self._ending = ending
        self._core_inputs.append(ending)

    def note_path(self, measured: PathMeasured) -> None:
        """Record the maximum sizes of encoded messages to one server."""
        if self._paths.get(measured.name) != measured:
            self._paths[measured.name] = measured
            self._core_inputs.append(measured)
