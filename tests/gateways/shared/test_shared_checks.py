"""Calls that share the check of a token keep their own deadlines."""

import asyncio

import pytest

from raftudp.errors import NoAnswer
from tests.gateways.http.world import GatewayWorld


@pytest.mark.parametrize(("outage_s", "status"), [(1_500, 404), (9_000, 503)])
def test_a_call_outlasts_the_check_that_it_joined(
    world: GatewayWorld, outage_s: int, status: int
) -> None:
    """But it does not wait longer than its own timeout."""
    token = world.add_token("app", read=[""])
    served = world.gateway(timeout_s=1_000)
    end_s = world.loop.time() + outage_s
    asked = []

    async def outage(operation: object) -> None:
        asked.append(operation)
        await asyncio.sleep(min(1_000, end_s - world.loop.time()))
        if world.loop.time() < end_s:
            raise NoAnswer("no answer", "silent")

    served.client.before = outage
    first = served.begin("GET /v1/keys/a", token=token)
    world.until(lambda: "tokens/app" in str(asked))
    world.skip(700)
    second = served.begin("GET /v1/keys/a", token=token)
    world.skip(1_050)
    assert (first.answer().status, second.answer().status) == (503, status)
