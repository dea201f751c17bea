"""Measures how long an empty replica takes to become a voter again, and how this affects the
leader.

Three real replicas on the loopback interface are filled. While writes continue, one is killed and
restarted without data, so the leader creates a snapshot for it. The output has the times since the
start of the process, the writes in the meantime, and the longest iteration of the leader's event
loop, which may delay a heartbeat (they are 50 ms apart). With --loss, a relay loses some datagrams
after the store was filled.

    python -m tests.suites.performance.returns
    python -m tests.suites.performance.returns --loss 0.05 --datagram-bytes 1200
    python -m tests.suites.performance.returns --keys 1000000 --value-bytes 16 --time-limit 1800
"""

from __future__ import annotations

import argparse
import asyncio
import platform
import re
import sys
import tempfile
import time
import urllib.request
from pathlib import Path
from typing import NamedTuple

from raftudp import AsyncClient
from tests.suites.integration.filling import Load, client_with_long_timeout, fill, loaded
from tests.suites.integration.relay import DrawnFaults
from tests.suites.integration.replicas import RealCluster, time_s
from tests.suites.performance.measuring import parser_for, resident_bytes

LONGEST_TURN = re.compile(r"^raftudp_longest_turn(?:_processor)?_us (\S+)", re.MULTILINE)
SETTLE_S = 21.0
"""The metric covers the last ten to twenty seconds.

After this pause it no longer includes filling the store.
"""
LOOK_INTERVAL_S = 0.1
SCRAPE_INTERVAL_S = 5.0
PROGRESS_KEYS = 20_000


class Turns(NamedTuple):
    """The longest iteration of an event loop in milliseconds."""

    ms: float = 0.0
    processor_ms: float = 0.0
    """The longest one by CPU time.

    The difference is time in which other programs used the processor.
    """

    def or_longer(self, other: Turns) -> Turns:
        """The longer ones of both."""
        return Turns(max(self.ms, other.ms), max(self.processor_ms, other.processor_ms))

    def __str__(self) -> str:
        return f"{self.ms:.1f} ms ({self.processor_ms:.1f} ms of the processor)"


def longest_turns(cluster: RealCluster, name: str) -> Turns:
    """The values in a replica's metrics."""
    with urllib.request.urlopen(f"http://127.0.0.1:{cluster.http[name]}/metrics") as page:
        turn_us, processor_us = LONGEST_TURN.findall(page.read().decode())
    return Turns(float(turn_us) / 1e3, float(processor_us) / 1e3)


def leader_of(cluster: RealCluster) -> str:
    """The name of the current leader."""
    with cluster.client() as client:
        return cluster.leader(client)


