"""The thread that runs the session of a blocking client.

It has no reference to the `Client`. So a client that is not used any more can be garbage-collected,
which ends the thread.

Begin with `_run`. Each loop iteration waits for a datagram or a caller, passes new calls to the
session, hands out the results, and runs the keeper. The special cases come last, and in `uwsgi.py`
and `program_exit.py`.
"""

import _thread
import queue
import selectors
import socket
import sys
import threading
from collections import deque
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from queue import Empty, SimpleQueue
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from raftudp.client import calls
from raftudp.client.connection.program_exit import LOCKS_POLL_S, RUNNING
from raftudp.client.locks.own_locks import OwnLocks
from raftudp.client.locks.thread_keeper import ThreadKeeper
from raftudp.client.requests import ClientOperation, Release, changes_nothing, check_limits
from raftudp.client.results import Value
from raftudp.client.session.client_session import Completion
from raftudp.client.uwsgi import PassingThreads, Pause
from raftudp.common.clock import monotonic_us
from raftudp.common.python_advice import BEGUN_ANEW
from raftudp.common.tuples import make
from raftudp.errors import ClientError, NoAnswer, NotDone, OutcomeUnknown
from raftudp.formats.wire.forks import fork_count, keep_inherited

if TYPE_CHECKING:
    from raftudp.client.connection.link import Link

WAKE_BYTES: Final = 4_096
LOCKS_END_US: Final = 3_000_000
"""How long a client that is closed waits for answers that show whether its locks are released."""
TURN_END_S: Final = 5.0
"""The time that `join` allows for the session thread to finish its current loop iteration."""
STANDSTILL_CHECK_S: Final = 0.25
STANDSTILL_CHECKS: Final = 4
"""Number of consecutive checks that must find the session thread stalled before a caller that is
past its timeout gives up. One long wait would not do: after a pause of the whole process, the wait
can end before the thread runs.
"""
WAIT_S_MAXIMUM: Final = 3_600.0
"""Longest single wait for a result, in seconds. Queues refuse to wait for more than some years."""
STANDS_STILL: Final = (
    "the client's thread does not run. A debugger may have paused it, or the call was made in"
    " `on_recovery`, which runs in that thread"
)


type ResultQueue = SimpleQueue[Value | ClientError]
"""The queue that gets the result of a call. A Future is not used: an interrupted caller could leave
the Future's lock held, and the session thread would then block for ever.
"""


class _Callback(NamedTuple):
    """A callback that gets a result in place of a queue. It runs in the session thread, so it must
    not block or fail.
    """

    put: Callable[[Value | ClientError], None]


type _Outcome = ResultQueue | _Callback


class _Submission(NamedTuple):
    """A client operation that is handed to the session thread, with its deadline and the object
    that receives its result.
    """

    operation: ClientOperation
    deadline_us: int
    outcome: _Outcome


class _Renewal(NamedTuple):
    """A request to the session thread to replace its link. `done` receives None or an error."""

    link: Link
    done: SimpleQueue[ClientError | None]


