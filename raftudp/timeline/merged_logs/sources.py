"""The threads that read logs, and the queue in which their lines arrive."""

from collections.abc import Callable
from queue import Queue
from threading import Lock, Thread
from typing import Final, NamedTuple

from raftudp.errors import RaftudpError
from raftudp.timeline.log_files import DAMAGE
from raftudp.timeline.merged_logs.lines import MergedLine

LINES_READ_AHEAD: Final = 10_000


class Problem(NamedTuple):
    """The queue item that says why a log could not be read to its end."""

    text: str


class Notice(NamedTuple):
    """The queue item that says that some logs have ended, while others go on."""

    text: str


class PastExpected:
    """The queue item that announces log lines which were written some time ago."""


class AllEnded:
    """The last item in the queue: all sources have ended."""


class Sources:
    """The threads that read logs, and their shared queue. Each thread after the first must be
    started by a running thread, or `AllEnded` could be queued too early.
    """

    def __init__(self) -> None:
        self.arrivals: Queue[MergedLine | Problem | Notice | PastExpected | AllEnded]
        self.arrivals = Queue(LINES_READ_AHEAD)
        self._lock = Lock()
        self._running = 0

    def start(self, name: str, read: Callable[[], None]) -> None:
        with self._lock:
            self._running += 1
        Thread(target=self._run, args=(name, read), daemon=True).start()

    def _run(self, name: str, read: Callable[[], None]) -> None:
        problem = f"{name} can't be read to its end"
        is_complete = False

        try:
            read()
            is_complete = True
        except (RaftudpError, OSError, *DAMAGE) as error:
            problem += f": {error}"
        finally:
            if not is_complete:
                self.arrivals.put(Problem(problem))

            with self._lock:
                self._running -= 1
                is_last = not self._running
            if is_last:
                self.arrivals.put(AllEnded())
