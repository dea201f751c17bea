"""`apply_puts` does what `command_steps` does, also with commands that are kept decoded."""

from collections import Counter
from collections.abc import Iterator
from random import Random
from typing import Any
from unittest import mock

import pytest

from raftudp.core.consensus.vocabulary import Entry, EntryKind
from raftudp.core.store import commands as c
from raftudp.core.store import sessions, state_machine
from raftudp.core.store.commands import Command, Operation, Outcome, Result
from raftudp.core.store.keys import commands as k
from raftudp.core.store.keys.history import HistoryLimits
from raftudp.core.store.restores.commands import CancelRestore
from raftudp.core.store.state_machine import (
    DECODED_BYTES_MAXIMUM,
    DECODED_TOTAL_BYTES_MAXIMUM,
    ReplicatedState,
)
from raftudp.core.store.user_machine.runner import MachineRunner
from raftudp.core.store.work import BYTES_PER_KEY, PUT_WORK, STEP_WORK
from raftudp.errors import DecodeError
from raftudp.feature_level import LEVEL_SUPPORTED, SERVING_LEVEL
from raftudp.formats.encoding.records import decode_command, encode_command
from raftudp.limits import LOCK_PREFIX, RESERVED_PREFIX
from tests.core.store.applying import CLIENT, opening, read_all, write
from tests.core.store.keyspace_programs import small_blocks
from tests.core.store.random_logs import CLIENTS, OUTSTANDING
from tests.core.store.restoring import BEGIN, SWITCH, block
from tests.core.store.words_machine import Words

COMMAND = EntryKind.COMMAND
KEYS = [b"", b"a", b"b", b"c", b"d", LOCK_PREFIX + b"a", RESERVED_PREFIX + b"a"]
VALUES = [b"", b"1", b"2" * 30, bytes(BYTES_PER_KEY), bytes(DECODED_BYTES_MAXIMUM)]
Applied = list[tuple[Command, Result]]


def new_state() -> ReplicatedState:
    limits = HistoryLimits(20_000, block_changes=3)
    return ReplicatedState(decode_command, limits, machine=MachineRunner(Words()))


def apply_in_steps(state: ReplicatedState, entry: Entry) -> tuple[Command | None, Result] | None:
    index = state.last_applied + 1
    term, kind, data = entry
    if kind is COMMAND:
        return state.apply_command(index, term, data)

    if kind is EntryKind.COMMAND_PART:
        state.apply_part(index, term, data)
    elif kind is EntryKind.LEVEL:
        state.apply_level(index, data)
    else:
        state.apply_other(index, term)
    return None


def contents(state: ReplicatedState) -> object:
    changes = state.history.changes
    history = (changes.end, changes.size_bytes, changes.keys, changes.records, changes.previous)
    sizes = (state.size_bytes, state.memory_bytes, state.history.begins_after)
    receipt = state.keyspace.receipt_at(state.last_applied)
    leased = list(state.store.leases.index.items())
    return state.last_applied, state.revision, state.digest(), history, sizes, receipt, leased


def random_operation(chance: Random, *, is_restoring: bool) -> Operation:
    key = chance.choice(KEYS)
    value = chance.choices(VALUES, weights=[5, 5, 5, 1, 1])[0]
    if chance.random() < 0.6:
        return chance.choice([c.Put, k.PlainPut])(key, value)
    if is_restoring:
        return chance.choice([block(0, b"a", b"e"), SWITCH, SWITCH, CancelRestore()])

    others = [
        BEGIN,
        c.Delete(key),
        c.PutWithTtl(key, value, 1_000, None, None),
        c.Call(b"word"),
        k.GrantLease(2, 1_000),
        k.Txn((), (k.PutKey(b"a", value, 2), k.PutKey(b"b", value, 2))),
        k.RevokeLease(2, None),
        k.Increment(b"c", 1, 0, 1_000),
        k.AdvanceRevision(chance.randrange(10**12)),
    ]
    return chance.choice(others)


