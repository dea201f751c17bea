"""Detects when this process is throttled by the CPU limit of a control group (cgroup v1 or v2)."""

import logging
from collections import deque
from contextlib import suppress
from pathlib import Path
from typing import Final

from raftudp.common.control_groups import control_groups
from raftudp.diagnosis.advice import THROTTLED
from raftudp.server.runtime.log.telemetry import Telemetry

INTERVAL_US: Final = 2_000_000
SAMPLES: Final = 16
"""The number of samples of `cpu.stat` that are kept for each control group. They span 30 s."""
PERIODS_MINIMUM: Final = 20
"""The minimum number of CPU scheduler periods (usually 0.1 s each) in which a control group must
have been throttled in the last 30 s for that to be reported. Fewer are a short burst.
"""
PERCENT_MINIMUM: Final = 20
LOG_INTERVAL_US: Final = 60_000_000


class CpuThrottling:
    """Detects CPU throttling by sampling `cpu.stat` of this process's control groups and their
    ancestors.
    """

    def __init__(self, telemetry: Telemetry, root: Path = Path("/")) -> None:
        self._telemetry = telemetry
        self._samples: dict[Path, deque[tuple[int, int]]] = {}
        with suppress(OSError):
            files = (group / "cpu.stat" for group in control_groups("cpu", root))
            self._samples = {file: deque(maxlen=SAMPLES) for file in files if file.exists()}
        self._next_sample_us = self._next_log_us = 0
        self._percent: int | None = None

    def measure_percent(self, now_us: int) -> int | None:
        """Return the percentage of recent CPU scheduler periods with throttling, or None below
        `PERCENT_MINIMUM`. If a sample is due, take it first, and log any throttling.
        """
        if now_us < self._next_sample_us:
            return self._percent
        self._next_sample_us = now_us + INTERVAL_US

        percent = max(map(self._sample_percent, self._samples), default=0)
        self._percent = percent if percent >= PERCENT_MINIMUM else None

        if self._percent is not None and now_us >= self._next_log_us:
            self._next_log_us = now_us + LOG_INTERVAL_US
            found = THROTTLED.found(servers=[self._telemetry.subject], percent=percent)
            facts = {"message": found.problem, "what_to_do": found.step, "percent": percent}
            self._telemetry.log_event(logging.WARNING, "cpu_throttled", **facts)
        return self._percent

    def _sample_percent(self, file: Path) -> int:
        samples = self._samples[file]
        try:
            lines = file.read_text().splitlines()
            counts = dict(line.split() for line in lines)
            samples.append((int(counts["nr_periods"]), int(counts["nr_throttled"])))
        except OSError, KeyError, ValueError:  # a group without the controller has no counts
            return 0

        first_periods, first_throttled = samples[0]
        last_periods, last_throttled = samples[-1]
        periods = last_periods - first_periods
        throttled = last_throttled - first_throttled
        if throttled < PERIODS_MINIMUM:
            return 0
        return 100 * throttled // max(periods, throttled)
