"""Tells a client which of its writes belong to a change that is tried again after a conflict.

The writes pass through methods that a subclass may override, and these get no new arguments. So the
change's `EpochBinding` travels in a context variable.
"""

from collections.abc import Awaitable, Callable
from contextvars import ContextVar
from typing import Final, Protocol

from raftudp.client.requests import (
    Administer,
    BoundWrite,
    ClientOperation,
    EpochBinding,
    Release,
    changes_nothing,
)
from raftudp.client.session.bound_writes import conflict_lost
from raftudp.core.consensus.vocabulary import Cluster

CURRENT_SCOPE: Final[ContextVar[ChangeScope | None]] = ContextVar("change", default=None)


class _State(Protocol):
    def cluster(self) -> Cluster | None: ...


class ChangeScope:
    """Gives all writes that a client makes in the attempts of one change the same `binding`.

    That includes the writes of a task that an override starts, but only until the attempt ends.
    """

    def __init__(self, state: _State) -> None:
        self._state = state
        self._is_open = False

        self.binding = EpochBinding()
        outer = CURRENT_SCOPE.get()
        if outer is not None and outer._covers(state):
            self.binding = outer.binding  # an override makes its write with a call such as `update`

    async def run[**P, T](
        self, function: Callable[P, Awaitable[T]], /, *arguments: P.args, **options: P.kwargs
    ) -> T:
        """Run one attempt of the change."""
        outer = CURRENT_SCOPE.get()
        try:
            self._is_open = True
            CURRENT_SCOPE.set(self)
            return await function(*arguments, **options)
        finally:
            self._is_open = False  # before any call, in which Ctrl-C could arrive
            # The garbage collector closes an abandoned coroutine in any context.
            if CURRENT_SCOPE.get() is self:
                CURRENT_SCOPE.set(outer)

    def check_conflict_holds(self, subject: str) -> None:
        """Raise OutcomeUnknown about `subject` if the recovery epoch has changed since a conflict.
        Whatever the change has found since then may be the work of its own earlier write.
        """
        if not self.binding.allows(self._state.cluster()):
            raise conflict_lost(subject)

    def _covers(self, state: object) -> bool:
        return self._is_open and state is self._state

    def bind(self, state: object, operation: ClientOperation) -> ClientOperation:
        """Return `operation` as a `BoundWrite` if it is a write of this change, else unchanged."""
        if not self._covers(state) or changes_nothing(operation):
            return operation
        if isinstance(operation, Release | Administer | BoundWrite):
            return operation
        return BoundWrite(operation, self.binding)


def call_outside[A, T](function: Callable[[A], T], argument: A) -> T:
    """Call a user's function, whose writes and tasks are no part of the current change."""
    with CURRENT_SCOPE.set(None):
        return function(argument)
