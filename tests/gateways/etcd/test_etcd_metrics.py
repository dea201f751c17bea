"""The text of the metrics that the gateway offers under etcd's names."""

from unittest.mock import Mock

import pytest
from prometheus_client.core import GaugeMetricFamily

from raftudp.gateways.etcd.etcd_metrics import EtcdMetrics


@pytest.mark.parametrize(
    ("value", "text"), [(0, "0"), (100, "100"), (1.05, "1.05"), (2**30, "1.073741824e+09")]
)
def test_a_number_loses_only_a_fraction_of_zero(
    monkeypatch: pytest.MonkeyPatch, value: float, text: str
) -> None:
    quota = GaugeMetricFamily("etcd_server_quota_backend_bytes", "The data limit.", value)
    monkeypatch.setattr(EtcdMetrics, "collect", lambda _: [quota])

    lines = EtcdMetrics(Mock()).text().decode().splitlines()

    assert lines[-1] == f"etcd_server_quota_backend_bytes {text}"