class RandomLog:
    """A log that consists mostly of puts, between which anything else may happen."""

    def __init__(self, chance: Random) -> None:
        self.entries: list[Entry] = []
        self._chance = chance
        self._state = new_state()
        self._opened_at = dict.fromkeys(CLIENTS, 1)
        self._sequences = dict.fromkeys(CLIENTS, 0)

        self._open(CLIENT)
        for level in sorted([chance.randrange(SERVING_LEVEL), SERVING_LEVEL, LEVEL_SUPPORTED]):
            self._add(EntryKind.LEVEL, level)
            self._add_command(Command(CLIENT, 0, 0, 0, c.UseMachine("Words", 1)))
            for _ in range(150 if level == LEVEL_SUPPORTED else chance.randrange(30)):
                self._add_anything()

    def _add(self, kind: EntryKind, data: Any) -> Any:
        self.entries.append(Entry(1, kind, data))
        return apply_in_steps(self._state, self.entries[-1])

    def _add_command(self, command: Command) -> Result:
        return self._add(COMMAND, encode_command(command))[1]

    def _open(self, client: bytes) -> None:
        self._opened_at[client] = self._add_command(opening(client)).revision
        self._sequences[client] += 1

    def _next_command(self, client: bytes) -> Command:
        chance = self._chance
        self._sequences[client] += 1
        sequence = self._sequences[client]
        first_incomplete = max(1, sequence - chance.randrange(OUTSTANDING + 2))
        operation = random_operation(chance, is_restoring=self._state.restore is not None)
        return Command(client, self._opened_at[client], sequence, first_incomplete, operation)

    def _add_anything(self) -> None:
        chance = self._chance
        client = chance.choices(CLIENTS, weights=[8, 4, 1, 1])[0]
        data = encode_command(self._next_command(client))
        cut = chance.randrange(len(data))

        match chance.randrange(30):
            case 0 | 1 | 2:
                self._open(client)
            case 3 | 4 | 5 | 6:
                recent = [one.data for one in self.entries[-12:] if one.kind is COMMAND]
                self._add(COMMAND, chance.choice(recent or [data]))
            case 7:
                self._add(EntryKind.COMMAND_PART, data[:cut])
                self._add(COMMAND, chance.choice([data[cut:], data]))
            case 8:
                self._add(COMMAND, data[:cut])
            case 9:
                self._add(EntryKind.NOOP, b"")
            case _:
                self._add(COMMAND, data)


class Pair:
    """Two states that apply one log. Only `batched` uses `apply_puts` and `read_command`."""

    def __init__(self) -> None:
        self.batched = new_state()
        self.plain = new_state()

    def advance(self, entries: list[Entry], allowance: int, *, collects: bool = True) -> Applied:
        """Apply a batch of puts, or else one entry, and compare. Returns what the batch applied."""
        position = self.batched.last_applied
        applied: Applied | None = [] if collects else None
        count, _ = self.batched.apply_puts(entries, position, COMMAND, allowance, applied)

        expected = [apply_in_steps(self.plain, one) for one in entries[position : position + count]]
        assert applied is None or applied == expected
        if not count:
            entry = entries[position]
            assert apply_in_steps(self.batched, entry) == apply_in_steps(self.plain, entry)
        return expected

    def compare(self) -> None:
        assert contents(self.batched) == contents(self.plain)


def read_ahead(state: ReplicatedState, entry: Entry) -> None:
    """Read a command, as a leader does before it proposes or refuses it."""
    if entry.kind is COMMAND:
        try:
            assert state.read_command(entry.data) == decode_command(entry.data)
        except DecodeError:
            with pytest.raises(DecodeError):
                decode_command(entry.data)


def compare_on_random_log(seed: int) -> Counter[str]:
    """Returns how often the batches met each case."""
    chance = Random(seed)
    entries = RandomLog(chance).entries
    pair = Pair()
    met: Counter[str] = Counter()

    def advance() -> Applied:
        position = pair.batched.last_applied
        if position == len(entries):
            return []
        for entry in entries[position : position + chance.randrange(4)]:
            read_ahead(pair.batched, entry)

        allowance = chance.choice([1, 5, STEP_WORK])
        applied = pair.advance(entries, allowance, collects=chance.random() < 0.8)
        for index, (_, result) in enumerate(applied, position + 1):
            met[result.outcome.name if result.revision == index else "repeated"] += 1
        return applied

    while pair.batched.last_applied < len(entries):
        for _ in range(chance.randrange(6)):
            advance()
        pair.compare()

        batched = pair.batched.freeze()
        plain = pair.plain.freeze()
        for _ in range(chance.randrange(6)):
            met["frozen"] += len(advance())
            assert batched.read() == plain.read()
        assert read_all(batched) == read_all(plain)
        batched.release()
        plain.release()

    pair.compare()
    met["switched"] += bool(pair.batched.switched_at)
    return met


@pytest.mark.usefixtures("few_sessions")
@pytest.mark.parametrize("first_seed", [0, 100, 200])
def test_batches_equal_single_commands(first_seed: int) -> None:
    """Results, digests, histories and snapshots are equal, with small limits for everything."""
    with (
        small_blocks(),
        mock.patch.object(sessions, "SESSION_RESULTS_MAXIMUM", 2 * OUTSTANDING),
        mock.patch.object(state_machine, "DECODED_TOTAL_BYTES_MAXIMUM", 500),
    ):
        met = sum(map(compare_on_random_log, range(first_seed, first_seed + 20)), Counter())

    refusals = {"SESSION_EXPIRED", "SEQUENCE_FORGOTTEN", "TOO_MANY_OUTSTANDING"}
    assert met.keys() >= {"DONE", "repeated", "frozen", "switched", *refusals}


