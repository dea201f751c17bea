"""Freezing a state machine, reading it out and loading it gives the state at the freeze."""

from collections.abc import Iterator
from copy import deepcopy
from unittest import mock

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from raftudp.core.store import sessions as sessions_module
from raftudp.core.store import state_machine
from raftudp.core.store.commands import (
    Command,
    Delete,
    OpenSession,
    Outcome,
    Put,
    PutWithTtl,
    Result,
)
from raftudp.core.store.keys import ordered_records
from raftudp.core.store.keys.slices import RecordsSlice, TtlsSlice
from raftudp.core.store.slices import PartsSlice, SessionsSlice, Slice
from raftudp.core.store.state_digest import StateDigest
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.formats.encoding.records import decode_command, encode_command
from raftudp.limits import SESSION_OUTSTANDING_MAXIMUM
from tests.core.store.applying import (
    apply,
    execute,
    loaded_from,
    machine_with_session,
    opening,
    read_all,
    write,
)
from tests.core.store.random_logs import CLIENTS, CommandStep, LevelStep, Log, Step, steps

pytestmark = pytest.mark.usefixtures("few_sessions")


SLICE_BYTES = 24
SLICE_RESULTS = 2


@pytest.fixture(scope="module", autouse=True)
def small_limits() -> Iterator[None]:
    """Small blocks and small slices, so that random logs reach the bounds."""
    with (
        mock.patch.multiple(ordered_records, BLOCK_KEYS_MAXIMUM=2),
        mock.patch.multiple(
            state_machine,
            SNAPSHOT_SLICE_BYTES=SLICE_BYTES,
            SNAPSHOT_SLICE_RESULTS=SLICE_RESULTS,
        ),
    ):
        yield


WITH_TTL = [
    LevelStep(2),
    CommandStep(Command(CLIENTS[0], 0, 0, 0, OpenSession()), (), False),
    CommandStep(Command(CLIENTS[0], 0, 1, 0, PutWithTtl(b"a", b"", 1_000, None, None)), (), False),
]
"""Few random logs end with such a key."""


@example(WITH_TTL, [], [])
@given(steps, st.lists(st.tuples(steps, st.integers(1, 3)), max_size=6), steps)
def test_loading_gives_the_state_at_the_freeze(
    before: list[Step],
    during: list[tuple[list[Step], int]],
    afterwards: list[Step],
):
    """Slices read while the log continues give the state at the freeze, and the copy works on from
    it.
    """
    source = Log()
    source.take(*before)
    frozen = source.machine.freeze()
    digest = source.machine.digest()
    then = deepcopy((source.model, source.term, source.sessions_opened))
    slices: list[Slice] = []
    for log, reads in during:
        source.take(*log)
        slices += [next_slice for _ in range(reads) if (next_slice := frozen.read()) is not None]
    slices += read_all(frozen)
    frozen.release()
    source.compare()
    content = StateDigest()
    for each in slices:
        content.add(each)
    assert content.finish(frozen.index, frozen.level) == digest

    copy = Log()
    copy.model, copy.term, copy.sessions_opened = then
    copy.machine = loaded_from(slices, frozen.index, copy.model.level)
    assert copy.machine.digest() == digest
    copy.compare()
    for log, _ in during:
        copy.take(*log)
    assert copy.machine.digest() == source.machine.digest()
    for step in afterwards:
        copy.take(step)
        source.take(step)
    copy.compare()
    assert copy.machine.digest() == source.machine.digest()


