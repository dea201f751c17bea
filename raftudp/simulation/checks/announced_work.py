"""Checks that no component of a replica has work or a deadline that the replica would miss.

Other traffic would wake the replica and so hide a forgotten alarm. Therefore the components are
checked after each event-loop iteration.
"""

from raftudp.core.store.state_machine import ReplicatedState
from raftudp.server.replica.replica import Replica
from raftudp.simulation.checks.violations import Violation


def check_announced(server: str, replica: Replica, state: ReplicatedState, now_us: int) -> None:
    """Raise Violation if a replica has overlooked work, or has a deadline without an alarm, after
    its event-loop iteration at `now_us`. `state` is the replica's state machine.
    """
    wakes_us = replica.next_deadline()
    for alarm in replica.alarms:
        deadline_us = alarm.deadline_us()
        if max(alarm.due_us, wakes_us) > max(deadline_us, now_us):
            part = alarm.deadline_us.__qualname__
            raise Violation("alarm", f"{server} has no alarm for {part}, which is {deadline_us}")

    service = replica.service
    store = state.store
    indexes = [batch.read_index for batch in service.reads.batches.values()]
    overlooked = {
        "answers": not service.sender.responses.is_empty,
        "reads": any(index is not None and index <= state.last_applied for index in indexes),
        "renewals": store.ttls.has_renewed or store.leases.times.has_renewed,
        "a Compact": store.history.given_up != service.history_release.given_up,
    }
    for name, is_overlooked in overlooked.items():
        if is_overlooked:
            raise Violation("alarm", f"{server} has overlooked {name}")
