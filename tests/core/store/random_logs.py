"""Random logs, which are applied to the state machine and to its model."""

from itertools import pairwise
from typing import NamedTuple

from hypothesis import strategies as st

from raftudp.core.store.commands import (
    Command,
    CompareAndSet,
    Delete,
    ExpireKey,
    OpenSession,
    Operation,
    Outcome,
    Put,
    PutWithTtl,
    RenewTtl,
    Result,
    Transaction,
)
from raftudp.core.store.keys.times_to_live import TimeToLive
from raftudp.core.store.old_data.commands import is_valid_at
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.formats.encoding.records import decode_command, encode_command
from tests.core.store.model import Model

CLIENTS = [bytes([number]) * 16 for number in range(4)]
SESSIONS = 3
OUTSTANDING = 4
COMMAND = 0
"""The kind of entries with whole commands."""


class CommandStep(NamedTuple):
    """A command in the log, in one entry or several."""

    command: Command
    cuts: tuple[int, ...]
    """Where it is split into parts, in thousandths of its length."""
    is_interrupted: bool
    """The leader changes before the last part."""


class LevelStep(NamedTuple):
    """An entry that raises the log's feature level."""

    level: int


class OtherStep(NamedTuple):
    """An entry that is not a command, or whose bytes are invalid."""

    garbage: bytes | None
    new_term: bool


type Step = CommandStep | LevelStep | OtherStep
keys = st.sampled_from([b"", b"a", b"ab", b"b"])
values = st.sampled_from([b"", b"1", b"2" * 30])
indexes = st.sampled_from([0, 1, 2, 3, 4, 5, 6, 8, 12])
expectations = st.tuples(keys, values | indexes)


@st.composite
def transactions(draw: st.DrawFn) -> Transaction:
    """Up to three keys, in expectations and changes."""
    changed = draw(st.lists(keys, max_size=3, unique=True))
    end = draw(st.integers(0, len(changed)))
    return Transaction(
        draw(st.lists(expectations, max_size=2).map(tuple)),
        tuple((key, draw(values)) for key in changed[:end]),
        tuple(changed[end:]),
    )


leased_puts = st.builds(
    PutWithTtl,
    keys,
    values,
    st.sampled_from([1_000, 2_000]),
    st.none() | values | indexes,
    st.none() | st.sampled_from([0, 5, 9]),
)
operations: st.SearchStrategy[Operation] = st.one_of(
    transactions(),
    st.builds(Put, keys, values),
    st.builds(Delete, keys),
    st.builds(CompareAndSet, keys, st.none() | values, values),
    leased_puts,
    leased_puts,
    st.builds(RenewTtl, keys, values | indexes.filter(bool), st.just(3_000)),
)
commands = st.one_of(
    st.builds(Command, st.sampled_from(CLIENTS), st.just(0), st.just(0), st.just(0),
              st.just(OpenSession())),
    # Here `opened_at` selects one of the client's sessions: 0 is the latest, 1 the one before.
    st.builds(Command, st.sampled_from(CLIENTS), st.integers(0, 1), st.integers(1, 9),
              st.integers(0, 9), operations),
    st.builds(Command, st.sampled_from(CLIENTS), st.just(0), st.just(0), st.just(0),
              st.builds(ExpireKey, keys, indexes)),
)  # fmt: skip
steps = st.lists(
    st.one_of(
        st.builds(CommandStep, commands, st.lists(st.integers(0, 1000), max_size=3).map(tuple),
                  st.sampled_from([False, False, False, True])),
        st.builds(LevelStep, st.sampled_from([1, 2, 2])),
        st.builds(OtherStep, st.none() | st.binary(max_size=5), st.booleans()),
    ),
    max_size=60,
)  # fmt: skip


class Log:
    """Feeds the same log to a state machine and the model, and compares the results."""

    def __init__(self) -> None:
        self.machine = ReplicatedState(decode_command)
        self.model = Model(SESSIONS, OUTSTANDING)
        self.term = 1
        self.sessions_opened: dict[bytes, list[int]] = {client: [] for client in CLIENTS}

    @property
    def next_index(self) -> int:
        return self.machine.last_applied + 1

    def take(self, *steps: Step) -> None:
        for step in steps:
            self.take_step(step)

    def take_step(self, step: Step) -> None:
        if isinstance(step, CommandStep):
            self.take_command(step)
            return
        if isinstance(step, LevelStep):
            self.machine.apply_level(self.next_index, step.level)
            self.model.level = max(step.level, self.model.level)
            return
        if step.new_term:
            self.term += 1
        if step.garbage is None:
            self.machine.apply_other(self.next_index, self.term)
        else:
            index = self.next_index
            result = self.machine.apply_command(index, self.term, step.garbage)
            assert result == (None, Result(Outcome.INVALID, index))

    def take_command(self, step: CommandStep) -> None:
        command = step.command
        opened = self.sessions_opened[command.client_id]
        if not isinstance(command.operation, OpenSession | ExpireKey):
            generation = command.opened_at
            opened_at = opened[-1 - generation] if generation < len(opened) else 999_999
            command = command._replace(opened_at=opened_at)
        data = encode_command(command)
        edges = [0, *sorted(len(data) * cut // 1000 for cut in step.cuts), len(data)]
        *parts, last = [data[a:b] for a, b in pairwise(edges)]
        for part in parts:
            self.machine.apply_part(self.next_index, self.term, part)
        if step.is_interrupted:
            self.term += 1
            self.machine.apply_other(self.next_index, self.term)
            return
        index = self.next_index
        expected = self.model.apply(command, index)
        decoded = command if is_valid_at(self.machine.level, command.operation, 0) else None
        assert self.machine.apply_command(index, self.term, last) == (decoded, expected)
        if isinstance(command.operation, OpenSession) and expected.revision == index:
            opened.append(index)

    def compare(self) -> None:
        assert list(self.machine.store.items()) == sorted(self.model.items.values())
        for key in (b"", b"a", b"ab", b"b", b"absent"):
            assert self.machine.get(key) == self.model.items.get(key)
            renewal = self.model.renewals.get(key)
            assert self.machine.ttls.get(key) == (renewal and TimeToLive(*renewal))
        assert self.machine.ttls.latest_token == self.model.latest_token
