"""How the blocking client passes operations to the thread of its session, and waits for them."""

import sys
import threading
import warnings
import weakref
from collections.abc import Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

from raftudp.client.change_scope import CURRENT_SCOPE
from raftudp.client.connection.session_thread import ResultQueue, SessionThread
from raftudp.client.contention import CallQueues
from raftudp.client.destination import Destination
from raftudp.client.inspection.directory import Directory
from raftudp.client.keys.keyspace import Keyspace
from raftudp.client.locks.own_locks import OwnLocks
from raftudp.client.locks.thread_keeper import ThreadKeeper
from raftudp.client.preloading import preload
from raftudp.client.requests import ClientOperation, TimedQuestions
from raftudp.client.results import Value
from raftudp.client.waits import BlockingWaits, Waits
from raftudp.core.consensus.vocabulary import Cluster
from raftudp.diagnosis.places import Places
from raftudp.errors import ClientError
from raftudp.formats.wire.forks import PerProcess, fork_count

if TYPE_CHECKING:
    from raftudp.client.cluster_moves import ClusterMoves
    from raftudp.client.connection.link import Link
    from raftudp.common.connection import ConnectionSettings


class BlockingState:
    """The `ClientState` of a `Client`, which owns the session's thread. The thread ends when this
    object is dropped, so this object must not be part of a cycle of references.
    """

    def __init__(
        self,
        open_link: partial[Link],
        places: Places,
        timeout_s: float,
        moves: ClusterMoves | None = None,
    ) -> None:
        self.timeout_s = timeout_s
        self.moves = moves
        self.waits: Waits = BlockingWaits()
        self.call_queues = PerProcess(CallQueues)
        self.own_locks = OwnLocks()
        self.work: set[Any] = set()

        self._starting = PerProcess(threading.RLock)
        """The lock that is held while a forked process starts its session thread."""

        preload()
        thread = SessionThread(open_link, self.own_locks)
        self._finalizer = _end_when_dropped(self, thread)
        self._latest_thread = thread
        """The latest session thread. After a fork, it may belong to the parent process."""
        self.destination = Destination(open_link, places, thread.link.servers)

    @property
    def thread(self) -> SessionThread:
        """The session thread of this process. After a fork, a new thread is started, with its own
        socket and session.
        """
        if self._latest_thread.fork_count != fork_count():
            with self._starting.get():
                self._replace_inherited_thread()
        self.follow_up()
        return self._latest_thread

    def _replace_inherited_thread(self) -> None:
        old = self._latest_thread
        if old.fork_count == fork_count():  # another caller has replaced it
            return
        if old.is_closed or sys.is_finalizing():
            return

        old.leave_to_parent()
        self.own_locks = OwnLocks()
        open_link = partial(self.destination.open_link, inherited=old.link)
        thread = SessionThread(open_link, self.own_locks)
        self._finalizer = _end_when_dropped(self, thread)
        self._latest_thread = thread

    @property
    def directory(self) -> Directory:
        return self.destination.directory

    def follow_up(self) -> None:
        if self.moves is not None:
            self.moves.follow(self)

    def is_unrelated_up(self, up: ConnectionSettings) -> bool:
        """See `ClusterMoves.is_unrelated_up`. False for a client that was given its servers."""
        return self.moves is not None and self.moves.is_unrelated_up(up)

    async def ask_servers(self, questions: TimedQuestions) -> dict[str, Value | ClientError]:
        thread = self.thread
        thread.link.require_cluster_key()
        asked = [(one, timeout_s, self.begin(one, timeout_s)) for one, timeout_s in questions]
        return {str(each[0].server): thread.wait(*each) for each in asked}

    async def result_of(self, operation: ClientOperation, timeout_s: float) -> Value | ClientError:
        if (scope := CURRENT_SCOPE.get()) is not None:
            operation = scope.bind(self, operation)

        thread = self.thread
        outcome: ResultQueue = thread.new_queue()
        try:
            thread.submit(operation, timeout_s, outcome)
            return thread.wait(operation, timeout_s, outcome)
        except ClientError:
            raise  # the operation was not accepted
        except BaseException:  # Ctrl-C, or what another signal's handler raises
            thread.interrupt(outcome)
            raise

    async def results_of(
        self, operations: Sequence[ClientOperation], timeout_s: float
    ) -> list[Value | ClientError]:
        """Run operations at the same time."""
        thread = self.thread
        outcomes: list[ResultQueue] = []
        try:
            outcomes.extend(self.begin(operation, timeout_s) for operation in operations)
            waiting = zip(operations, outcomes, strict=True)
            return [thread.wait(one, timeout_s, outcome) for one, outcome in waiting]
        except BaseException:
            for outcome in outcomes:
                thread.interrupt(outcome)
            raise

    def begin(self, operation: ClientOperation, timeout_s: float) -> ResultQueue:
        """Start a call without waiting for its result."""
        thread = self.thread
        outcome: ResultQueue = thread.new_queue()
        thread.submit(operation, timeout_s, outcome)
        return outcome

    def close(self) -> None:
        """End the thread, at once or after the running jobs of the client's queues."""
        delays = [work.delays_close(self.close) for work in self.work.copy()]
        if any(delays):
            return
        self._finalizer.detach()
        self._latest_thread.end()
        self._latest_thread.join()

    def begin_anew(self) -> None:
        self.directory.forget_clusters()
        self.thread.renew(self.destination.open_link(self.thread.wake))

    def cluster(self) -> Cluster | None:
        return self._latest_thread.link.cluster

    @property
    def keeper(self) -> ThreadKeeper:
        return self.thread.keeper

    @property
    def keyspace(self) -> Keyspace:
        # A cached one would make a cycle of references.
        return Keyspace(self.result_of, self.timeout_s, self.cluster, results_of=self.results_of)

    def current_link(self) -> Link:
        return self.thread.link

    def separate(self) -> BlockingState:
        open_link = partial(self.current_link().separate)
        return BlockingState(open_link, self.destination.places, self.timeout_s)


def _end_when_dropped(
    state: BlockingState, thread: SessionThread
) -> weakref.finalize[[SessionThread], BlockingState]:
    finalizer = weakref.finalize(state, _warn_if_not_closed, thread)
    finalizer.atexit = False
    return finalizer


def _warn_if_not_closed(thread: SessionThread) -> None:
    thread.end()
    if not thread.link.is_forked:  # in a forked process, the parent closes it
        warnings.warn("a raftudp Client was never closed", ResourceWarning, stacklevel=2)
