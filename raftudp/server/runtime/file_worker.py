"""Runs the event loop's small file operations, such as writing a log line, in another thread. They
usually take microseconds, but a busy disk or a full pipe can block them for seconds.
"""

import threading
import traceback
from collections import deque
from collections.abc import Callable
from typing import Final

WAIT_S: Final = 0.02


class FileWorker:
    """Runs jobs in order in a background thread. The caller waits briefly for its job to finish,
    and does not wait at all if an earlier job is still unfinished.
    """

    def __init__(self, name: str, jobs_maximum: int) -> None:
        """`jobs_maximum`: how many jobs may wait or run."""
        self._jobs_maximum = jobs_maximum
        self._jobs: deque[Callable[[], None]] = deque()
        self._changed = threading.Condition()
        threading.Thread(target=self._work, name=name, daemon=True).start()

    def run(self, job: Callable[[], None]) -> None:
        """Queue a job, and wait up to `WAIT_S` for it if no other job is ahead. The job is dropped
        if the queue is full.
        """
        with self._changed:
            if len(self._jobs) >= self._jobs_maximum:
                return
            self._jobs.append(job)
            self._changed.notify_all()
            if len(self._jobs) == 1:
                self.wait(WAIT_S)

    def wait(self, timeout_s: float) -> None:
        """Wait until all jobs are done, or the time is over."""
        with self._changed:
            self._changed.wait_for(lambda: not self._jobs, timeout_s)

    def _work(self) -> None:
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._jobs)
            try:
                self._jobs[0]()
            except Exception:  # later jobs must still run; the log may be this worker
                traceback.print_exc()
            with self._changed:
                self._jobs.popleft()
                self._changed.notify_all()
