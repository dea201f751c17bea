"""Decides which requests are handled in this iteration, and which are queued for a later one."""

from collections.abc import Sequence
from typing import Final, Protocol

from raftudp.core.congestion.runs import Run
from raftudp.core.consensus.vocabulary import Cluster
from raftudp.core.store.work import CHANGE_WORK, COMMAND_WORK, Stepwise, work_of
from raftudp.errors import DecodeError
from raftudp.formats.wire.admin_messages import HistoryRequest
from raftudp.formats.wire.client_messages import (
    Backup,
    MemberBackup,
    Part,
    PartsArrived,
    Read,
    RenewLeases,
    Request,
    Status,
    Write,
)
from raftudp.formats.wire.codec import decode_request
from raftudp.limits import LEASE_ID_BYTES, SMALL_WORK, WAITING_WORK_MAXIMUM
from raftudp.server.replica.received import Origin, ReceivedRequest
from raftudp.server.replica.requests.group_commit import GroupCommit
from raftudp.server.replica.requests.large_messages import parts_work
from raftudp.server.replica.scheduling.alarms import NOW, Alarm
from raftudp.server.replica.scheduling.budget import WorkBudget
from raftudp.server.replica.scheduling.log_work import LogWork
from raftudp.server.replica.scheduling.turns import WorkQueues

SMALL_COMMAND_BYTES: Final = 1_536
"""The maximum size of a command that counts as small, such as the renewal of a lock. A Write with
one small command is not queued on a busy replica, unless the iteration has exceeded its allowance
for requests by `WorkBudget.share` or more.
"""
SMALL_GETS: Final = 8
"""The maximum number of keys in a Read that is admitted at once even when the replica is busy."""


class Handler(Protocol):
    """Handles a request now, and returns the units of work used: `Dispatcher._handle`."""

    def __call__(
        self,
        origin: Origin,
        request: Request | Run,
        cluster: Cluster | None,
        now_us: int,
        may_be_long: bool,
        /,
    ) -> int:
        """Handle one request. `may_be_long` says whether a command that is expensive to apply may
        enter the log now.
        """


