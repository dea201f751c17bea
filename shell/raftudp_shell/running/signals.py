"""Turns signals that end a program into an exception, so that the program can clean up."""

import _thread
import os
import signal
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from functools import cache
from types import FrameType
from typing import NoReturn

from raftudp.common.stop_signals import StopSignals

_SIGNALS = (signal.SIGTERM, signal.SIGHUP)
_WAKE_SIGNAL = signal.SIGURG
"""The signal that interrupts a blocking call in the main thread, so that pending signal handlers
run. The shell does not use it for anything else.
"""
_WAKE_INTERVAL_S = 0.05


class Ended(BaseException):
    """SIGTERM or SIGHUP was received. `except Exception` does not catch it."""


@contextmanager
def ending_by_signals() -> Iterator[None]:
    """In this block, SIGTERM and SIGHUP raise `Ended` in the main thread, unless they are ignored,
    as under `nohup`.
    """
    _wake_main_thread_after_signals()
    end = StopSignals().handler(_end)
    numbers = [number for number in _SIGNALS if signal.getsignal(number) is not signal.SIG_IGN]
    with _handled_by(end, numbers):
        yield


@contextmanager
def undisturbed() -> Iterator[None]:
    """Ignore SIGTERM, SIGHUP and Ctrl-C in this block, which must be short."""
    with _handled_by(signal.SIG_IGN, (*_SIGNALS, signal.SIGINT)):
        yield


@contextmanager
def interrupted_only_once() -> Iterator[None]:
    """In this block, ignore each Ctrl-C after the first. What follows the first must be short."""
    handler = signal.getsignal(signal.SIGINT)
    # A background job ignores Ctrl-C, and only the main thread gets it.
    if not callable(handler) or threading.current_thread() is not threading.main_thread():
        yield
        return

    def interrupt(number: int, frame: FrameType | None) -> None:
        signal.signal(signal.SIGINT, signal.SIG_IGN)
        handler(number, frame)

    with _handled_by(interrupt, [signal.SIGINT]):
        yield


@contextmanager
def _handled_by(
    handler: Callable[[int, FrameType | None], object] | signal.Handlers, numbers: Iterable[int]
) -> Iterator[None]:
    """Give the signals `numbers` another handler in this block."""
    before = {number: signal.signal(number, handler) for number in numbers}
    try:
        yield
    finally:
        for number, earlier in before.items():
            signal.signal(number, earlier)


@contextmanager
def postponed() -> Iterator[None]:
    """Postpone SIGTERM, SIGHUP and Ctrl-C until the end of this block, which must be short."""
    received: list[int] = []
    is_open = True
    before = {number: signal.getsignal(number) for number in (signal.SIGINT, *_SIGNALS)}

    def handle(number: int, _frame: FrameType | None) -> None:
        received.append(number)
        if not is_open:  # another signal has interrupted the loop that restores the handlers
            signal.signal(number, before[signal.Signals(number)])
            signal.raise_signal(number)

    try:
        for number in before:
            signal.signal(number, handle)
        yield
    finally:
        is_open = False
        for number, handler in before.items():
            signal.signal(number, handler)
        for each in sorted(received, key=lambda each: each == signal.SIGINT):
            signal.raise_signal(each)


def _end() -> NoReturn:
    raise Ended


@cache
def _wake_main_thread_after_signals() -> None:
    """Start a thread that makes the handlers of SIGINT, SIGTERM and SIGHUP run promptly, until the
    process ends.

    Python runs handlers in the main thread, between instructions. A signal that comes just before a
    system call, or goes to another thread, does not interrupt that call. A prompt would notice the
    signal only after the next line. So the new thread interrupts the main thread until the handlers
    have run.
    """
    main = threading.get_ident()
    is_pending = False

    def confirm(_number: int, _frame: FrameType | None) -> None:
        nonlocal is_pending
        is_pending = False

    def watch() -> None:
        nonlocal is_pending
        while number := os.read(reader, 1):
            if number[0] in (*_SIGNALS, signal.SIGINT):
                is_pending = True
                _thread.interrupt_main(_WAKE_SIGNAL)  # schedules `confirm`, and interrupts no call
                time.sleep(_WAKE_INTERVAL_S)
                while is_pending:
                    signal.pthread_kill(main, _WAKE_SIGNAL)
                    time.sleep(_WAKE_INTERVAL_S)

    reader, writer = os.pipe()
    os.set_blocking(writer, False)
    signal.signal(_WAKE_SIGNAL, confirm)
    signal.set_wakeup_fd(writer, warn_on_full_buffer=False)
    _thread.start_new_thread(watch, ())
