"""Commands that carry the prefixes which the keys of their leases must have."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftudp.common.old_data.levels import ONE_REVISION
from raftudp.core.consensus.vocabulary import Entry, EntryKind
from raftudp.core.store.commands import Operation, Outcome
from raftudp.core.store.keys import commands as k
from raftudp.core.store.keys.history import HistoryLimits
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.errors import DecodeError
from raftudp.formats.encoding.records import decode_command, encode_command
from raftudp.limits import TOKEN_PREFIXES_MAXIMUM
from raftudp.simulation.models.witness import Model
from tests.core.store.applying import apply, execute, write
from tests.core.store.keyspace_programs import (
    TINY,
    apply_up_to,
    cleaned,
    enabled,
    items_of,
    keys,
    log_of,
    small_blocks,
)

OWN = (b"own/",)
leases = st.sampled_from([1, -2])
prefixes = st.lists(keys | st.just(b""), max_size=5).map(tuple)
puts = st.lists(st.builds(k.PutKey, keys, st.just(b""), leases), min_size=1, max_size=4).map(tuple)
operations = st.one_of(
    st.builds(k.GrantLease, leases, st.just(1_000)),
    st.builds(k.Txn, st.just(()), puts, st.just(()), st.none() | prefixes, st.just(0)),
    st.builds(k.DeleteRange, keys, keys).map(lambda deletion: k.Txn((), (deletion,))),
    st.builds(k.RevokeLease, leases, prefixes),
)


def with_lease(names: list[bytes]) -> ReplicatedState:
    machine = enabled(HistoryLimits(single_deletions=1))
    machine.apply_level(3, ONE_REVISION)
    execute(machine, k.GrantLease(7, 1_000))
    for name in names:
        machine.store.put(name, b"", machine.last_applied, 7)
    return machine


def cost(machine: ReplicatedState, operation: Operation) -> tuple[k.Failure, int]:
    """The failure of a command, and the work that it took."""
    index = machine.last_applied + 1
    work = sum(machine.command_steps(index, 1, encode_command(write(index - 1, operation))))
    return machine.keyspace.receipt_at(index).failure, work


def leased_put(key: bytes, within: k.Prefixes) -> k.Txn:
    return k.Txn((), (k.PutKey(key, b"", 7),), (), within)


@given(st.lists(operations, min_size=8, max_size=25))
def test_the_outcome_does_not_depend_on_the_clean_up(program: list[Operation]) -> None:
    """One replica cleans up after each deleted range, and one never does. Both agree with the
    model.
    """
    log = log_of([], [k.GrantLease(1, 1_000), *program])
    log[2] = Entry(1, EntryKind.LEVEL, ONE_REVISION)
    with small_blocks():
        eager, lazy = (ReplicatedState(decode_command, TINY) for _ in range(2))
        for last in range(1, len(log) + 1):
            apply_up_to(cleaned(eager), log, last)
            apply_up_to(lazy, log, last)
            assert eager.keyspace.receipt_at(last) == lazy.keyspace.receipt_at(last)
        expected = Model(log).keyspace.keys
        assert items_of(eager) == items_of(cleaned(lazy)) == expected
        assert len(lazy.store.leases.index) == len(expected)


@pytest.mark.parametrize("foreign", [b"a", b"own", b"own0", b"p", b"z\xff"])
def test_one_foreign_key_refuses_the_whole_command(foreign: bytes) -> None:
    """Wherever it is among the others, and also if the lease is in the branch that is not taken."""
    machine = with_lease(
        [foreign, *(b"%b/%04d" % (p, n) for p in (b"own", b"x") for n in range(999))]
    )
    within = (b"x/", b"own/1", b"own/")
    before = items_of(machine)
    untaken = k.Txn((), (k.PutKey(b"own/a"),), (k.Txn((), (k.PutKey(b"own/b", b"", 7),)),), within)
    for operation in (leased_put(b"own/a", within), untaken, k.RevokeLease(7, within)):
        assert cost(machine, operation)[0] is k.Failure.LEASE_FORBIDDEN
    assert items_of(machine) == before
    assert not cost(machine, k.RevokeLease(7, (*within, foreign)))[0] and not items_of(machine)


def test_the_check_does_not_grow_with_the_lease() -> None:
    """Each of 3,000 puts takes the same work, and its estimate is not below that."""
    machine = with_lease([b"own/"])
    costs = {cost(machine, leased_put(b"own/%04d" % number, OWN)) for number in range(3_000)}
    ((failure, work),) = costs
    assert not failure and work < 2 * machine.work_of(leased_put(b"own/a", OWN)) < 1_000


def test_deleted_keys_are_no_obstacle_and_are_passed_once() -> None:
    """The index still has the keys of a large deleted range, with one that exists among them."""
    machine = with_lease([b"k%04d" % number for number in range(3_000)])
    execute(machine, k.DeletePrefix(b"k"), leased_put(b"k2000", k.ANY_KEY))
    assert machine.store.leases.count_keys(7) == 3_000
    assert cost(machine, leased_put(b"own/a", OWN))[0] is k.Failure.LEASE_FORBIDDEN
    execute(machine, k.DeletePrefix(b"k"))
    first, second = (cost(machine, leased_put(b"own/a", OWN)) for _ in range(2))
    assert first[0] is second[0] is k.Failure.NONE and second[1] < 500 < first[1]
    assert len(cleaned(machine).store.leases.index) == 1


@pytest.mark.parametrize("operation", [k.RevokeLease(7, OWN), leased_put(b"a", OWN)])
def test_prefixes_need_their_level(operation: Operation) -> None:
    """Version 0.5.0 can't decode such a command, so no replica may execute it."""
    machine = enabled()
    execute(machine, k.GrantLease(7, 1_000))
    assert apply(machine, write(9, operation)).outcome is Outcome.INVALID


def test_the_prefixes_are_limited() -> None:
    """To as many as a token has, and to the outermost transaction."""
    most = k.RevokeLease(7, OWN * TOKEN_PREFIXES_MAXIMUM)
    assert decode_command(encode_command(write(1, most))).operation == most
    too_many = k.RevokeLease(7, OWN * (TOKEN_PREFIXES_MAXIMUM + 1))
    for operation in (too_many, k.Txn((), (leased_put(b"a", OWN),))):
        with pytest.raises(DecodeError):
            decode_command(encode_command(write(1, operation)))
