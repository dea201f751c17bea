"""A gateway beside replicas that are too old for it."""

from __future__ import annotations

from unittest.mock import AsyncMock

import pytest

from tests.gateways.http.world import GatewayWorld, Served
from tests.shell.fakes import FakeCluster


@pytest.mark.parametrize(
    ("others", "version", "state", "status"),
    [
        ("0.9.0", "0.9.0", "ready", 503),
        ("0.9.0+native", "0.11.0", "peers-too-old", 503),
        ("0.10.0", "0.4.0", "ready", 503),
        ("0.10.0", "0.11.0", "ready", 200),
        ("0.11.0", "0.9.0", "returning", 200),
        ("0.11.0", "99.0.0", "peers-too-old", 200),
    ],
)
def test_readiness(
    world: GatewayWorld, http: Served, *, others: str, version: str, state: str, status: int
) -> None:
    """The old gateways must serve on. One old replica that can't join takes no gateway away."""
    changes = [{"version": others}] * 2 + [{"version": version, "state": state}]
    reports = [
        report._replace(answer=report.answer._replace(cluster=world.store.identity, **change))
        for report, change in zip(FakeCluster().status(), changes, strict=True)
    ]
    http.client.status = AsyncMock(return_value=reports)
    world.run(http.gateway._check_servers())
    answer = http("GET /readyz")
    assert (answer.status, b"too old" in answer.body) == (status, status == 503)
    assert ("Install 0.10.0" in http.gateway.version_problem) == (status == 503)
