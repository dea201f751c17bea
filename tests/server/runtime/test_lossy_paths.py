"""The leader's log tells of lasting loss, and of no other."""

import asyncio
import re
from random import Random

from raftudp.server.runtime.log.lossy_paths import LossyPaths
from raftudp.server.runtime.log.member_news import NewsLine
from raftudp.server.runtime.log.silent_members import SILENT_US
from tests.in_memory_cluster import InMemoryCluster
from tests.in_memory_network import DELAY_S


class WatchedCluster:
    """A cluster whose leader's status goes to `LossyPaths` five times a second."""

    def __init__(self) -> None:
        self.cluster = InMemoryCluster(3).create_cluster()
        self.follower = self.cluster.follower().name
        self.paths = LossyPaths(SILENT_US)

    def disturb_a_fifth(self, *, delay_s: float | None) -> None:
        """Let others overtake a fifth of the datagrams, or drop these if `delay_s` is None."""
        random = Random(1)
        self.cluster.network.keeps_order = False
        self.cluster.network.delay_s = lambda _: delay_s if random.random() < 0.2 else DELAY_S

    async def lines_within(self, seconds: int) -> list[NewsLine]:
        lines = []
        for _ in range(5 * seconds):
            await asyncio.sleep(0.2)
            status = self.cluster.leader().replica.status(self.cluster.now_us)
            lines += self.paths.update(status, self.cluster.now_us)
        return lines


def test_a_long_or_short_stop_of_a_follower_is_not_reported() -> None:
    watched = WatchedCluster()

    async def stop_twice() -> list[NewsLine]:
        lines = []
        for seconds in (12, 1):
            watched.cluster.paused = {watched.follower}
            lines += await watched.lines_within(seconds)
            watched.cluster.paused = set()
            lines += await watched.lines_within(8)
        return lines

    lines = watched.cluster.run_async(stop_twice())

    assert lines == []


def test_reordering_is_not_reported() -> None:
    watched = WatchedCluster()
    watched.disturb_a_fifth(delay_s=0.08)

    lines = watched.cluster.run_async(watched.lines_within(20))

    assert lines == []


def test_lasting_loss_is_reported_for_each_follower() -> None:
    watched = WatchedCluster()
    watched.disturb_a_fifth(delay_s=None)

    lines = watched.cluster.run_async(watched.lines_within(12))

    assert [line.event for line in lines] == ["path_lossy"] * 2
    assert len(watched.paths.percents) == 2
    assert "lost or late" in lines[0].message
    assert 15 < int(re.search(r"(\d+)%", lines[0].message)[1]) < 50


def test_a_report_ends_when_the_follower_is_silent_or_the_loss_ends() -> None:
    watched = WatchedCluster()
    watched.disturb_a_fifth(delay_s=None)

    async def end_the_loss() -> list[NewsLine]:
        await watched.lines_within(12)
        watched.cluster.network.delay_s = lambda _: DELAY_S
        watched.cluster.paused = {watched.follower}
        return await watched.lines_within(14)

    lines = watched.cluster.run_async(end_the_loss())

    assert [line.event for line in lines] == ["path_unmeasured", "path_recovered"]
    assert not watched.paths.percents
