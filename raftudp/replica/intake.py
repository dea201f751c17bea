"""Decides which requests are handled in this iteration, and which ones wait for their turn."""

from __future__ import annotations

from typing import Final, Protocol

from raftudp.congestion.runs import Run
from raftudp.consensus.vocabulary import Cluster
from raftudp.limits import LEASE_ID_BYTES, SMALL_WORK, WAITING_WORK_MAXIMUM
from raftudp.replica.budget import WorkBudget
from raftudp.replica.large_messages import parts_work
from raftudp.replica.log_work import LogWork
from raftudp.replica.received import Origin
from raftudp.replica.turns import Turns
from raftudp.store.work import CHANGE_WORK, COMMAND_WORK, Steps, work_of
from raftudp.wire.client_messages import (
    Backup,
    HistoryRequest,
    Part,
    Read,
    RenewLeases,
    Request,
    Status,
    Write,
)

SMALL_COMMAND_BYTES: Final = 1_536
"""A Write with one such command, such as the renewal of a lock, never waits for its turn."""
SMALL_GETS: Final = 8
"""The same for a Read of so many keys."""


class Handler(Protocol):
    """Handles a request now, and returns the work."""

    def __call__(
        self,
        origin: Origin,
        request: Request | Run,
        cluster: Cluster | None,
        now_us: int,
        may_be_long: bool,
        /,
    ) -> int:
        """`may_be_long`: whether a long command may enter the log."""


class Intake:
    """The requests that have arrived and were not handled yet. To their clients, they are still on
    the network: neither accepted nor refused.
    """

    def __init__(self, budget: WorkBudget, log_work: LogWork, handle: Handler) -> None:
        self._budget = budget
        self._log_work = log_work
        self._handle = handle
        self._arrived = Turns(budget, WAITING_WORK_MAXIMUM)
        """Requests that an iteration had no budget for."""
        self._long_commands = Turns(budget, WAITING_WORK_MAXIMUM)
        """These wait until the log has room."""

    def __len__(self) -> int:
        return len(self._arrived) + len(self._long_commands)

    @property
    def has_work(self) -> bool:
        """Whether `take_turns` has something to do."""
        return bool(self._arrived or (self._long_commands and self._log_work.has_room))

    def admit(
        self, origin: Origin, request: Request | Run, cluster: Cluster | None, now_us: int
    ) -> None:
        """Handle a new request, or let it wait."""
        budget, has_long = self._budget, bool(self._long_commands)
        is_busy = budget.requests <= 0 or self._arrived or (has_long and self._log_work.has_room)
        if is_busy and _is_large(request, budget):
            self.postpone(origin, request, cluster, now_us, is_long=False)
        else:
            work = self._handle(origin, request, cluster, now_us, not has_long)
            budget.requests -= work

    def take_turns(self, now_us: int) -> None:
        """Handle requests that wait. New small ones have come first, but they can't take all."""
        budget = self._budget
        end = min(0, budget.requests - max(budget.share // 2, 1))
        # A handler may subtract from the budget too, so it is checked after each turn.
        while self.has_work and budget.requests > end:
            if self._long_commands and self._log_work.has_room:
                work = self._long_commands.run(1, now_us)
            else:
                work = self._arrived.run(min(budget.requests - end, SMALL_WORK), now_us)
            budget.requests -= work

    def postpone(
        self,
        origin: Origin,
        request: Request | Run,
        cluster: Cluster | None,
        now_us: int,
        *,
        is_long: bool,
    ) -> None:
        """Let a request wait. If there is no room, it is dropped like a lost datagram. A refusal
        would need the same checks as an acceptance, because a write may be a repetition.
        """
        turns = self._long_commands if is_long else self._arrived

        def steps() -> Steps[int]:
            yield 0
            may_be_long = is_long or not self._long_commands
            return self._handle(origin, request, cluster, turns.now_us, may_be_long)

        name: object = (origin, cluster, type(request), request)
        size = CHANGE_WORK * len(request.gets) if isinstance(request, Read) else COMMAND_WORK
        if isinstance(request, Write):  # a repetition has another `attempt`
            name = (origin, cluster, request.process, request.commands)
            size = work_of(CHANGE_WORK * len(request.commands), sum(map(len, request.commands)))
        elif isinstance(request, Part | Run):
            size = intake_work(request)
        turns.add((origin.process, type(request)), name, steps(), now_us, size=size)


def _is_large(request: Request | Run, budget: WorkBudget) -> bool:
    """Whether a request may have to wait. The number of datagrams limits the work of all others."""
    if type(request) is Write:
        commands = request.commands
        # A small command can be a transaction with many parts, so these have a limit too.
        is_small = len(commands) == 1 and len(commands[0]) <= SMALL_COMMAND_BYTES
        return not is_small or budget.requests <= -budget.share
    if type(request) is Part or type(request) is Run:  # it may complete a large message
        return budget.requests <= -budget.share
    return len(request.gets) > SMALL_GETS if type(request) is Read else type(request) is Backup


def intake_work(request: Request | Run) -> int:
    """The work to take in a request other than a Write."""
    if type(request) is Read:
        return CHANGE_WORK + len(request.gets)
    if type(request) is Part or type(request) is Run:
        return parts_work(request)
    if type(request) is RenewLeases:
        return COMMAND_WORK + len(request.names) // LEASE_ID_BYTES
    return 4 * COMMAND_WORK if isinstance(request, Status | HistoryRequest) else COMMAND_WORK // 2
