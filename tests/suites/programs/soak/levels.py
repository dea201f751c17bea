"""Records memory, disk, open files and latency, and judges whether they become level."""

import json
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from statistics import median, quantiles

from tests.suites.performance.measuring import resident_bytes
from tests.suites.programs.soak.installation import Installation

SAMPLE_S = 2
SHOW_S = 60
COMPACTIONS_MINIMUM = 9
SAMPLES_MINIMUM = 15
TOLERANCES = {"MiB": (1.05, 8), "files": (1, 4), "ms": (1.5, 10)}
"""By unit: the factor and the amount by which a figure may rise."""


def is_level(values: Sequence[float], unit: str) -> bool:
    """Compare the median of the last third with the 90th percentile of the second one.

    So the warm-up does not count, nor does the rise between two compactions or snapshots.
    """
    _, second, last = _thirds(values)
    factor, amount = TOLERANCES[unit]
    return median(last) <= quantiles(second, n=10, method="inclusive")[-1] * factor + amount


def _thirds(values: Sequence[float]) -> list[Sequence[float]]:
    return [values[len(values) * n // 3 : len(values) * (n + 1) // 3] for n in range(3)]


class Levels:
    def __init__(self, installation: Installation) -> None:
        self.latencies_s: list[float] = []
        """Of the updates since the last sample. The load adds them."""
        self._installation = installation
        self._report = installation.report
        self._samples: list[dict[str, float]] = []
        self._earlier_compactions = 0
        self._next_shown = 0.0

    def record(self) -> None:
        """Wait, and take one sample."""
        time.sleep(SAMPLE_S)
        sample = self._resources()
        latencies_s = self.latencies_s
        self.latencies_s = []
        if latencies_s:
            sample["median update ms"] = round(median(latencies_s) * 1e3, 1)
            sample["slowest update ms"] = round(max(latencies_s) * 1e3, 1)
        self._samples.append(sample)
        self._report.log("levels", json.dumps(sample))
        if time.monotonic() > self._next_shown:
            self._next_shown = time.monotonic() + SHOW_S
            self._report.show(f"levels: {sample}")

    def _resources(self) -> dict[str, float]:
        """A process or a file can be gone at any time. Then its figures are missing."""
        installation = self._installation
        sample: dict[str, float] = {}
        processes = {server.name: server.process for server in installation.etcd_servers}
        for name in list(installation.members):
            with suppress(OSError, LookupError):
                processes[name] = installation.replicas.process(name)
                files = (installation.directory / f"data-{name}").rglob("*")
                sample[f"{name} disk MiB"] = sum(file.stat().st_size for file in files) >> 20
        for name, process in processes.items():
            with suppress(OSError):
                sample[f"{name} memory MiB"] = resident_bytes(process.pid) >> 20
                sample[f"{name} files"] = len(list(Path(f"/proc/{process.pid}/fd").iterdir()))
        return sample

    def _compactions(self) -> int:
        """Those that have succeeded, by the gateways' audit logs."""
        logs = self._installation.directory.glob("etcd-*.log")
        return sum(log.read_bytes().count(b"compact by client: done.") for log in logs)

    def end_phase(self, title: str, *, must_be_level: bool) -> None:
        """Print the figures since the last call."""
        samples = self._samples
        self._samples = []
        compactions = self._compactions() - self._earlier_compactions
        self._earlier_compactions += compactions
        self._report.show(f"{title}, {compactions} compactions; the median of each third:")
        if must_be_level and compactions < COMPACTIONS_MINIMUM:
            self._report.violation(f"too few compactions to judge the levels: {compactions}")
        for name in sorted({name for sample in samples for name in sample}):
            values = [sample[name] for sample in samples if name in sample]
            if len(values) < SAMPLES_MINIMUM:
                self._report.show(f"{name:20} not judged: too few samples")
                continue
            figures = "".join(f"{median(third):8.0f}" for third in _thirds(values))
            verdict = "level" if is_level(values, name.split()[-1]) else "rising"
            self._report.show(f"{name:20}{figures}   highest {max(values):6.0f}   {verdict}")
            if must_be_level and verdict != "level":
                self._report.violation(f"{name} keeps rising:{figures}")
