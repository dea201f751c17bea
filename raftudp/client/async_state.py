"""The state of the client for asyncio. It runs the session in the thread of the event loop."""

import asyncio
import threading
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from functools import cached_property, partial
from typing import TYPE_CHECKING, Any, Final

from raftudp.client import calls
from raftudp.client.async_waits import AsyncWaits
from raftudp.client.change_scope import CURRENT_SCOPE
from raftudp.client.connection.link import Link
from raftudp.client.contention import CallQueues
from raftudp.client.destination import Destination
from raftudp.client.inspection.directory import Directory
from raftudp.client.keys.keyspace import Keyspace
from raftudp.client.locks.keeper_job import KeeperJob
from raftudp.client.locks.own_locks import OwnLocks
from raftudp.client.locks.task_keeper import TaskKeeper
from raftudp.client.requests import ClientOperation, Release, TimedQuestions
from raftudp.client.results import Value
from raftudp.client.session.client_session import Completion
from raftudp.client.slots import Slots
from raftudp.client.waits import Waits
from raftudp.common.clock import monotonic_us
from raftudp.common.python_advice import BEGUN_ANEW
from raftudp.core.consensus.vocabulary import Cluster
from raftudp.diagnosis.places import Places
from raftudp.errors import ClientError
from raftudp.formats.wire.forks import PerProcess, keep_inherited
from raftudp.limits import LONG_CALLS_AT_A_TIME

if TYPE_CHECKING:
    from raftudp.client.cluster_moves import ClusterMoves

TIMER_S_MINIMUM: Final = 0.001
"""Shortest delay of a timer, in seconds. Some event loops round delays to milliseconds, so a
shorter timer would fire at once.
"""
SETTLE_S: Final = 0.25
"""The longest time that a cancelled caller waits for its lock, lease or key to be released."""
CLOSE_S: Final = 3.0
"""How long a client that is closed waits for answers that show whether its locks are released."""
POLL_S: Final = 0.002
"""Seconds between two checks whether the client's locks are released."""
OTHER_LOOP: Final = (
    "this AsyncClient is used by another event loop, which is still open. Create a client for each"
    " loop, or share a `Client` between threads"
)
NO_LOOP: Final = (
    "an AsyncClient needs a running event loop of asyncio. In a forked process, start a new one"
    " with `asyncio.run`"
)

type ResultReceiver = Callable[[Value | ClientError], None]


