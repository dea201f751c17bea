"""The output of a run: events, counts and violations."""

import threading
from collections import Counter, deque
from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path

from tests.suites.integration.replicas import until_timeout

PROGRESS_S = 180
"""The time limit for anything that must happen. It is three times the longest lease."""
LOG_LINES = 150
SAVED_MAXIMUM = 30
"""Logs are saved for so many violations. One fault can cause thousands."""


def eventually[T](what: str, result: Callable[[], T | None]) -> T:
    """Wait for a result that is true, and return it."""
    for _ in until_timeout(0.25, PROGRESS_S):
        if found := result():
            return found
    raise AssertionError(f"not within {PROGRESS_S} s: {what}")


class Report:
    """Any thread can use it."""

    def __init__(self, directory: Path) -> None:
        self.counts: Counter[str] = Counter()
        self.violations: list[str] = []
        self._directory = directory
        self._mutex = threading.RLock()

    def log(self, name: str, text: str) -> str:
        """Add a line to the file NAME.log, and return it."""
        line = f"{datetime.now(UTC).time().isoformat('milliseconds')} {text}"
        with self._mutex, (self._directory / f"{name}.log").open("a") as file:
            print(line, file=file)
        return line

    def show(self, text: str) -> None:
        print(self.log("events", text), flush=True)

    def count(self, name: str) -> None:
        with self._mutex:
            self.counts[name] += 1

    def event(self, name: str, detail: object = "") -> None:
        self.count(f"event: {name}")
        self.show(f"{name} {detail}")

    def violation(self, text: str) -> None:
        """Print it at once, and save the end of each log."""
        with self._mutex:
            self.violations.append(text)
            if len(self.violations) > SAVED_MAXIMUM:
                self.show(f"VIOLATION: {text}")
                return
            saved = self._directory / f"violation-{len(self.violations)}"
            self.show(f"VIOLATION: {text}\n  logs: {saved}")
            logs = sorted([*self._directory.glob("*.log"), *self._directory.glob("*/*.log")])
            saved.write_text("".join(f"\n==> {log}\n{_end_of(log)}" for log in logs))

    def show_counts(self) -> None:
        with self._mutex:
            rows = [*sorted(self.counts.items()), ("violations", len(self.violations))]
        self.show("counts:" + "".join(f"\n{count:8} {name}" for name, count in rows))


def _end_of(log: Path) -> str:
    with log.open(errors="replace") as lines:
        return "".join(deque(lines, LOG_LINES))
