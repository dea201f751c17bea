"""Ends a client's threads between calls, in a process that uWSGI will fork.

uWSGI forks without holding the GIL. If another thread holds the GIL at that moment, the new worker
deadlocks before any Python code runs. No hook runs before such a fork.
"""

import sys
import time
from collections.abc import Callable
from types import FrameType
from typing import Final

from raftudp.common.clock import monotonic_s

END_S: Final = 5.0
"""The longest time, in seconds, that a call waits for the client's idle threads to end, in a
process that uWSGI will fork.
"""
END_POLL_S: Final = 0.0005


def uwsgi_will_fork() -> bool:
    """Whether uWSGI may still fork this process.

    This is always true in uWSGI's master process. Without a master, it is true until the first
    process becomes a worker. That process then forks the other workers before it runs any more
    Python code.
    """
    uwsgi = sys.modules.get("uwsgi")
    if uwsgi is None or not hasattr(uwsgi, "worker_id"):  # a module that only has this name
        return False
    return not (uwsgi.worker_id() or uwsgi.mule_id() or uwsgi.i_am_the_spooler())


class Pause:
    """Ends the thread of a session's loop while the session is idle, and starts a new thread when
    there is work. This happens only in a process that uWSGI will fork.
    """

    def __init__(
        self,
        loop: Callable[[], None],
        is_needed: Callable[[], bool],
        start_thread: Callable[[Callable[[], None]], None],
    ) -> None:
        self._loop = loop
        self._is_needed = is_needed
        self._start_thread = start_thread
        self.is_allowed = uwsgi_will_fork()
        self.waiting: Final[list[Callable[[], None]]] = []
        """A list that holds the session's loop function while no thread runs it, and is empty
        otherwise. Only one `pop` succeeds, so this needs no lock, which a signal handler or the
        garbage collector could not take.
        """

    def start_paused(self) -> None:
        """Leave a loop that has not run yet to the first call of `resume`."""
        self.waiting.append(self._loop)

    def begin(self) -> bool:
        """Pause the session's loop if it is idle and uWSGI will fork this process. Returns whether
        the loop's thread must end now.
        """
        self.is_allowed = uwsgi_will_fork()
        if not self.is_allowed or self._is_needed():
            return False
        self.waiting.append(self._loop)
        # Work that came just before this has started no thread.
        return not (self._is_needed() and self.take())

    def resume(self) -> None:
        if loop := self.take():
            try:
                self._start_thread(loop)
            except RuntimeError:  # no thread can start. A caller that waits tries again
                self.waiting.append(loop)

    def take(self) -> Callable[[], None] | None:
        """Take the paused loop, or return None if it is not paused. The caller that gets the loop
        must run it, or end the session.
        """
        try:
            return self.waiting.pop()
        except IndexError:
            return None


class PassingThreads:
    """Starts the threads of one client. In a process that uWSGI will fork, it also tracks them, so
    that a call can wait for them to end before it returns.
    """

    def __init__(self, start: Callable[[Callable[[], None], tuple[()]], int]) -> None:
        self._start = start
        self._starting: set[object] = set()
        self._started: set[FrameType] = set()
        """The outermost stack frame of each started thread that may still be running. The frame
        identifies the thread, because thread IDs are reused.
        """

    def start(self, function: Callable[[], None]) -> None:
        """Run `function` in a new thread. Raises RuntimeError if no thread can start."""

        def run() -> None:
            self._started.add(sys._getframe())
            self._starting.remove(run)
            function()

        if not uwsgi_will_fork():
            self._start(function, ())
            return
        self._starting.add(run)
        try:
            self._start(run, ())
        except RuntimeError:
            self._starting.remove(run)
            raise

    def wait(self, are_needed: Callable[[], bool]) -> None:
        """Wait until the threads have ended, unless other calls need them."""
        if not (self._starting or self._started) or not uwsgi_will_fork():
            return
        end_s = monotonic_s() + END_S
        while self._poll() and not are_needed() and monotonic_s() < end_s:
            time.sleep(END_POLL_S)

    def _poll(self) -> bool:
        """Forget the threads that have ended, and return whether the caller must wait for any."""
        # A thread can't report its own end: it needs the global lock after each such report.
        is_starting = bool(self._starting)
        started = self._started.copy()
        running = started.intersection(map(_outermost, sys._current_frames().values()))
        self._started -= started - running
        if _outermost(sys._getframe()) in running:
            return False  # the caller is one of the threads, and must not wait for itself
        return is_starting or bool(self._starting or self._started)


def _outermost(frame: FrameType) -> FrameType:
    while frame.f_back is not None:
        frame = frame.f_back
    return frame


def call_in_workers(function: Callable[[], None]) -> None:
    """Call `function` when a worker starts, unless the application replaces uWSGI's hook later."""
    names = vars(sys.modules["uwsgi"])
    earlier = names.get("post_fork_hook")

    def hook() -> None:
        if earlier is not None:
            earlier()
        function()

    names["post_fork_hook"] = hook
