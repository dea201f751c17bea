"""A gateway beside replicas that are too old for it."""

from unittest.mock import AsyncMock

import pytest

from tests.gateways.http.world import GatewayWorld, Served
from tests.shell.clusters import status_of, three_replicas


@pytest.mark.parametrize(
    ("leader", "followers", "status"),
    [
        ("0.9.0+native", "0.9.0", 503),
        ("0.10.0", "0.12.0", 503),
        ("0.11.0", "0.10.0", 200),
        ("1.0.0", "1.0.0", 200),
    ],
)
def test_readiness(
    world: GatewayWorld, http: Served, *, leader: str, followers: str, status: int
) -> None:
    """The old gateways must serve on. An old follower takes no gateway away."""
    reports = []
    for report in status_of(three_replicas()):
        version = leader if report.answer.role == "leader" else followers
        answer = report.answer._replace(cluster=world.store.identity, version=version)
        reports.append(report._replace(answer=answer))
    http.client.status = AsyncMock(return_value=reports)

    world.run(http.gateway._check_servers())

    answer = http("GET /readyz")
    assert (answer.status, b"Install 0.11.13" in answer.body) == (status, status == 503)
