"""The etcd metrics that common alert rules use, and that have the same meaning in raftudp."""

import asyncio
import re
from collections.abc import Iterator
from typing import Final

from prometheus_client import CollectorRegistry, Metric, generate_latest
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily
from prometheus_client.registry import Collector

from raftudp.client.inspection.data_use import DataUse, data_use
from raftudp.formats.wire.replica_states import LEADER
from raftudp.gateways.shared.gateway import Gateway

INTERVAL_S: Final = 1.0
_ZERO_FRACTION: Final = re.compile(rb"\.0$", re.MULTILINE)


class EtcdMetrics(Collector):
    """Collects etcd's metrics of the leader and the data size from cached values. A scrape sends
    nothing to the replicas.
    """

    def __init__(self, gateway: Gateway) -> None:
        self._gateway = gateway
        self._has_leader = False
        self._leader_changes = 0
        self._leader: object = None
        """The cluster and the term of the latest leader."""
        self._use: DataUse | None = None
        self._registry = CollectorRegistry()
        self._registry.register(self)

    async def follow(self) -> None:
        """Keep the metrics up to date, until the task is cancelled."""
        while True:
            await self._update()
            await asyncio.sleep(INTERVAL_S)

    async def _update(self) -> None:
        statuses = self._gateway.statuses
        leaders = [address for address, status in statuses.items() if status.role == LEADER]
        self._has_leader = bool(leaders)
        if not leaders:
            return

        address = max(leaders, key=lambda each: statuses[each].term)
        leader = statuses[address].cluster, statuses[address].term
        if leader != self._leader:
            self._leader_changes += 1
        self._leader = leader

        diagnoses = await self._gateway.client.ask_diagnosis([address])
        self._use = data_use(diagnoses.get(address)) or self._use

    def text(self) -> bytes:
        """The metrics in Prometheus' text format. Whole numbers have no `.0`, as in etcd, because
        scripts compare them as text.
        """
        return _ZERO_FRACTION.sub(b"", generate_latest(self._registry))

    def collect(self) -> Iterator[Metric]:
        # The size metrics are omitted until a leader has reported them.
        yield GaugeMetricFamily(
            "etcd_server_has_leader", "1 if this gateway reaches a leader.", self._has_leader
        )
        yield CounterMetricFamily(
            "etcd_server_leader_changes_seen",
            "Leaders that this gateway has seen.",
            self._leader_changes,
        )

        if (use := self._use) is not None:
            for name in ("size", "size_in_use"):
                text = "The memory of the data, as it counts for the data limit."
                yield GaugeMetricFamily(
                    f"etcd_mvcc_db_total_{name}_in_bytes", text, use.data_memory_bytes
                )
            yield GaugeMetricFamily(
                "etcd_server_quota_backend_bytes", "The data limit.", use.data_bytes_maximum
            )
