"""How the blocking client passes operations to the thread of its session, and waits for them."""

import sys
import threading
import warnings
import weakref
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING

from raftudp.client.change_scope import CURRENT_SCOPE
from raftudp.client.client_base import ClientBase, follow_up
from raftudp.client.connection.session_thread import ResultQueue, SessionThread
from raftudp.client.locks.own_locks import OwnLocks
from raftudp.client.requests import ClientOperation, TimedQuestions
from raftudp.client.results import Reported, Value
from raftudp.errors import ClientError
from raftudp.formats.wire.forks import fork_count

if TYPE_CHECKING:
    from raftudp.client.connection.link import Link


class BlockingBase(ClientBase):
    """The part of `Client` on which `steps` and `many_keys` build."""

    ask_status: Callable[..., Mapping[str, Reported | ClientError]]

    def _start(self) -> Link:
        self._raftudp_starting: dict[int, threading.RLock] = {}
        """One thread lock per process, by `fork_count`, held while a new session thread is started.
        A forked child needs its own, because the parent's may stay locked for ever.
        """
        self._raftudp_run_session(self._open_link)
        return self._raftudp_thread.link

    def _raftudp_run_session(self, open_link: Callable[[Callable[[], None]], Link]) -> None:
        thread = SessionThread(open_link, self._own_locks)
        self._finalizer = weakref.finalize(self, _warn_if_not_closed, thread)
        self._finalizer.atexit = False
        self._raftudp_thread = thread
        """The latest session thread. After a fork, it may belong to the parent process."""

    @property
    def _thread(self) -> SessionThread:
        """The session thread of this process. After a fork, a new thread is started, with its own
        socket and session.
        """
        if self._raftudp_thread.fork_count != fork_count():
            with self._raftudp_starting.setdefault(fork_count(), threading.RLock()):
                old = self._raftudp_thread
                if old.fork_count != fork_count() and not (old.is_closed or sys.is_finalizing()):
                    old.leave_to_parent()
                    self._own_locks = OwnLocks()
                    self._raftudp_run_session(partial(self._open_link, inherited=old.link))
        follow_up(self)
        return self._raftudp_thread

    async def _ask_servers(self, questions: TimedQuestions) -> dict[str, Value | ClientError]:
        thread = self._thread
        thread.link.require_cluster_key()
        asked = [(one, timeout_s, self._begin(one, timeout_s)) for one, timeout_s in questions]
        return {str(each[0].server): thread.wait(*each) for each in asked}

    async def _result_of(self, operation: ClientOperation, timeout_s: float) -> Value | ClientError:
        if (scope := CURRENT_SCOPE.get()) is not None:
            operation = scope.bind(self, operation)

        thread = self._thread
        outcome: ResultQueue = thread.new_queue()
        try:
            thread.submit(operation, timeout_s, outcome)
            return thread.wait(operation, timeout_s, outcome)
        except ClientError:
            raise  # the operation was not accepted
        except BaseException:  # Ctrl-C, or what another signal's handler raises
            thread.interrupt(outcome)
            raise

    async def _results_of(
        self, operations: Sequence[ClientOperation], timeout_s: float
    ) -> list[Value | ClientError]:
        """Run operations at the same time."""
        thread = self._thread
        outcomes: list[ResultQueue] = []
        try:
            outcomes.extend(self._begin(operation, timeout_s) for operation in operations)
            waiting = zip(operations, outcomes, strict=True)
            return [thread.wait(one, timeout_s, outcome) for one, outcome in waiting]
        except BaseException:
            for outcome in outcomes:
                thread.interrupt(outcome)
            raise

    def _begin(self, operation: ClientOperation, timeout_s: float) -> ResultQueue:
        """Start a call without waiting for its result."""
        thread = self._thread
        outcome: ResultQueue = thread.new_queue()
        thread.submit(operation, timeout_s, outcome)
        return outcome


def _warn_if_not_closed(thread: SessionThread) -> None:
    thread.end()
    if not thread.link.is_forked:  # in a forked process, the parent closes it
        warnings.warn("a raftudp Client was never closed", ResourceWarning, stacklevel=2)


def has_application_key(client: BlockingBase) -> bool:
    """Whether the client has an application key, which allows no administration."""
    return client._thread.link.has_application_key