class SessionThread:
    """Runs a session until `end` is called. All methods can be called from any thread."""

    def __init__(
        self, open_link: Callable[[Callable[[], None]], Link], own_locks: OwnLocks
    ) -> None:
        """Open the link and start the thread. `open_link` gets a function that wakes the thread.
        Raises OSError, or any exception of `open_link`. The thread releases the locks of
        `own_locks` before it ends.
        """
        # gevent can replace `SimpleQueue` and `start_new_thread` at any time. They are saved here,
        # because they must be of the same kind as this thread.
        self.new_queue: Final[Callable[[], SimpleQueue[Any]]] = queue.SimpleQueue
        self._threads = PassingThreads(_thread.start_new_thread)
        self.start_thread: Final = self._threads.start
        self._pause = Pause(self._run, self._is_needed, self.start_thread)

        with ExitStack() as opened:
            self._waker, self._wakened = socket.socketpair()
            for end in (self._waker, self._wakened):
                opened.callback(end.close)
                end.setblocking(False)
            self.link = open_link(self.wake)
            opened.callback(self.link.close)

            self._selector = selectors.DefaultSelector()
            opened.callback(self._selector.close)
            self._selector.register(self._wakened, selectors.EVENT_READ)
            self._selector.register(self.link.socket, selectors.EVENT_READ)

            self._lock = threading.Lock()
            self._submissions: deque[_Submission] = deque()
            self._taken: deque[_Submission] = deque()
            """Submissions that the thread is passing to the session."""
            self._renewals: deque[_Renewal] = deque()
            self._interrupted: deque[_Outcome] = deque()
            """The result queues or callbacks of interrupted calls, whose operations the session
            thread has yet to cancel.
            """
            self._outcomes: dict[int, _Outcome] = {}

            self._own_locks = own_locks
            self._keeper_wait_s: float | None = None
            """The seconds after its latest iteration at which the keeper must run, or None."""
            self._has_unsent = False
            """Whether operations were passed to the session since it last sent its requests."""
            self.is_closed = False
            self.fork_count: Final = fork_count()
            self._why_closed = calls.CLOSED
            self._turns = 0
            self._accepts_releases = True
            self._calls_ended = threading.Event()
            """The event that `join` waits for. It is set when a closed client has finished its
            work, except for the locks of `with` blocks that are still running.
            """

            self.thread_id: int | None = None
            """The ID of the thread that runs the session and the keeper, or None if none does."""
            self.is_keeper_due = False
            """Whether the thread is about to run the keeper, which then need not wake it."""
            self.keeper: Final = ThreadKeeper(self, self._submit_for_keeper, own_locks)
            self._thread = _thread_that_debuggers_ignore(self._run)
            if self._pause.is_allowed:
                self._pause.start_paused()  # not earlier: `open_link` can call `wake`
            else:
                self._thread.start()
            opened.pop_all()  # the thread closes them
        RUNNING.add(self)

    # -- the loop ----------------------------------------------------------------------------------

    def _run(self) -> None:
        self.thread_id = threading.get_ident()
        try:
            while not self.is_closed:
                self._turn(self._keeper_wait_s)
                if self._pause.is_allowed and self._begin_pause():  # only under uWSGI
                    return
            self._release_locks()
        except BaseException as error:
            self._why_closed = calls.failure_of(error)
            self._end_thread()
            raise  # Python prints the traceback, which a report of the bug needs
        self._end_thread()

    def _begin_pause(self) -> bool:
        self.thread_id = None  # another thread may get the same ID
        if self._pause.begin():
            return True
        self.thread_id = threading.get_ident()
        return False

    def _turn(self, longest_s: float | None) -> None:
        """Run one iteration of the loop. Wait for work for at most `longest_s` seconds."""
        wait_s = self.link.wait_s()
        if wait_s is None or (longest_s is not None and longest_s < wait_s):
            wait_s = longest_s
        ready = self._selector.select(wait_s)
        if self.fork_count != fork_count():
            self._stop_in_child()

        self._turns += 1
        self.is_keeper_due = True
        must_receive = not ready or wait_s == 0
        for key, _ in ready:
            if key.fileobj is self._wakened:
                self._wakened.recv(WAKE_BYTES)
            else:
                must_receive = True

        if self._submissions or self._renewals or self._interrupted:
            self._take_submissions()
        if must_receive:
            self._hand_out(self.link.turn())

        self._has_unsent = not must_receive
        self.is_keeper_due = False
        self._keeper_wait_s = self.keeper.run()
        if self._has_unsent:
            self._hand_out(self.link.send_submitted())

    def _hand_out(self, completions: list[Completion]) -> None:
        for handle, value in completions:
            self._outcomes.pop(handle).put(value)

    def _submit_for_keeper(
        self,
        operation: ClientOperation,
        timeout_s: float,
        receive: Callable[[Value | ClientError], None],
    ) -> Callable[[], None]:
        """Start an operation whose outcome goes to `receive`. Returns a function that cancels it.
        Raises InvalidRequest, or ClientError if the client is closed.
        """
        self._require_open(operation)
        outcome = _Callback(receive)
        time_us = monotonic_us()
        deadline_us = time_us + int(timeout_s * 1_000_000)

        handle = self.link.submit(operation, time_us, deadline_us)
        self._outcomes[handle] = outcome
        self._has_unsent = True
        return partial(self.interrupt, outcome)

    def _take_submissions(self) -> None:
        """Replace the link if requested, pass new operations to the session, and cancel interrupted
        calls. Operations and new links are taken together, so that an operation submitted after
        `renew` uses the new link.
        """
        with self._lock:
            # If this method fails, `_end` must still find those that it has not handled.
            submissions = self._taken = self._submissions
            self._submissions = deque()
            renewal_count = len(self._renewals)
            # Each interrupted call was submitted earlier, so it is known already or is one of these
            # submissions.
            interrupted_count = len(self._interrupted)

        for _ in range(renewal_count):
            self._selector.unregister(self.link.socket)
            self._abandon(BEGUN_ANEW)
            self.link = self._renewals[0].link
            self._selector.register(self.link.socket, selectors.EVENT_READ)
            self._renewals.popleft().done.put(None)

        time_us = monotonic_us()
        while submissions:
            operation, deadline_us, outcome = submissions[0]
            handle = self.link.submit(operation, time_us, deadline_us)
            self._outcomes[handle] = outcome
            submissions.popleft()

        if interrupted_count:
            interrupted = {self._interrupted.popleft() for _ in range(interrupted_count)}
            handles = [handle for handle, one in self._outcomes.items() if one in interrupted]
            for handle in handles:
                self.link.session.cancel(handle)

    # -- from other threads -----------------------------------------------------------------------

    def submit(self, operation: ClientOperation, timeout_s: float, outcome: _Outcome) -> None:
        """Pass an operation to the thread. Raises InvalidRequest, or ClientError if the thread has
        ended.
        """
        check_limits(operation)
        self.require_thread(operation)
        deadline_us = monotonic_us() + int(timeout_s * 1_000_000)
        try:
            submission = make(_Submission, (operation, deadline_us, outcome))
            must_wake = self._enqueue(submission)
            if must_wake:
                self.wake()
        except BaseException:
            self.wake()  # it may have been interrupted just before that
            raise

    def _enqueue(self, submission: _Submission) -> bool:
        """Add a submission. Returns whether the thread must be woken. If other submissions are
        waiting, the thread was woken already.
        """
        with self._lock:
            self._require_open(submission.operation)
            self._submissions.append(submission)
            return len(self._submissions) == 1

    def wait(
        self, operation: ClientOperation, timeout_s: float, outcome: ResultQueue
    ) -> Value | ClientError:
        """Wait for the outcome of a submitted operation. If the session thread is stalled after
        `timeout_s`, cancel the operation and return an error.
        """
        try:
            return self._take_while_running(outcome, timeout_s)
        except Empty:
            self.interrupt(outcome)

        self.require_process()
        if changes_nothing(operation):
            return NoAnswer(f"no answer: {STANDS_STILL}", "slow")
        return OutcomeUnknown(f"outcome unknown: {STANDS_STILL}", "")

    def wait_for_job(self, done: SimpleQueue[None], timeout_s: float) -> OutcomeUnknown | None:
        """Wait until the keeper signals `done`. Returns OutcomeUnknown if `timeout_s` has passed
        and the session thread is stalled, otherwise None.
        """
        try:
            self._take_while_running(done, timeout_s)
        except Empty:
            return OutcomeUnknown(f"outcome unknown: {STANDS_STILL}", "")
        return None

    def _take_while_running[T](self, answers: SimpleQueue[T], timeout_s: float) -> T:
        """Wait for the thread's answer. Raises Empty if the thread is stalled after `timeout_s`.

        A thread that runs may take longer: the timeout of a list is for each of its pages.
        """
        end_us = monotonic_us() + int(timeout_s * 1_000_000)
        wait_s = min(timeout_s, WAIT_S_MAXIMUM)
        turns = -1
        checks = 0

        while checks < STANDSTILL_CHECKS:
            try:
                answer = answers.get(timeout=wait_s)
            except Empty:
                if monotonic_us() >= end_us:
                    if turns == self._turns:
                        checks += 1
                    else:
                        checks = 0  # the thread has run since the previous check
                    wait_s = STANDSTILL_CHECK_S
                    turns = self._turns
                    self.wake()
            else:
                if self._pause.is_allowed:
                    self.wait_for_threads()
                return answer
        raise Empty

    def interrupt(self, outcome: _Outcome) -> None:
        """Ask the session thread to cancel the operation that reports to `outcome`, because its
        caller no longer waits.
        """
        self._interrupted.append(outcome)
        self.wake()

    def renew(self, link: Link) -> None:
        """Continue with another link. Returns when the thread uses it. Raises ClientError."""
        renewal = _Renewal(link, self.new_queue())
        with ExitStack() as opened:
            opened.callback(link.close)
            self.require_thread()
            with self._lock:
                self._require_open(None)
                self._renewals.append(renewal)
            opened.pop_all()  # the thread closes it

        self.wake()
        try:
            error = self._take_while_running(renewal.done, timeout_s=0)
        except Empty:
            error = ClientError(f"the client will begin anew later: {STANDS_STILL}")
        if error is not None:
            raise error

    def wake(self) -> None:
        """End the thread's wait for datagrams, so that it sees new work. This never blocks."""
        if self._pause.waiting and self.fork_count == fork_count():
            self._pause.resume()
        try:
            self._waker.send(b"\0")
        except OSError:
            return  # if the socket is full, the thread will wake; if closed, it has ended

    def _require_open(self, operation: ClientOperation | None) -> None:
        """Raise ClientError if the client is closed. Locks can still be released."""
        if self.is_closed and not (isinstance(operation, Release) and self._accepts_releases):
            raise ClientError(self._why_closed)

    def require_thread(self, operation: ClientOperation | None = None) -> None:
        """Raise ClientError if the session thread can't answer: the client is closed, this process
        is a forked child, or Python is shutting down.

        A forked child has no session thread, and may have inherited a locked mutex. During
        shutdown, daemon threads no longer run.
        """
        self._require_open(operation)
        self.require_process()
        if sys.is_finalizing():
            raise ClientError(calls.SHUTTING_DOWN)

    # -- closing -----------------------------------------------------------------------------------

    def end(self) -> None:
        """Tell the thread to end. Calls under way raise ClientError."""
        self.is_closed = True
        if self.link.is_forked:
            self.leave_to_parent()
        else:
            self._own_locks.close()
            # The garbage collector calls this too, and nobody would wait for a new thread.
            if self._pause.waiting and not self.has_locks and self._pause.take():
                self._end()
            else:
                self.wake()

    def join(self) -> None:
        """Wait, for a limited time, until the session thread has ended or remains only for `with`
        blocks that hold a lock. Returns at once in a forked child and while Python shuts down,
        because the thread does not run then.
        """
        if not (sys.is_finalizing() or self.link.is_forked):
            self._calls_ended.wait(LOCKS_END_US / 1_000_000 + TURN_END_S)  # it may stand still
            self.wait_for_threads()

    @property
    def has_locks(self) -> bool:
        """Whether a lock is held, or being released."""
        return self._own_locks.are_in_use or self.link.session.is_ending_locks

    @property
    def _is_ending_locks(self) -> bool:
        return self._own_locks.are_ending or self.link.session.is_ending_locks

    def _release_locks(self) -> None:
        """End all calls of a closed client, and keep the session running until its locks are
        released. Gives up `LOCKS_END_US` after a lock was last held.
        """
        self._take_submissions()
        self._end_calls(calls.CLOSED, releases_locks=True)

        held_us = monotonic_us()
        end_us = held_us + LOCKS_END_US
        while self.has_locks:
            now_us = monotonic_us()
            if now_us >= end_us or not self._is_ending_locks:
                self._calls_ended.set()
            if self._own_locks.are_held:
                held_us = now_us  # a block that ends late needs time for its release too
            elif now_us >= held_us + LOCKS_END_US:
                break

            self._turn(LOCKS_POLL_S)

    def _end_thread(self) -> None:
        try:
            self._end()
        finally:
            self.keeper.run_alone()
            self.thread_id = None

    def _end(self) -> None:
        """End all waiting calls and close all files."""
        with self._lock:
            self.is_closed = True
            self._accepts_releases = False
            waiting = [submission.outcome for submission in self._submissions]
            renewals = list(self._renewals)

        why = self._why_closed
        for outcome in waiting:
            outcome.put(NotDone(why))
        for renewal in renewals:
            renewal.link.close()
            renewal.done.put(ClientError(why))

        try:
            self._abandon(why)
        finally:  # after a failure, the session may fail again
            for outcome in (*self._outcomes.values(), *(one.outcome for one in self._taken)):
                outcome.put(ClientError(why))
            self._close_files()
            self._calls_ended.set()

    def _close_files(self) -> None:
        self._selector.close()
        self._waker.close()
        self._wakened.close()
        self.link.close()

    def _abandon(self, why: str) -> None:
        """End the session's calls and close its socket."""
        self._end_calls(why)
        self.link.close()

    def _end_calls(self, why: str, *, releases_locks: bool = False) -> None:
        self.link.session.abandon(why, releases_locks=releases_locks)
        self._hand_out(self.link.session.take_completions())

    # -- forks, uWSGI and the exit -----------------------------------------------------------------

    @property
    def is_forked(self) -> bool:
        return self.link.is_forked

    def require_process(self) -> None:
        """Raise ClientError in a forked process."""
        if self.fork_count != fork_count():
            raise ClientError(calls.FORKED)

    def leave_to_parent(self) -> None:
        """Detach a forked process from the sockets and selector that it shares with its parent, so
        that it never uses or closes them.
        """
        keep_inherited(self._selector)
        for shared in (self._waker, self._wakened, self.link.socket):
            shared.detach()

    def _stop_in_child(self) -> None:
        """Fail the pending calls in a forked process, and block this thread for ever. With gevent,
        this thread and its callers survive a fork. It must not take the parent's datagrams. It
        can't end either: `threading` may have forgotten it, and would print an error.
        """
        for outcome in (*self._outcomes.values(), *(one.outcome for one in self._submissions)):
            outcome.put(ClientError(calls.FORKED))
        self.keeper.run_alone()
        threading.Event().wait()

    def wait_for_threads(self) -> None:
        """Wait for the client's idle threads to end, if uWSGI will fork this process."""
        self._threads.wait(lambda: self._has_calls or self._own_locks.has_callers)

    @property
    def _has_calls(self) -> bool:
        return bool(self._submissions or self._taken or self._outcomes or self._renewals)

    def _is_needed(self) -> bool:
        has_locks = self.keeper.has_work or self.link.session.is_ending_locks
        return self._has_calls or self.is_closed or has_locks

    def tell_blocks(self) -> None:
        """Ask the `with` blocks that hold a lock to end, by telling them that the client is
        closed.
        """
        self._own_locks.close()


def _thread_that_debuggers_ignore(run: Callable[[], None]) -> threading.Thread:
    """Create a thread that keeps running when the debugger of PyCharm or VS Code pauses the others
    at a breakpoint. Calls in the debugger's console then work, and locks are renewed.
    """
    thread = threading.Thread(target=run, name="raftudp client", daemon=True)
    vars(thread)["pydev_do_not_trace"] = True
    return thread