@given(steps)
def test_slices_are_in_order_and_bounded(log: list[Step]):
    """Sessions come first, then keys in order, then parts. No slice exceeds its limit."""
    source = Log()
    source.take(*log)
    slices = read_all(source.machine.freeze())
    assert isinstance(slices[-1], PartsSlice)
    kinds = [type(each) for each in slices[:-1]]
    assert kinds == sorted(kinds, key=[SessionsSlice, RecordsSlice, TtlsSlice].index)
    keys = [key for each in slices if isinstance(each, RecordsSlice) for key in each.keys]
    assert keys == sorted(set(keys))
    for each in slices:
        if isinstance(each, SessionsSlice):
            results = [len(session.results) // 3 for session in each.sessions]
            assert sum(results[:-1]) + len(results) - 1 < SLICE_RESULTS
        elif isinstance(each, RecordsSlice | TtlsSlice) and len(each.keys) > 1:
            assert sum(map(len, [*each.keys, *each.records])) <= SLICE_BYTES


def test_an_incomplete_command_is_loaded_too():
    """The parts received so far are loaded, and the last part completes the command."""
    machine = machine_with_session()
    command = write(1, Put(b"k", b"v"))
    data = encode_command(command)
    for index, part in ((2, data[:5]), (3, data[5:9])):
        machine.apply_part(index, 1, part)
    frozen = machine.freeze()
    copy = loaded_from(read_all(frozen), frozen.index)
    assert copy.digest() == machine.digest()
    assert copy.apply_command(4, 1, data[9:]) == (command, Result(Outcome.DONE, 4))


def test_only_records_changed_before_they_are_read_are_saved():
    """Changing a key that was not read yet saves one old record. Later changes save nothing."""
    machine = machine_with_session()
    for number in range(6):
        execute(machine, Put(b"%d" % number, b"v" * 20))
    frozen = machine.freeze()
    assert isinstance(frozen.read(), SessionsSlice)
    first = frozen.read()
    assert isinstance(first, RecordsSlice)
    assert first.keys == [b"0"]
    kept = []
    for key in (b"0", b"3", b"3", b"7"):
        execute(machine, Put(key, b"new"))
        kept.append(frozen.saved_count)
    assert kept == [0, 1, 1, 2]
    rest = [each for each in read_all(frozen) if isinstance(each, RecordsSlice)]
    assert [key for each in rest for key in each.keys] == [b"1", b"2", b"3", b"4", b"5"]
    assert all(record.endswith(b"v" * 20) for each in rest for record in each.records)
    assert frozen.saved_count == 0
    execute(machine, Put(b"3", b"newer"))
    assert frozen.saved_count == 0


def test_a_session_is_copied_once_and_only_before_it_was_read():
    """Sessions that were opened or read after the freeze are changed without a copy."""
    machine = machine_with_session()
    execute(machine, Put(b"k", b"v"))
    frozen = machine.freeze()
    execute(machine, Put(b"k", b"v"))
    execute(machine, Put(b"k", b"v"))
    index = apply(machine, opening(CLIENTS[1])).revision
    apply(machine, Command(CLIENTS[1], index, 1, 1, Delete(b"absent")))
    assert frozen._frozen_sessions.saved_count == 1
    next_slice = frozen.read()
    assert isinstance(next_slice, SessionsSlice)
    assert [session[0] for session in next_slice.sessions] == [CLIENTS[0]]
    assert next_slice.sessions[0].results == (1, Outcome.DONE, 2)
    execute(machine, Put(b"k", b"v"))
    assert frozen._frozen_sessions.saved_count == 0


def test_there_is_only_one_freeze_at_a_time():
    """A second freeze fails until the first one is released."""
    machine = machine_with_session()
    frozen = machine.freeze()
    with pytest.raises(AssertionError):
        machine.freeze()
    frozen.release()
    machine.freeze().release()


def test_swap_exchanges_the_complete_state():
    """The complete state is swapped, and both machines continue from their new state."""
    first = machine_with_session()
    execute(first, Put(b"k", b"v"))
    first.apply_part(3, 1, b"part")
    second = ReplicatedState(decode_command)
    digests = first.digest(), second.digest()
    second.swap(first)
    assert (second.digest(), first.digest()) == digests
    assert (second.last_applied, first.last_applied) == (3, 0)
    first.apply_other(1, 1)
    second.apply_other(4, 1)
    assert apply(second, write(1, Put(b"k", b"again"))) == Result(Outcome.DONE, 2)


def test_a_frozen_machine_cannot_be_swapped():
    """Swapping a frozen machine fails, because its reader would see another state."""
    machine = machine_with_session()
    machine.freeze()
    with pytest.raises(AssertionError):
        ReplicatedState(decode_command).swap(machine)


def test_freeing_step_by_step_ends():
    """A machine that is no longer needed is freed in limited steps."""
    machine = machine_with_session()
    for number in range(200):
        execute(machine, Put(b"%03d" % number, b"v"))
    turns = 0
    while machine.free_some():
        turns += 1
    assert 1 < turns < 400


def test_a_session_full_of_results_is_loaded_whole():
    """All results of a full window are loaded, and repeated requests get them."""
    with mock.patch.object(
        sessions_module, "SESSION_OUTSTANDING_MAXIMUM", SESSION_OUTSTANDING_MAXIMUM
    ):
        machine = machine_with_session()
        for sequence in range(1, SESSION_OUTSTANDING_MAXIMUM + 1):
            apply(machine, write(sequence, Delete(b""))._replace(first_incomplete=1))
        frozen = machine.freeze()
        copy = loaded_from(read_all(frozen), frozen.index)
        for sequence in range(1, SESSION_OUTSTANDING_MAXIMUM + 1):
            expected = Result(Outcome.ABSENT, sequence + 1)
            assert copy.result_of(CLIENTS[0], 1, sequence) == expected
