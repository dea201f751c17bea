"""Clusters on real sockets behind a relay that loses, repeats and reorders datagrams.

Every write must be executed exactly once.
"""

from dataclasses import replace
from pathlib import Path

import pytest

from tests.suites.integration.relay import DrawnFaults
from tests.suites.integration.replicas import RealCluster
from tests.suites.integration.writers import Writers, check_nothing_lost

pytestmark = pytest.mark.timeout(400)

MEBIBYTE = 1024 * 1024
LONG_S = 180.0
"""If half of all datagrams are lost, some writes take very long."""


@pytest.mark.parametrize(
    "loss",
    [
        pytest.param(0.05, marks=pytest.mark.release),
        0.2,
        pytest.param(0.5, marks=pytest.mark.release),
    ],
)
def test_all_writes_end_exactly_once(loss: float, tmp_path: Path) -> None:
    """At any rate of loss, no acknowledged write may be lost or applied twice."""
    drawn_faults = DrawnFaults(loss=loss, doubling=0.1, delay_ms=5, seed=7)
    milder = replace(drawn_faults, loss=min(loss, 0.2))  # for the creation and the final read
    with RealCluster(tmp_path, 3, milder) as cluster, cluster.client(timeout=LONG_S) as client:
        cluster.blow(drawn_faults)
        with Writers(client, 8) as writers:
            writers.wait_for_more(40, LONG_S)
        cluster.blow(milder)
        check_nothing_lost(client, writers)
        assert not any(told.unknown or told.not_done for told in writers.told)


def test_a_mebibyte_through_five_percent_loss(tmp_path: Path) -> None:
    """A value of the greatest size is written and read, although one of twenty datagrams is
    lost.
    """
    value = bytes(range(256)) * (MEBIBYTE // 256)
    drawn_faults = DrawnFaults(loss=0.05, doubling=0.02, delay_ms=2, seed=11)
    with RealCluster(tmp_path, 3, drawn_faults) as cluster, cluster.client(timeout=60) as client:
        written = client.put("large", value)
        item = client.get("large")
        assert item is not None
        assert item.value == value
        assert item.revision == written.revision
