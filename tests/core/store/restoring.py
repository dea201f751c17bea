"""The states, backups and commands for a restore in a store."""

from raftudp.core.store import commands as c
from raftudp.core.store.commands import Operation, Outcome
from raftudp.core.store.keys.records import key_value_of
from raftudp.core.store.keys.slices import RecordsSlice
from raftudp.core.store.restores.commands import (
    BeginRestore,
    DataSlice,
    RestoreBlock,
    Source,
    SwitchRestore,
)
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.core.store.user_machine.runner import MachineRunner
from raftudp.feature_level import RESTORES
from raftudp.formats.encoding.records import decode_command
from raftudp.limits import LOCK_PREFIX
from tests.core.store.applying import CLIENT, apply, opening, read_all, write
from tests.core.store.words_machine import Words

BEGIN = BeginRestore(9, "monday", Source.OTHER_CLUSTER, 1, 200, False, revision=3)
SWITCH = SwitchRestore(9, 1, 0)
RECORD = (2).to_bytes(8) + b"saved"
LOCK = LOCK_PREFIX + b"a"


def block(number: int, *keys: bytes) -> RestoreBlock:
    return RestoreBlock(9, number, (RecordsSlice(keys, (RECORD,) * len(keys)),))


def run(state: ReplicatedState, *operations: Operation) -> list[Outcome]:
    return [apply(state, write(state.last_applied, one)).outcome for one in operations]


def state_with(
    *operations: Operation, level: int = RESTORES, machine: type[Words] | None = None
) -> ReplicatedState:
    state = ReplicatedState(decode_command, machine=machine and MachineRunner(machine()))
    apply(state, opening(CLIENT))
    state.apply_level(2, level)
    if machine:
        apply(state, c.Command(bytes(16), 0, 0, 0, c.UseMachine("Words", 1)))
    assert set(run(state, *operations)) <= {Outcome.DONE, Outcome.ANSWERED}
    return state


def backup_of(state: ReplicatedState) -> RestoreBlock:
    frozen = state.freeze(only_data=True)
    slices = tuple(one for one in read_all(frozen) if isinstance(one, DataSlice))
    frozen.release()
    return RestoreBlock(9, 0, slices)


def values(state: ReplicatedState) -> dict[bytes, bytes]:
    return {item.key: item.value for item in state.store.items()}


def numbers(state: ReplicatedState, key: bytes) -> tuple[int, ...]:
    return key_value_of(key, state.store.records[key])[2:]
