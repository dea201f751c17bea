"""Let a replica save its coverage every second. `tox -e coverage` puts this folder on the path.

A process usually saves its coverage when it exits. Most tests end their replicas with SIGKILL.
"""

import atexit
import signal
import sys
import threading

import coverage


def save_until_exit(measurement: coverage.Coverage) -> None:
    exiting = threading.Event()

    def save() -> None:
        while not exiting.wait(1):
            measurement.save()

    thread = threading.Thread(target=save, daemon=True)
    # A thread inherits the signal mask. Signals must reach the main thread, as they do without it.
    before = signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
    thread.start()
    signal.pthread_sigmask(signal.SIG_SETMASK, before)
    # These run in reverse order, and before the last save. Two saves at once would crash.
    atexit.register(thread.join)
    atexit.register(exiting.set)


if "serve" in sys.orig_argv and (current := coverage.Coverage.current()):
    save_until_exit(current)
