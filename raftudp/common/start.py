"""Starts a program. While it loads, a signal ends it at once and without a traceback."""

import gc
import os
import signal
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from importlib import import_module
from typing import NoReturn


def start(module: str) -> NoReturn:
    """Import `module` and call its `program`.

    Ctrl-C during the import would print a traceback, so the signal has its default action then. If
    it is ignored, as in a background job, it stays ignored.

    The first process of a container gets SIGTERM only if it has a handler. So one is installed
    here. Otherwise a pod that is deleted while it starts would join the cluster and then be killed.

    The garbage collector is off until the program calls `start_collecting`.
    """
    gc.disable()
    if os.getpid() == 1:
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGTERM})  # see `start_again`
    end_at_once_by_interrupts()
    import_module(module).program()
    raise AssertionError(f"{module}.program returned")


def start_collecting() -> None:
    """Turn the garbage collector on, for new objects only. Call this when the program is loaded.

    Loaded modules never become garbage, and scanning them would slow down the start and the exit.
    """
    if not gc.isenabled():
        gc.freeze()
        gc.enable()


def start_again(is_told_to_stop: Callable[[], bool]) -> None:
    """Replace this process with a new run of the same command.

    Returns instead if `is_told_to_stop()` is true. A SIGTERM that arrives after that check is
    delivered to the new program.
    """
    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM})
    if not is_told_to_stop():
        try:
            os.execv(sys.executable, sys.orig_argv)  # noqa: S606  # its own command line; no shell
        except OSError as error:
            sys.exit(f"Error: raftudp can't restart itself ({error.strerror}: {sys.executable})")
    signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGTERM})


@contextmanager
def loading() -> Iterator[None]:
    """In this block, Ctrl-C ends the process without a traceback."""
    end_at_once_by_interrupts()
    yield
    raise_interrupts()


def end_at_once_by_interrupts() -> None:
    """From now on Ctrl-C ends the process without a traceback."""
    if signal.getsignal(signal.SIGINT) is signal.default_int_handler:
        signal.signal(signal.SIGINT, signal.SIG_DFL)


def raise_interrupts() -> None:
    """From now on Ctrl-C raises `KeyboardInterrupt`."""
    if signal.getsignal(signal.SIGINT) is signal.SIG_DFL:
        signal.signal(signal.SIGINT, signal.default_int_handler)
