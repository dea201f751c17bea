"""A state machine at a given feature level."""

from raftudp.core.store.state_machine import ReplicatedState
from tests.core.store.applying import machine_with_session


def machine_at(level: int) -> ReplicatedState:
    machine = machine_with_session()
    machine.apply_level(2, level)
    return machine
