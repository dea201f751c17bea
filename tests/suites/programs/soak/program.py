"""What a run needs from each program."""

import threading
import traceback
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext

from tests.suites.programs.soak.installation import Installation
from tests.suites.programs.soak.report import PROGRESS_S, Report


class Load:
    """Threads that repeat steps. An exception in a step is a violation."""

    def __init__(self, report: Report, pause_s: float = 0.5) -> None:
        self.report = report
        self.pause_s = pause_s
        self.stopping = threading.Event()

    @contextmanager
    def repeating(
        self, steps: Sequence[Callable[[], None]], interrupt: Callable[[], None]
    ) -> Iterator[None]:
        """Repeat each step in its own thread. At the end, `interrupt` ends the steps that wait."""
        threads = [threading.Thread(target=self._repeat, args=[one], daemon=True) for one in steps]
        for thread in threads:
            thread.start()
        try:
            yield
        finally:
            self.stopping.set()
            interrupt()
            for thread in threads:
                thread.join(PROGRESS_S)

    def _repeat(self, step: Callable[[], None]) -> None:
        while not self.stopping.wait(self.pause_s):
            try:
                step()
            except Exception:
                self.report.violation(traceback.format_exc())
                return


class Program(Load, ABC):
    """A program with its load. It reports a broken promise as soon as it sees one."""

    def __init__(self, installation: Installation) -> None:
        super().__init__(installation.report)
        self.installation = installation

    @abstractmethod
    def running(self) -> AbstractContextManager[object]:
        """Run the program and its load during a block."""

    @abstractmethod
    def check(self) -> None:
        """Wait for new progress, and check the promises. No fault is active."""

    def crashed(self) -> AbstractContextManager[object]:
        """Kill the process that leads or holds the lock. Another one must take over."""
        return nullcontext()

    def around_backup(self) -> AbstractContextManager[object]:
        """The block takes a backup. Afterwards, change who holds what."""
        return nullcontext()

    def around_restore(self) -> AbstractContextManager[object]:
        """The block restores a backup. Set up the state in which that can do most harm."""
        return nullcontext()

    def around_any_restore(self, backup: int) -> AbstractContextManager[object]:
        """The block restores the backup with this number. The first one has 0."""
        return nullcontext()

    def around_outage(self) -> AbstractContextManager[object]:
        """The block has a fault of all replicas, or a long pause of a gateway."""
        return nullcontext()
