"""A process that was told to stop ends even if its event loop is stuck."""

import signal
import subprocess
import sys

from raftudp.server.runtime.stopping.stop_watchdog import STUCK_TICKS, StopWatchdog

STUCK = """
import os, signal, threading
from raftudp.server.runtime.stopping import stop_watchdog
from raftudp.server.runtime.stopping.stop_watchdog import StopWatchdog, watch_after_sigterm

lock = threading.Lock()
lock.acquire()
watchdog = StopWatchdog(lambda: None, lambda: os._exit(7), tick=lambda: None)
watch_after_sigterm(watchdog)
signal.signal(signal.SIGTERM, lambda *_: lock.acquire())
signal.signal(signal.SIGHUP, lambda *_: None)
signal.raise_signal(signal.SIGHUP)
print("ready", flush=True)
lock.acquire()
"""


def test_a_running_loop_is_not_ended() -> None:
    """One iteration within the limit is enough."""
    ticks = 0
    turns = 0
    ended_at = []

    def tick() -> None:
        nonlocal ticks, turns
        ticks += 1
        if ticks < 10 * STUCK_TICKS and ticks % (STUCK_TICKS - 1) == 0:
            turns += 1

    class Turn:
        """Another object after each iteration."""

    seen = {0: Turn()}
    watchdog = StopWatchdog(
        lambda: seen.setdefault(turns, Turn()), lambda: ended_at.append(ticks), tick
    )
    watchdog.watch()
    (ended,) = ended_at
    last_turn = max(t for t in range(10 * STUCK_TICKS) if t % (STUCK_TICKS - 1) == 0)
    assert ended == last_turn + STUCK_TICKS


def test_sigterm_ends_a_process_whose_main_thread_is_stuck() -> None:
    """Its signal handler is never reached, or gets stuck itself. SIGHUP has come before."""
    with subprocess.Popen([sys.executable, "-c", STUCK], stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        assert process.stdout.readline() == b"ready\n"
        process.send_signal(signal.SIGTERM)
        assert process.wait(60) == 7
