"""The table of a replica's metrics, from the collector that serves them."""

from prometheus_client.core import Metric

from raftudp.common.histogram import BOUNDS_US, Histogram
from raftudp.server.runtime.status.health import (
    COUNTERS,
    GAUGES,
    PEER_GAUGES,
    HealthState,
    StatusSnapshot,
)
from raftudp.server.runtime.status.health_server import StatusCollector
from tests.suites.repository.generated import ROOT, table

PAGE = ROOT / "raftudp/docs/reference/metrics.md"


def complete_snapshot() -> StatusSnapshot:
    """A status with one sample of every metric."""
    histogram = Histogram(counts=(0,) * (len(BOUNDS_US) + 1), sum_us=0)
    labelled = {"any": 0}
    return StatusSnapshot(
        iteration_us=0,
        role="leader",
        state="ready",
        what_to_do="",
        gauges=dict.fromkeys(GAUGES, 0),
        counters=dict.fromkeys(COUNTERS, 0),
        durations={"any": histogram},
        received=labelled,
        sent=labelled,
        refused=labelled,
        socket_errors=labelled,
        peers=dict.fromkeys(PEER_GAUGES, labelled),
        disk_syncs=histogram,
        refused_files={"any": False},
    )


def row(metric: Metric) -> tuple[str, ...]:
    name = f"{metric.name}_total" if metric.type == "counter" else metric.name
    labels = [f"by `{label}`" for label in metric.samples[0].labels if label != "le"]
    # The page tells the types apart by these endings.
    assert name.endswith("_total") == (metric.type == "counter"), name
    assert name.endswith("_duration_seconds") == (metric.type == "histogram"), name
    return " ".join([f"`{name}`", *labels]), metric.documentation


def parts() -> dict[str, str]:
    health = HealthState()
    health.publish(complete_snapshot())
    rows = sorted(map(row, StatusCollector(health).collect()))
    return {"metrics": table(("metric", "meaning"), rows)}