class AsyncState:
    """The `ClientState` of an `AsyncClient`: its link, its pending calls, and the event loop that
    serves them.
    """

    loop: asyncio.AbstractEventLoop
    """The client's latest event loop. It is set by the first call, and valid while `_has_loop`."""

    def __init__(
        self,
        open_link: partial[Link],
        places: Places,
        timeout_s: float,
        moves: ClusterMoves | None = None,
    ) -> None:
        self.timeout_s = timeout_s
        self.moves = moves
        self.waits: Waits = AsyncWaits()
        self.call_queues = PerProcess(CallQueues)
        self.own_locks = OwnLocks()
        self.work: set[Any] = set()

        self._has_loop = False
        self._attaching = PerProcess(threading.RLock)
        """The lock that is held while the client attaches to an event loop."""
        self._keeper: TaskKeeper | None = None

        self.link = open_link(self._wake)
        self.destination = Destination(open_link, places, self.link.servers)
        self._outcomes: dict[int, asyncio.Future[Value | ClientError]] = {}
        self.receivers: dict[int, ResultReceiver] = {}
        """Callbacks for the results of operations that no task awaits, by handle."""

        self._next_turn: asyncio.Handle | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._timer_due_us = 0

        self._is_closed = False
        self._why_closed = calls.CLOSED
        self._is_link_closed = False

    @property
    def directory(self) -> Directory:
        return self.destination.directory

    def follow_up(self) -> None:
        if self.moves is not None:
            self.moves.follow(self)

    def _attach(self) -> None:
        """Prepare an open client for calls from this process, and from the running event loop."""
        if self._is_closed:
            return
        try:
            loop = asyncio.get_running_loop()
        except RuntimeError:  # for example in `begin_anew`, which needs none
            loop = None
        if self.link.is_forked or not self._has_loop or loop is not self.loop:
            # If loops of several threads come at once, only one may get the session.
            with self._attaching.get():
                self._take_loop(loop)

    def _take_loop(self, loop: asyncio.AbstractEventLoop | None) -> None:
        if self.link.is_forked:
            link = self.destination.open_link(self._wake, inherited=self.link)
            self._end_after_fork()
            self.receivers = {}
            self.link = link

        if loop is None:
            return

        if self._has_loop:
            if loop is self.loop:
                return
            if not self.loop.is_closed():
                raise ClientError(OTHER_LOOP)
            for handle in (*self._outcomes, *self.receivers):
                self.link.session.cancel(handle)
            self._leave_loop()

        self.loop = loop
        self._has_loop = True
        loop.add_reader(self.link.socket.fileno(), self._turn)
        self._next_turn = loop.call_soon(self._turn)

    def _leave_loop(self) -> None:
        """Drop the calls, timers and `async with` blocks that belong to the client's previous event
        loop. This client no longer renews the locks and leases of those blocks.
        """
        handles = [*self._outcomes, *self.receivers]
        self.receivers = dict.fromkeys(handles, lambda _outcome: None)
        self.own_locks = OwnLocks()
        self._outcomes = {}
        self._next_turn = self._timer = self._keeper = None
        self._has_loop = False
        vars(self).pop("keyspace", None)  # its slots may be taken

    async def close(self) -> None:
        """Close the client, after the running jobs of its queues have ended."""
        is_delayed = False
        try:
            if self.work:
                delays = [work.delays_close(self.close) for work in self.work]
                is_delayed = any(await asyncio.gather(*delays))
        finally:
            if not is_delayed:
                await self._close()

    async def _close(self) -> None:
        if self._is_closed:
            return
        if self.link.is_forked or not self._has_loop or self.loop.is_closed():
            self._attach()

        self._is_closed = True
        self.own_locks.close()
        self.link.session.abandon(calls.CLOSED, releases_locks=True)
        self._complete(self.link.session.take_completions())
        self._end_calls(calls.CLOSED)

        try:
            await self._wait_while(lambda: self._is_ending_locks, CLOSE_S)
        finally:
            self.own_locks.call_after_each_job(self._lock_ended)
            self._close_link()

    def _lock_ended(self) -> None:
        """Close the socket of a closed client if no lock or lease needs it any more. This runs
        whenever a `KeeperJob` ends after `close`.
        """
        if not self._is_ending_locks:
            self._close_link()

    def _close_link(self) -> None:
        """Close the socket. If an `async with` block still holds a lock, the socket stays open
        until that block ends.
        """
        if self.own_locks.are_held or self._is_link_closed:
            return
        self._is_link_closed = True
        for handle in (self._next_turn, self._timer):
            if handle is not None:
                handle.cancel()
        self._abandon(calls.CLOSED)

    def _end_calls(self, why: str) -> None:
        for outcome in self._outcomes.values():
            if not outcome.done():
                outcome.set_result(ClientError(why))
        for receive in self.receivers.values():
            receive(ClientError(why))
        self.receivers = dict.fromkeys(self.receivers, lambda _outcome: None)

    def _end_after_fork(self) -> None:
        """In a forked child, abandon the inherited connection and calls without disturbing the
        parent.

        Parent and child share the socket, and perhaps the event loop's selector. If the child read
        from the socket or unregistered it, the parent would miss datagrams. So the socket stays
        open and unused until the child ends.
        """
        if self._has_loop and not self.loop.is_closed():
            keep_inherited(self.loop)
            self._end_calls(calls.FORKED)
        self._leave_loop()
        self.link.socket.detach()

    def begin_anew(self) -> None:
        self._require_open()
        self.directory.forget_clusters()
        link = self.destination.open_link(self._wake)
        if self.link.session.terms.is_followed:
            link.session.terms.follow()
        self._abandon(BEGUN_ANEW)
        self.link = link
        if self._has_loop and not self.loop.is_closed():
            self.loop.add_reader(link.socket.fileno(), self._turn)

    def _abandon(self, why: str) -> None:
        """End the session's calls, and close its socket."""
        if self._has_loop:
            self.loop.remove_reader(self.link.socket.fileno())
        self.link.close()
        self.link.session.abandon(why)
        self._complete(self.link.session.take_completions())

    def _complete(self, completions: Iterable[Completion]) -> None:
        for handle, value in completions:
            if (outcome := self._outcomes.pop(handle, None)) is None:
                self.receivers.pop(handle)(value)
            elif not outcome.done():
                outcome.set_result(value)

    def follow_terms(self) -> None:
        """Make the session track the Raft terms, also after `begin_anew`."""
        self.link.session.terms.follow()

    def cluster(self) -> Cluster | None:
        return self.link.cluster

    @property
    def keeper(self) -> TaskKeeper:
        self._attach()
        if self._keeper is None:
            self._keeper = TaskKeeper(
                self.begin_for,
                self.own_locks,
                require_open=self._require_open,
                settle=self._settle,
            )
        return self._keeper

    @cached_property
    def keyspace(self) -> Keyspace:
        return Keyspace(
            self.result_of,
            self.timeout_s,
            self.cluster,
            results_of=self.results_of,
            long_comparisons=Slots(LONG_CALLS_AT_A_TIME),
        )

    def current_link(self) -> Link:
        self._require_open()
        return self.link

    def separate(self) -> AsyncState:
        open_link = partial(self.current_link().separate)
        return AsyncState(open_link, self.destination.places, self.timeout_s)

    async def ask_servers(self, questions: TimedQuestions) -> dict[str, Value | ClientError]:
        self._require_open()
        self.link.require_cluster_key()
        asked = {
            str(question.server): self._outcomes[self.begin(question, timeout_s)]
            for question, timeout_s in questions
        }
        outcomes = await asyncio.gather(*asked.values())
        return dict(zip(asked, outcomes, strict=True))

    async def result_of(self, operation: ClientOperation, timeout_s: float) -> Value | ClientError:
        if (scope := CURRENT_SCOPE.get()) is not None:
            operation = scope.bind(self, operation)

        handle = self.begin(operation, timeout_s)
        outcome = self._outcomes[handle]
        try:
            return await outcome
        except asyncio.CancelledError:
            if self._outcomes.get(handle) is outcome:  # otherwise it has ended
                self._cancel(handle)
            raise

    async def results_of(
        self, operations: Sequence[ClientOperation], timeout_s: float
    ) -> list[Value | ClientError]:
        """Run operations at the same time. All are submitted before the caller can be cancelled."""
        handles = [self.begin(operation, timeout_s) for operation in operations]
        outcomes = [self._outcomes[handle] for handle in handles]
        try:
            return [await outcome for outcome in outcomes]
        except asyncio.CancelledError:
            for handle, outcome in zip(handles, outcomes, strict=True):
                if self._outcomes.get(handle) is outcome:
                    self._cancel(handle)
            raise

    def begin_for(
        self, operation: ClientOperation, timeout_s: float, receive: ResultReceiver
    ) -> Callable[[], None]:
        """Start an operation without creating an asyncio task. Returns a function that cancels it.

        The callback `receive` gets the outcome. It is called from within the session's loop, so it
        must not raise an exception or use the client.
        """
        handle = self.begin(operation, timeout_s, receive)
        return partial(self._withdraw, handle, receive)

    def _withdraw(self, handle: int, receive: ResultReceiver) -> None:
        if self.receivers.get(handle) is receive:  # otherwise it has ended
            self._cancel(handle)

    def _cancel(self, handle: int) -> None:
        """Cancel an operation. The next run of the session frees the operation, and can then send a
        request that has waited for room in the send window.
        """
        self.link.session.cancel(handle)
        if self._next_turn is None and not self.loop.is_closed():
            self._next_turn = self.loop.call_soon(self._turn)

    async def _settle(self, job: KeeperJob) -> None:
        """Wait up to `SETTLE_S` for the cleanup after a caller was cancelled: until `job` has
        ended, and the session has released any lock that an abandoned write has taken.
        """
        session = self.link.session
        await self._wait_while(lambda: not job.has_ended or session.is_ending_locks, SETTLE_S)

    @property
    def _is_ending_locks(self) -> bool:
        return self.own_locks.are_ending or self.link.session.is_ending_locks

    async def _wait_while(self, is_needed: Callable[[], bool], timeout_s: float) -> None:
        """Wait for the release of locks, for at most `timeout_s` seconds. If the caller is
        cancelled meanwhile, the cancellation is raised only after the wait. Otherwise
        `asyncio.run`, which cancels all tasks when it ends, would end before the release.
        """
        end_s = self.loop.time() + timeout_s
        cancelled: asyncio.CancelledError | None = None
        while is_needed() and self.loop.time() < end_s:
            try:
                await asyncio.sleep(POLL_S)
            except asyncio.CancelledError as error:
                cancelled = error
        if cancelled is not None:
            raise cancelled

    def begin(
        self, operation: ClientOperation, timeout_s: float, receive: ResultReceiver | None = None
    ) -> int:
        """Submit an operation. It is sent at the end of this event-loop iteration. Returns the
        handle of its outcome.
        """
        if not isinstance(operation, Release) or self._is_link_closed:
            self._require_open()
        if not self._has_loop:
            raise ClientError(NO_LOOP)

        time_us = monotonic_us()
        deadline_us = time_us + int(timeout_s * 1_000_000)
        handle = self.link.submit(operation, time_us, deadline_us)
        if receive is None:
            self._outcomes[handle] = self.loop.create_future()
        else:
            self.receivers[handle] = receive

        if self._next_turn is None:
            self._next_turn = self.loop.call_soon(self._turn, False)
        return handle

    def _require_open(self) -> None:
        self._attach()
        if self._is_closed:
            raise ClientError(self._why_closed)
        self.follow_up()

    def _wake(self) -> None:
        """Run the session soon. Another thread calls this when it has resolved a name."""
        if self._has_loop:
            with suppress(RuntimeError):  # the loop has ended meanwhile
                self.loop.call_soon_threadsafe(self._turn)

    def _turn(self, receives: bool = True) -> None:
        """Run the session once, and set the timer for the next run.

        `receives` is False for a run that only sends new operations. Such a run need not read the
        socket, because the socket and the timer trigger their own runs.
        """
        if self._is_link_closed:
            return
        if self.link.is_forked:
            self._end_after_fork()
            return

        if self._next_turn is not None:
            self._next_turn.cancel()
            self._next_turn = None

        try:
            completions = self.link.turn() if receives else self.link.send_submitted()
            self._complete(completions)
            self._set_timer()
        except Exception as error:
            self.fail(calls.failure_of(error))
            raise  # the event loop logs the traceback

    def fail(self, why: str) -> None:
        """Close the client after its session has failed. No timer is set then, so the pending calls
        would wait for ever.
        """
        self._is_closed = self._is_link_closed = True
        self._why_closed = why
        try:
            self._abandon(why)
        finally:  # the session may fail again
            self._end_calls(why)

    def _set_timer(self) -> None:
        """Call `_turn` at the next deadline of the session.

        The deadline is stored here, because some event loops end timers early, and not all handles
        have the time. After a timer that ended early, the next one is set.
        """
        wait_s = self.link.wait_s()
        if wait_s is None:
            return

        due_us = monotonic_us() + int(wait_s * 1_000_000)
        if self._timer is not None:
            if self._timer_due_us <= due_us:
                return  # the earlier timer sets a new one
            self._timer.cancel()

        self._timer_due_us = due_us
        self._timer = self.loop.call_later(max(wait_s, TIMER_S_MINIMUM), self._timer_ended)

    def _timer_ended(self) -> None:
        self._timer = None
        self._turn()