def log_with_session(*commands: bytes) -> list[Entry]:
    start = [
        Entry(1, COMMAND, encode_command(opening(CLIENT))),
        Entry(1, EntryKind.LEVEL, LEVEL_SUPPORTED),
    ]
    return [*start, *(Entry(1, COMMAND, data) for data in commands)]


def damaged(data: bytes) -> Iterator[bytes]:
    for at, byte in enumerate(data):
        yield data[:at]
        for other in {0, *(byte ^ 1 << bit for bit in range(8))}:
            yield data[:at] + bytes([other]) + data[at + 1 :]


@pytest.mark.parametrize("put", [c.Put, k.PlainPut])
def test_a_damaged_put_has_the_same_result_in_a_batch(put: Any) -> None:
    first = encode_command(write(1, put(b"k", b"v")))
    for data in damaged(encode_command(write(2, put(b"k", b"w")))):
        entries = log_with_session(first, data)
        pair = Pair()
        while pair.batched.last_applied < len(entries):
            pair.advance(entries, STEP_WORK)
        pair.compare()


def puts(count: int, value: bytes) -> list[bytes]:
    return [encode_command(write(number + 1, c.Put(b"k", value))) for number in range(count)]


def with_session(decode: Any = decode_command) -> ReplicatedState:
    state = ReplicatedState(decode)
    for entry in log_with_session():
        apply_in_steps(state, entry)
    return state


@pytest.mark.parametrize("kibibytes", [0, 3])
@pytest.mark.parametrize("allowance", [0, 1, 20, 21])
def test_a_batch_ends_when_its_allowance_is_used_up(allowance: int, kibibytes: int) -> None:
    """Only its last put goes beyond the allowance."""
    entries = log_with_session(*puts(30, bytes(kibibytes * BYTES_PER_KEY)))
    state = with_session()

    count, work = state.apply_puts(entries, 2, COMMAND, allowance, None)

    each = PUT_WORK + kibibytes
    assert work == count * each and allowance <= work < allowance + each
    assert state.last_applied == 2 + count


# ---- commands that are kept decoded


@pytest.mark.parametrize("value_bytes", [1, DECODED_BYTES_MAXIMUM])
@pytest.mark.parametrize("is_put", [False, True])
def test_applying_decodes_a_command_once(is_put: bool, value_bytes: int) -> None:
    """That includes the command at which a batch stops, whose decoding is not in any budget."""
    value = bytes(value_bytes)
    operation = c.Put(b"k", value) if is_put else k.Txn((), (k.PutKey(b"k", value),))
    commands = [*puts(1, b""), encode_command(write(2, operation))]
    entries = log_with_session(*commands)
    decode = mock.Mock(wraps=decode_command)
    state = with_session(decode)
    decode.reset_mock()

    while (position := state.last_applied) < len(entries):
        if not state.apply_puts(entries, position, COMMAND, STEP_WORK, None)[0]:
            apply_in_steps(state, entries[position])

    assert decode.call_args_list == list(map(mock.call, commands))


def test_a_command_that_was_read_is_not_decoded_again_and_is_then_dropped() -> None:
    decode = mock.Mock(wraps=decode_command)
    state = with_session(decode)
    first, second = puts(2, b"v")
    state.read_command(first)
    state.read_command(second)
    decode.reset_mock()

    assert state.apply_puts([(1, COMMAND, first)], 0, COMMAND, 1, None)[0] == 1
    assert state.apply_command(4, 1, second)[1] == Result(Outcome.DONE, 4)

    assert not decode.called and not state._decoded


@pytest.mark.parametrize("value_bytes", [500, DECODED_BYTES_MAXIMUM - 100, DECODED_BYTES_MAXIMUM])
def test_commands_that_are_never_applied_take_bounded_memory(value_bytes: int) -> None:
    """A replica reads the commands that it refuses too."""
    state = with_session()

    for data in puts(3 * DECODED_TOTAL_BYTES_MAXIMUM // value_bytes, bytes(value_bytes)):
        state.read_command(data)

        assert (data in state._decoded) == (len(data) <= DECODED_BYTES_MAXIMUM)
        assert len(state._decoded) * len(data) <= DECODED_TOTAL_BYTES_MAXIMUM
