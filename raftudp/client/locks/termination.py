"""SIGTERM in `run_as_leader` and `work`: let the function end, release its lock or job, then exit.

A program may have a handler already: its own, or one of a tool such as coverage or `ddtrace-run`.
Such a handler often kills the process, which would keep the lock for its whole time to live. So it
is called after the release.

A forked child holds no lock and no job, so it gets the program's handler back. With a handler in
Python, it could miss the signal of `multiprocessing.Pool.terminate`, which then waits for ever.
"""

import _thread
import os
import queue
import signal
import sys
import threading
from abc import ABC, abstractmethod
from collections.abc import Callable
from contextlib import suppress
from types import FrameType
from typing import Final

from raftudp.common.stop_signals import StopSignals
from raftudp.formats.wire.forks import fork_count

EARLIER_HANDLER_S: Final = 5.0
"""Longest delay before the program's earlier SIGTERM handler is called, in seconds. The user's
function may be waiting for that handler, for example for a flag that the handler sets.
"""
_FORKING: Final = threading.local()
"""Its attribute `has_blocked` is true while this thread has blocked SIGTERM for a fork."""


def drop_traceback(interrupt: BaseException) -> None:
    """Remove the traceback of an interrupt. Ctrl-C is the normal end of a program that waits. A
    traceback of the wait would not help the user.
    """
    interrupt.__traceback__ = interrupt.__context__ = None


class SigtermHandler(ABC):
    """Takes the place of the program's handler for SIGTERM, and calls it later."""

    def __init__(self) -> None:
        self.is_requested = False
        """Whether SIGTERM has arrived."""
        self._earlier = signal.getsignal(signal.SIGTERM)
        self._was_passed_on = False
        self._signals = StopSignals()
        self._fork_count = fork_count()

    def install(self) -> bool:
        """Install this handler. Returns False if this thread may not set a handler, or the signal
        is ignored.
        """
        is_main = threading.current_thread() is threading.main_thread()
        if not is_main or not (self._earlier is signal.SIG_DFL or callable(self._earlier)):
            return False
        signal.signal(signal.SIGTERM, self)
        return True

    def remove(self) -> None:
        """Put the earlier handler back, unless the program has set another one since."""
        earlier = self._earlier
        if earlier is signal.SIG_DFL and self._signals.is_recent:
            earlier = self._while_exiting
        if signal.getsignal(signal.SIGTERM) is self:
            signal.signal(signal.SIGTERM, earlier)

    def _while_exiting(self, number: int, _frame: FrameType | None) -> None:
        """Handle SIGTERM while the program exits. A duplicate that closely follows the first
        SIGTERM is ignored, so that `finally` blocks can finish. A later SIGTERM kills the process.
        """
        if not self._signals.is_recent or self._fork_count != fork_count():
            signal.signal(number, signal.SIG_DFL)
            signal.raise_signal(number)

    def __call__(self, number: int, frame: FrameType | None) -> None:
        """Handle the signal."""
        if self._fork_count == fork_count():
            if self._signals.accept():
                self._stop()
            return

        # A child still gets here if C code has forked it, or if a library has wrapped this handler.
        self.remove()
        if callable(self._earlier):
            self._earlier(number, frame)
        else:
            signal.signal(number, signal.SIG_DFL)
            signal.raise_signal(number)

    @abstractmethod
    def _stop(self) -> None:
        """Ask the user's function to stop. This runs in the signal handler."""

    def pass_on(self) -> None:
        """Call the program's earlier SIGTERM handler, at most once. Exit if the program had no
        handler.
        """
        self.remove()
        if not callable(self._earlier):
            sys.exit()
        if not self._was_passed_on:
            self._was_passed_on = True
            self._earlier(signal.SIGTERM, None)


def _installed_handler() -> SigtermHandler | None:
    """The object that handles SIGTERM now, itself or with `_while_exiting`, if it is raftudp's."""
    handler = signal.getsignal(signal.SIGTERM)
    owner = getattr(handler, "__self__", handler)
    return owner if isinstance(owner, SigtermHandler) else None


def _block_for_fork() -> None:
    """Block SIGTERM until the child has the program's handler. Python discards the signals that a
    child has caught before the hooks of the fork run.
    """
    if _installed_handler() and signal.SIGTERM not in signal.pthread_sigmask(signal.SIG_BLOCK, ()):
        _FORKING.has_blocked = True
        signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM})


def _unblock_after_fork() -> None:
    if getattr(_FORKING, "has_blocked", False):
        signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGTERM})
        _FORKING.has_blocked = False


def _restore_in_child() -> None:
    try:
        while handler := _installed_handler():  # calls of `run_as_leader` and `work` can be nested
            signal.signal(signal.SIGTERM, handler._earlier)
    finally:
        _unblock_after_fork()


os.register_at_fork(
    before=_block_for_fork, after_in_parent=_unblock_after_fork, after_in_child=_restore_in_child
)
# A signal handler that raises, such as that of Ctrl-C, can cut the first call short.
os.register_at_fork(after_in_parent=_unblock_after_fork)


class _StopWaiting(SystemExit):
    """Raised on SIGTERM to interrupt the wait for a lock. A lock that is acquired at that moment is
    released.
    """


class Termination(SigtermHandler):
    """Handles SIGTERM during a `with` block of the blocking client."""

    def __init__(self) -> None:
        super().__init__()
        self._ask_to_stop: Callable[[], None] | None = None
        """Asks the holder of the lock, or the queue's worker, to stop. None while the caller only
        waits; SIGTERM then interrupts the wait.
        """
        self._ended: queue.SimpleQueue[None] = queue.SimpleQueue()

    def begin_work(self, ask_to_stop: Callable[[], None]) -> None:
        """From now on, SIGTERM calls `ask_to_stop`, and does not interrupt the caller."""
        self._ask_to_stop = ask_to_stop

    def begin_wait(self) -> None:
        """From now on, SIGTERM interrupts the caller, which has no work to finish."""
        self._ask_to_stop = None

    def __enter__(self) -> Termination:
        self.install()
        return self

    def __exit__(self, _: object, error: BaseException | None, *__: object) -> bool:
        self._ended.put(None)
        self.remove()
        is_own = isinstance(error, _StopWaiting)
        # Without an earlier handler, another error ends the program too, and must stay visible.
        if self.is_requested and (error is None or is_own or callable(self._earlier)):
            self.pass_on()
        return is_own

    def _stop(self) -> None:
        was_requested = self.is_requested
        self.is_requested = True
        if self._ask_to_stop is None:
            raise _StopWaiting
        if was_requested:
            self.pass_on()
        else:
            # A signal handler must not wait: the function runs in the same thread.
            _thread.start_new_thread(self._stop_function, (self._ask_to_stop,))

    def _stop_function(self, ask_to_stop: Callable[[], None]) -> None:
        ask_to_stop()
        if callable(self._earlier):
            with suppress(queue.Empty):
                self._ended.get(timeout=EARLIER_HANDLER_S)
                return
            self._signals = StopSignals()  # the next SIGTERM must not count as a duplicate
            if signal.getsignal(signal.SIGTERM) is self:  # handlers run in the main thread only
                signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGTERM)
