"""Checks that a healthy majority keeps its leader in spite of slowness and load."""

from collections.abc import Iterator
from contextlib import contextmanager

from raftudp.core.consensus.trace import Action, TraceEvent
from raftudp.simulation.checks.violations import Violation


class SteadyLeader:
    """Checks that no server steps down or starts an election during the periods in which a test
    requires a stable leader.
    """

    def __init__(self) -> None:
        self._is_required = False

    @contextmanager
    def required(self) -> Iterator[None]:
        """Within this block the present leader must stay. Pre-votes are allowed."""
        self._is_required = True
        try:
            yield
        finally:
            self._is_required = False

    def check(self, server: str, event: TraceEvent) -> None:
        """Raise Violation if a server steps down or starts an election within a `required`
        block.
        """
        if self._is_required and event.action in (Action.STEP_DOWN, Action.TIMEOUT):
            what = "steps down" if event.action is Action.STEP_DOWN else "starts an election"
            raise Violation(
                "steady leader", f"{server} {what} in term {event.term}, although nothing failed"
            )