class Intake:
    """The requests that have arrived and were not handled yet. To their clients, they are still on
    the network: neither accepted nor refused.
    """

    def __init__(self, budget: WorkBudget, log_work: LogWork, handle: Handler) -> None:
        self._group = GroupCommit()
        self._budget = budget
        self._log_work = log_work
        self._handle = handle

        self._arrived = WorkQueues(budget, WAITING_WORK_MAXIMUM)
        """The requests that were postponed because an iteration of the event loop had no work
        budget left for them, or because others were waiting.
        """
        self._long_commands = WorkQueues(budget, WAITING_WORK_MAXIMUM)
        """The writes whose commands are expensive to apply. They wait until the log has few enough
        such commands that are not applied yet (`LogWork.has_room`).
        """
        self._new: Sequence[ReceivedRequest] = ()
        """The requests that have arrived in this iteration, until `take_in` handles them."""
        self._writes: list[ReceivedRequest] = []
        """The new writes that have yet to join the group, during `take_in`."""
        self._has_backlog = False
        """Whether any postponed request could be handled now."""
        self._left = 0
        """The units of work that remain of the allowance during `take_in`. The number can be
        negative."""
        self.alarm: Final = Alarm(self._deadline_us)
        """The alarm that says when `take_in` must be called."""

    def __len__(self) -> int:
        return len(self._arrived) + len(self._long_commands)

    def _deadline_us(self) -> int:
        return NOW if self._new or self._can_take_turn() else self._group.due_us

    def _can_take_turn(self) -> bool:
        return bool(self._arrived.jobs or (self._long_commands.jobs and self._log_work.has_room))

    def update_backlog(self) -> None:
        """Check again whether any queued request can be handled. Call this when `LogWork.has_room`
        may have changed.
        """
        self._has_backlog = self._can_take_turn()
        self.alarm.reset()

    def add(self, requests: Sequence[ReceivedRequest]) -> None:
        """Keep the requests of this iteration for `take_in`."""
        self._new = requests
        self.alarm.set()

    def take_in(self, allowance: int, now_us: int) -> int:
        """Handle new requests and those that wait. Returns the units of work used."""
        requests = self._new
        self._new = ()
        self._left = allowance
        have_waited = self._has_backlog
        self._admit(requests, now_us)
        self._admit_writes(now_us)

        # If none had waited, a large request may have been handled already. One is enough.
        if self._has_backlog and (have_waited or self._left > 0):
            self._take_turns(now_us)
        return allowance - self._left

    def admit_joined(
        self, origin: Origin, body: bytes, cluster: Cluster | None, now_us: int
    ) -> None:
        """Decode a request that was reassembled from its parts, and handle or queue it. `cluster`
        is the cluster that all parts name. Raises DecodeError if the request is invalid.
        """
        self._left -= work_of(0, len(body))
        request = decode_request(body)
        if isinstance(request, Part | PartsArrived):
            raise DecodeError("a message in parts can't contain other parts")
        self._left -= intake_work(request)  # to decode it
        self._admit([ReceivedRequest(origin, request, cluster)], now_us)

    def _admit(self, requests: Sequence[ReceivedRequest], now_us: int) -> None:
        """Handle or queue new requests. Writes are only collected, so that those which arrive in
        parts join the group together with all others.
        """
        for received in requests:
            if type(received.request) is Write:
                self._writes.append(received)
            else:
                self._handle_or_queue(received, now_us)

    def _admit_writes(self, now_us: int) -> None:
        """Pass the collected writes to the group, and handle them if their round begins."""
        if self._writes or now_us >= self._group.due_us:
            writes = self._writes
            self._writes = []
            for received in self._group.admit(writes, now_us):
                self._handle_or_queue(received, now_us)

    def _handle_or_queue(self, received: ReceivedRequest, now_us: int) -> None:
        origin, request, cluster = received
        is_busy = self._left <= 0 or self._has_backlog
        if is_busy and _is_large(request, is_overdrawn=self._left <= -self._budget.share):
            self.postpone(origin, request, cluster, now_us, is_long=False)
        else:
            work = self._handle(origin, request, cluster, now_us, not self._long_commands.jobs)
            self._left -= work

    def _take_turns(self, now_us: int) -> None:
        """Handle queued requests. They get at least half a share of the budget, even if new
        small requests have used up the allowance."""
        end = min(0, self._left - max(self._budget.share // 2, 1))
        # A turn may call `admit_joined`, so what is left is checked after each one.
        while self._has_backlog and self._left > end:
            if self._long_commands.jobs and self._log_work.has_room:
                work = self._long_commands.run(1, now_us)
            else:
                work = self._arrived.run(min(self._left - end, SMALL_WORK), now_us)
            self._left -= work
            self._admit_writes(now_us)
            self.update_backlog()

    def postpone(
        self,
        origin: Origin,
        request: Request | Run,
        cluster: Cluster | None,
        now_us: int,
        *,
        is_long: bool,
    ) -> None:
        """Queue a request for a later iteration of the event loop.

        If the queue is full, the request is dropped like a lost datagram. It is not refused,
        because a write may be a retransmission of one that was accepted, and checking that costs as
        much as handling it.
        """
        turns = self._long_commands if is_long else self._arrived

        def steps() -> Stepwise[int]:
            yield 0
            may_be_long = is_long or not self._long_commands
            return self._handle(origin, request, cluster, turns.now_us, may_be_long)

        name: object = (origin, cluster, type(request), request)
        size = CHANGE_WORK * len(request.gets) if isinstance(request, Read) else COMMAND_WORK
        if isinstance(request, Write):  # a repetition has another `attempt`
            name = (origin, cluster, request.process, request.commands)
            commands_bytes = sum(map(len, request.commands))
            size = work_of(CHANGE_WORK * len(request.commands), commands_bytes)
        elif isinstance(request, Part | Run):
            size = intake_work(request)

        turns.add((origin.process, type(request)), name, steps(), now_us, size=size)
        self.update_backlog()


def _is_large(request: Request | Run, *, is_overdrawn: bool) -> bool:
    """Whether a request is costly enough to be queued while the replica is busy. Cheap requests
    need no queue, because the number of datagrams per iteration bounds their total cost.

    `is_overdrawn` says whether the iteration has exceeded its work allowance by `WorkBudget.share`
    or more.
    """
    if type(request) is Write:
        commands = request.commands
        # A small command can be a transaction with many parts, so these have a limit too.
        is_small = len(commands) == 1 and len(commands[0]) <= SMALL_COMMAND_BYTES
        return not is_small or is_overdrawn
    if type(request) is Part or type(request) is Run:  # it may complete a large message
        return is_overdrawn
    if type(request) is Read:
        return len(request.gets) > SMALL_GETS
    if type(request) is HistoryRequest:
        return request.with_summaries
    return type(request) in (Backup, MemberBackup)


def intake_work(request: Request | Run) -> int:
    """The units of work to take in a request other than a Write."""
    if type(request) is Read:
        return CHANGE_WORK + len(request.gets)
    if type(request) is Part or type(request) is Run:
        return parts_work(request)
    if type(request) is RenewLeases:
        return COMMAND_WORK + len(request.names) // LEASE_ID_BYTES
    if type(request) is HistoryRequest and request.with_summaries:
        return (4 + 2 * request.entries_maximum) * COMMAND_WORK
    return 4 * COMMAND_WORK if isinstance(request, Status | HistoryRequest) else COMMAND_WORK // 2
