"""The leader's log tells of lasting loss, and of no other."""

from __future__ import annotations

import asyncio
import re
from random import Random

from raftudp.server.runtime.log.lossy_paths import LossyPaths
from raftudp.server.runtime.log.member_news import NewsLine
from raftudp.server.runtime.log.silent_members import SILENT_US
from tests.timed_network import DELAY_S, TimedNetwork


def test_loss_is_reported_but_not_a_stop_or_reordering() -> None:
    network = TimedNetwork()
    paths = LossyPaths(SILENT_US)
    random = Random(1)
    cluster = network.cluster
    follower = network.cluster.follower()

    async def lines_within(seconds: int) -> list[NewsLine]:
        lines = []
        for _ in range(5 * seconds):
            await asyncio.sleep(0.2)
            lines += paths.update(cluster.leader().replica.status(cluster.now_us), cluster.now_us)
        return lines

    async def run() -> None:
        for seconds in (12, 1):
            cluster.cut_off = {follower.name}
            assert not await lines_within(seconds)
            cluster.cut_off = set()
            assert not await lines_within(8)
        network.keeps_order = False
        network.delay_s = lambda _: 0.08 if random.random() < 0.2 else DELAY_S
        assert not await lines_within(20)
        network.delay_s = lambda _: None if random.random() < 0.2 else DELAY_S
        lines = await lines_within(12)
        assert [line.event for line in lines] == ["path_lossy"] * 2 and len(paths.percents) == 2
        assert "lost or late" in lines[0].message
        assert 15 < int(re.search(r"(\d+)%", lines[0].message)[1]) < 50
        network.delay_s = lambda _: DELAY_S
        cluster.cut_off = {follower.name}
        events = [line.event for line in await lines_within(14)]
        assert events == ["path_unmeasured", "path_recovered"]
        assert not paths.percents

    network.run(run())
