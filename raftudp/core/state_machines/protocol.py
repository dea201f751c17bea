"""What a user's own state machine must have. See raftudp/docs/guides/python/state-machines.md."""

from collections.abc import Iterable
from typing import Protocol


class Rejected(Exception):
    """Raise this in `apply` or `read` to refuse a request. The client gets `NotDone` with the text.

    Raise it before the first change: changes that were made before it stay.
    """


class StateMachine(Protocol):
    """A state machine that raftudp replicates.

    Every replica creates an object of the class without arguments, and applies the same commands in
    the same order. So `apply` must depend only on the command and the earlier commands: no clock,
    randomness, files or network, and no order of a set. All methods run in one thread. Your class
    need not inherit from this protocol.

    The optional method `use_version(version)` gets the active version before the first command,
    before `load`, and when it changes. The simulator needs the static method
    `random_command(random)`, and can use `random_query(random)`.
    """

    @property
    def version(self) -> int:
        """The version of the class, from 1. Raise it when `apply`, `save` or `load` change."""

    def apply(self, command: bytes) -> bytes:
        """Execute a command and return its result."""

    def read(self, query: bytes) -> bytes:
        """Answer a query without changing anything."""

    def save(self) -> bytes | Iterable[bytes]:
        """Return the whole state. Equal states must give equal bytes."""

    def load(self, data: bytes) -> None:
        """Replace the state with `data`, a result of `save`. If `save` returned several pieces,
        `data` is their concatenation.
        """
