"""A user's own state machine, and a store that uses it."""

import asyncio
from typing import Any

from raftudp import Rejected
from raftudp.common.old_data.levels import MACHINES
from raftudp.core.store.commands import (
    Call,
    CallAnswer,
    Command,
    CompareMachines,
    Outcome,
    Result,
    UseMachine,
)
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.core.store.user_machine.runner import MachineRunner
from raftudp.formats.encoding.records import decode_command
from tests.core.store.applying import apply, opening

CLIENT = b"c" * 16
OTHER = b"o" * 16


class Words:
    """Remembers all words."""

    version = 1

    def __init__(self) -> None:
        self.words: list[bytes] = []

    def __init_subclass__(cls) -> None:
        """For a cluster, all variants are the same state machine."""
        cls.__name__ = "Words"

    def apply(self, command: bytes) -> Any:
        """Add a word and return how many there are; or do what the word says."""
        if command == b"reject":
            raise Rejected("not this word")
        if command == b"fail":
            raise KeyError(object())
        if command == b"exit":
            raise SystemExit
        if command == b"memory":
            self.words.append(b"half")
            raise MemoryError
        if command == b"cancel":
            raise asyncio.CancelledError
        if command == b"text":
            return "text"
        if command.startswith(b"long"):
            return bytes(int(command[4:]))
        self.words.append(command)
        return b"%d" % len(self.words)

    def read(self, query: bytes) -> bytes:
        """The last word."""
        return self.words[-1] + query

    def save(self) -> list[bytes]:
        """In pieces."""
        return [word + b" " for word in self.words]

    def load(self, data: bytes) -> None:
        """Take the words."""
        self.words = data.split()


class Store:
    """A store with a machine, and a session."""

    def __init__(self, machine: type[Words] | None = Words) -> None:
        self.found: list[str] = []
        """The errors that the machine has reported."""
        runner = machine and MachineRunner(
            machine(), lambda _, error: self.found.append(str(error))
        )
        self.machine = ReplicatedState(decode_command, machine=runner)
        self.machine.apply_level(1, MACHINES)
        self.apply(opening(CLIENT))

    def apply(self, command: Command) -> Result:
        """Apply a command at the next index."""
        return apply(self.machine, command)

    def use(self, name: str = "Words", version: int = 1) -> None:
        """The log uses this machine from here on."""
        self.apply(Command(bytes(16), 0, 0, 0, UseMachine(name, version)))

    def call(self, sequence: int, word: bytes) -> CallAnswer | None:
        """Execute a command."""
        outcome, revision = self.apply(Command(CLIENT, 2, sequence, sequence, Call(word)))
        assert outcome is Outcome.ANSWERED
        return self.machine.call_answer(revision)

    def compare(self, leader: Store, *, with_state: bool) -> None:
        """The leader's comparison arrives here."""
        comparison = CompareMachines(*leader.machine.own_machine.compared, with_state)
        self.apply(Command(bytes(16), 0, 0, 0, comparison))


def in_use(machine: type[Words] = Words) -> Store:
    """A store whose log uses the machine."""
    store = Store(machine)
    store.use()
    return store