class Benchmark:
    """One cluster, which is filled once."""

    def __init__(self, cluster: RealCluster, options: argparse.Namespace) -> None:
        self._cluster = cluster
        self._options = options
        self._leader = ""
        """The leader when a replica is killed.

        It may have changed since the cluster was created.
        """

    async def run(self) -> None:
        """Fill the store, then kill and restart replicas."""
        options = self._options
        async with client_with_long_timeout(self._cluster) as client:
            await self._fill(client)
            if options.loss:
                self._cluster.blow(DrawnFaults(loss=options.loss, seed=1))
            for _ in range(options.returns):
                await self._measure(client)

    async def _fill(self, client: AsyncClient) -> None:
        options = self._options
        took_s = 0.0
        for first in range(0, options.keys, PROGRESS_KEYS):
            numbers = range(first, min(first + PROGRESS_KEYS, options.keys))
            took_s += await fill(client, numbers, options.value_bytes, options.outstanding)
            print(f"\r{numbers.stop} keys in {took_s:.0f} s", end="", file=sys.stderr, flush=True)
        print(file=sys.stderr)
        mib = options.keys * options.value_bytes / 1024 / 1024
        print(f"filled with {options.keys} keys, {mib:.0f} MiB of values, in {took_s:.1f} s")

    async def _measure(self, client: AsyncClient) -> None:
        cluster, options = self._cluster, self._options
        self._leader = await asyncio.to_thread(leader_of, cluster)
        victim = next(name for name in cluster.names if name != self._leader)
        async with loaded(client, options.keys, options.value_bytes, options.writers) as load:
            await asyncio.sleep(options.settle)
            before = longest_turns(cluster, self._leader)
            rate = load.done / options.settle
            load.longest_pause_s, done = 0.0, load.done
            terms = len(self._terms_won())
            cluster.kill(victim)
            cluster.start(victim)
            began = time.monotonic()
            during = await self._wait_for_voter(victim)
            took_s = time.monotonic() - began
        self._tell(victim, load, (load.done - done) / took_s, rate, (before, during))
        began_s = cluster.started_s[victim]
        won = [f"{who} after {when - began_s:.2f} s" for when, who in self._terms_won()[terms:]]
        print(f"  elections meanwhile: {', '.join(won) or 'none'}")
        for name in cluster.names:
            print(f"  longest turn of {name} at last: {longest_turns(cluster, name)}")

    async def _wait_for_voter(self, victim: str) -> Turns:
        """Read the log until the replica is a member. Returns the leader's longest iteration."""
        longest, scraped = Turns(), time.monotonic()
        while self._cluster.became_voter(victim) is None:
            await asyncio.sleep(LOOK_INTERVAL_S)
            if time.monotonic() - scraped >= SCRAPE_INTERVAL_S:
                longest = longest.or_longer(await self._scrape())
                scraped = time.monotonic()
        await asyncio.sleep(1)  # wait until the leader has updated its metrics
        return longest.or_longer(await self._scrape())

    async def _scrape(self) -> Turns:
        return await asyncio.to_thread(longest_turns, self._cluster, self._leader)

    def _terms_won(self) -> list[tuple[float, str]]:
        """The terms with their leaders and times, from the logs."""
        return sorted(
            (time_s(line), name)
            for name in self._cluster.names
            for line in self._cluster.lines(name, "become_leader")
        )

    def _tell(
        self, victim: str, load: Load, rate: float, rate_before: float, turns: tuple[Turns, Turns]
    ) -> None:
        cluster = self._cluster
        began_s = cluster.started_s[victim]
        moments = {
            "its socket": cluster.life(victim, "incarnation"),
            "the snapshot installed": cluster.life(victim, "snapshot_installed"),
            "voter": [cluster.became_voter(victim)],
        }
        times = ", ".join(
            f"{what} {time_s(lines[-1]) - began_s:.2f} s" if lines else f"{what}: none"
            for what, lines in moments.items()
        )
        print(f"{victim} killed and started again: {times}")
        print(
            f"  writes: {rate:.0f} a second meanwhile, {rate_before:.0f} before; at most"
            f" {load.longest_pause_s * 1e3:.0f} ms between two; {len(load.failed)} failed"
        )
        print(
            f"  the leader's longest iteration: {turns[1]} during this, {turns[0]} before; it uses"
            f" {resident_bytes(cluster.process(self._leader).pid) / 2**20:.0f} MiB"
        )


def main() -> None:
    parser = parser_for(__doc__)
    parser.add_argument("--keys", type=int, default=100_000)
    parser.add_argument("--value-bytes", type=int, default=1_000, help="at least 8")
    parser.add_argument(
        "--loss", type=float, default=0.0, help="share of datagrams to lose, from 0 to 1"
    )
    parser.add_argument("--datagram-bytes", type=int, default=60_000)
    parser.add_argument("--returns", type=int, default=1, help="how often to kill one")
    parser.add_argument(
        "--outstanding", type=int, default=512, help="writes at a time while the store is filled"
    )
    parser.add_argument("--writers", type=int, default=16, help="writes at a time after that")
    parser.add_argument("--time-limit", type=float, default=600, help="seconds, for all of it")
    parser.add_argument("--settle", type=float, default=SETTLE_S, help="seconds before each kill")
    options = parser.parse_args()
    if options.settle <= 0:
        parser.error("--settle must be above 0")

    drawn_faults = DrawnFaults() if options.loss else None
    served = ("--datagram-bytes", str(options.datagram_bytes))
    print(f"Python {platform.python_version()}, {vars(options)}")
    with (
        tempfile.TemporaryDirectory() as directory,
        RealCluster(Path(directory), 3, drawn_faults, served) as cluster,
    ):
        try:
            asyncio.run(asyncio.wait_for(Benchmark(cluster, options).run(), options.time_limit))
        except TimeoutError:
            sys.exit(f"not done within {options.time_limit:g} s: see --time-limit")


if __name__ == "__main__":
    main()
