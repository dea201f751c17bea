"""A leader compares the state machines of the replicas from time to time."""

import pytest

from raftudp.core.consensus.inputs import CommandsProposed
from raftudp.core.store.commands import CompareMachines
from raftudp.formats.encoding.records import decode_command
from raftudp.limits import MACHINE_COMPARED_BYTES_MAXIMUM
from raftudp.server.replica.admin.machine_comparison import INTERVAL_US, MachineComparison
from tests.core.store.words_machine import in_use


class AloneReplica:
    """A replica that applies its proposals at once."""

    def __init__(self) -> None:
        self.store = in_use()
        self.comparison = MachineComparison(self.store.machine)

    def call(self) -> None:
        """Execute a command of the state machine."""
        self.store.call(self.store.machine.last_applied, b"word")

    def compare(self, now_us: int) -> CompareMachines | None:
        """The proposals at this time."""
        is_wanted = self.store.machine.own_machine.has_new_results
        inputs = self.comparison.core_inputs(now_us) if is_wanted else []
        if not inputs:
            return None
        (proposed,) = inputs
        assert isinstance(proposed, CommandsProposed)
        (data,) = proposed.commands
        self.store.apply(decode_command(data))
        operation = decode_command(data).operation
        assert isinstance(operation, CompareMachines)
        return operation


def test_comparisons_follow_calls() -> None:
    """There is none without new results, and none soon after another one."""
    replica = AloneReplica()
    assert replica.compare(INTERVAL_US) is None
    replica.call()
    assert replica.compare(INTERVAL_US) == (0, b"", True)
    assert replica.compare(2 * INTERVAL_US) is None
    replica.call()
    assert replica.compare(2 * INTERVAL_US - 1) is None
    second = replica.compare(2 * INTERVAL_US)
    assert second is not None
    assert (second.compared_at, second.digest) == (5, b"")
    replica.call()
    third = replica.compare(3 * INTERVAL_US)
    assert third is not None and len(third.digest) == 32


@pytest.mark.parametrize("size_bytes", [0, MACHINE_COMPARED_BYTES_MAXIMUM + 1])
def test_a_large_state_is_not_compared(size_bytes: int) -> None:
    """It takes too long to save it on all replicas at once."""
    replica = AloneReplica()
    replica.call()
    replica.store.machine.own_machine.size_bytes = size_bytes
    comparison = replica.compare(INTERVAL_US)
    assert comparison is not None
    assert comparison.with_state is (size_bytes == 0)
