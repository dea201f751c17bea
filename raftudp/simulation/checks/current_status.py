"""Checks that the status by which a replica serves its clients agrees with its Raft core."""

from raftudp.core.consensus.outputs import ServerStatus
from raftudp.core.consensus.state import State
from raftudp.simulation.checks.violations import Violation


def check_status(status: ServerStatus, state: State) -> None:
    """Raise Violation if a replica's `latest_status` has an outdated role, term or leader."""
    told = (status.role, status.term, status.leader)
    actual = (state.role, state.current_term, state.leader)
    if told != actual:
        name = state.identity.name
        raise Violation("status", f"{name} reports {told} as role, term and leader, not {actual}")
