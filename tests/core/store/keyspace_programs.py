"""Random programs for the keyspace, and ways to apply them and to read the result."""

from contextlib import AbstractContextManager
from unittest import mock

from hypothesis import strategies as st

from raftudp.common.old_data.levels import KEYSPACE, SKIPS
from raftudp.core.consensus.vocabulary import Entry, EntryKind
from raftudp.core.store.commands import Delete, Operation, Put, PutWithTtl
from raftudp.core.store.keys import commands as k
from raftudp.core.store.keys import ordered_records
from raftudp.core.store.keys.history import HistoryLimits
from raftudp.core.store.keys.records import KeyValue, key_value_of
from raftudp.core.store.old_data.commands import first_level_of
from raftudp.core.store.slices import Slice
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.core.store.work import STEP_WORK
from raftudp.formats.encoding.records import encode_command
from raftudp.formats.encoding.snapshots import SnapshotDecoder
from raftudp.limits import LOCK_PREFIX
from tests.core.store.applying import CLIENT, loaded_from, machine_with_session, opening, write
from tests.formats.encoding.snapshot_streams import HEAD, stream_of

ALL = (b"\0", b"\0")
TINY = HistoryLimits(block_changes=2, single_deletions=1)
keys = st.sampled_from([bytes([letter]) for letter in b"abcdefghst"])
values = st.binary(max_size=2)
leases = st.sampled_from([0, 1, -2])
numbers = st.sampled_from([1, 5, 1_000])
ends = keys | st.sampled_from([b"", b"\0"])
assigns = st.builds(k.PutKey, keys, values, leases, st.just(False), st.just(False))
steps = st.lists(assigns | st.builds(k.DeleteRange, keys, ends), max_size=4).map(tuple)
compares = st.builds(
    k.Compare, keys, ends, st.just(k.Target.VERSION), st.sampled_from(k.Relation), st.integers(0, 2)
)
fill = k.Txn((), tuple(k.PutKey(bytes([b]), b"", 0, False, False) for b in b"abcdefgh"), ())
operations: st.SearchStrategy[Operation] = st.one_of(
    st.just(fill),
    st.builds(Put, keys | st.just(LOCK_PREFIX), values),
    st.builds(k.PlainPut, keys, values),
    st.builds(Delete, keys),
    st.builds(PutWithTtl, keys, values, st.just(1_000), st.none(), st.none()),
    st.builds(
        k.Txn, st.lists(compares, max_size=1).map(tuple), steps, steps, st.none(), st.just(0)
    ),
    st.builds(k.GrantLease, leases.filter(bool), st.just(1_000)),
    st.builds(k.RevokeLease, leases, st.none()),
    st.builds(k.AdvanceEpoch, st.just(0), st.just(2), st.none() | st.integers(0, 40)),
    st.builds(
        k.RestoreKey,
        keys,
        st.none() | values,
        values,
        numbers,
        numbers,
        leases,
        st.just(0),
        numbers,
    ),
    st.builds(k.FinishRestore, numbers, st.just(0)),
)
programs = st.lists(operations, min_size=8, max_size=25)


def small_blocks() -> AbstractContextManager[object]:
    return mock.patch.multiple(ordered_records, BLOCK_KEYS_MAXIMUM=2)


def log_of(before_level: list[Operation], after_level: list[Operation]) -> list[Entry]:
    log = [
        Entry(1, EntryKind.COMMAND, encode_command(opening(CLIENT))),
        Entry(1, EntryKind.LEVEL, SKIPS),
    ]
    level = max([KEYSPACE, *map(first_level_of, after_level)])
    for operation in (*before_level, None, *after_level):
        if operation is None:
            log.append(Entry(1, EntryKind.LEVEL, level))
        else:
            sequence = 0 if isinstance(operation, k.AdvanceEpoch) else len(log)
            log.append(Entry(1, EntryKind.COMMAND, encode_command(write(sequence, operation))))
    return log


def apply_up_to(machine: ReplicatedState, log: list[Entry], last: int) -> None:
    """As a replica does: in batches of puts, where that is possible."""
    while (index := machine.last_applied + 1) <= last:
        _, kind, data = log[index - 1]
        if kind is EntryKind.LEVEL:
            machine.apply_level(index, data)
        elif not machine.apply_puts(log[:last], index - 1, EntryKind.COMMAND, STEP_WORK, None)[0]:
            machine.apply_command(index, 1, data)


def items_of(machine: ReplicatedState) -> dict[bytes, KeyValue]:
    return {key: key_value_of(key, record) for key, record in machine.store.records.items()}


def cleaned(machine: ReplicatedState) -> ReplicatedState:
    while machine.store.needs_clean_up:
        machine.store.clean_up()
    return machine


def through_stream(slices: list[Slice], index: int, level: int) -> ReplicatedState:
    head = HEAD._replace(index=index, membership_index=1, level=level)
    return loaded_from(SnapshotDecoder().feed(stream_of(slices, head)), index, level)


def enabled(limits: HistoryLimits | None = None) -> ReplicatedState:
    machine = machine_with_session(limits)
    machine.apply_level(2, KEYSPACE)
    return machine
