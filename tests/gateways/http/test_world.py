"""The gateway tests must not depend on the speed of the machine."""

from tests.gateways.http.world import GatewayWorld


def test_running_code_takes_no_time(world: GatewayWorld) -> None:
    before_s = world.loop.time()
    world.add_token("app", read=["a"])
    assert world.loop.time() == before_s
    world.pause(0)
    assert world.loop.time() > before_s
