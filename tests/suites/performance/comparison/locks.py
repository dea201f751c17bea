"""Locks and the delay of a watch. All systems take turns in each round."""

import json
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from typing import NamedTuple

from tests.suites.performance.comparison.group import Group, Pair, Values
from tests.suites.performance.figures import ROOT
from tests.suites.performance.job_queue.servers import ZooKeeper
from tests.suites.performance.release import released_source
from tests.suites.performance.report.sections import ETCD, RELEASE, TWO_WRITES, ZOOKEEPER
from tests.suites.performance.sides import Etcd, Raftudp, output_of

WARM_UP = (("new-names", 8, 3), ("one-name", 8, 2), ("watch", 1, 1))
"""Loads, callers and seconds. Java compiles only the code that it runs often."""
WARM_UP_BATCHES = 30
BATCH_NODES = 200


class Caller(NamedTuple):
    client: str
    """A key of `locks.clients.CLIENTS`."""
    side: Raftudp | Etcd | ZooKeeper


def _measure(load: str, count: int, caller: Caller, seconds: float) -> Values:
    """One round, with names of its own. Raises AbsentError, also for a wrong outcome."""
    client, side = caller
    words = [sys.executable, "-m", "tests.suites.performance.locks.one_round", *side.where]
    words += [f"--load={load}", f"--count={count}", f"--client={client}"]
    words += [f"--seconds={seconds}", f"--name=round-{time.monotonic_ns()}"]
    return json.loads(output_of(words, side.source if isinstance(side, Raftudp) else ROOT))


def _warm_up(caller: Caller, share: float) -> None:
    """Batches come first, because the loads alone would need minutes for as many requests."""
    from kazoo.client import KazooClient

    client = KazooClient(caller.side.where[1])
    client.start()
    create = partial(client.create_async, ephemeral=True)
    set_value = partial(client.set_async, value=b"value")
    calls = (create, client.get_children_async, set_value, client.get_async, client.delete_async)
    try:
        for call in calls * round(WARM_UP_BATCHES * share):
            for answer in [call(f"/warm-{number}") for number in range(BATCH_NODES)]:
                answer.get()
    finally:
        client.stop()
        client.close()
    for load, count, seconds in WARM_UP:
        _measure(load, count, caller, seconds * share)


@contextmanager
def _start(scale: float) -> Iterator[Pair]:
    with ZooKeeper() as zookeeper:
        kazoo = Caller("kazoo", zookeeper)
        _warm_up(kazoo, min(scale, 1))
        with (
            released_source() as source,
            Raftudp(on_disk=True, source=source) as released,
            Etcd() as etcd,
            Raftudp(on_disk=True) as ours,
        ):
            peers = {
                TWO_WRITES: Caller("writes", ours),
                ETCD: Caller("etcd", etcd),
                ZOOKEEPER: kazoo,
                RELEASE: Caller("raftudp", released),
            }
            processes = [one for peer in peers.values() for one in peer.side.processes()]
            yield Pair(Caller("raftudp", ours), peers, processes, ", ".join(zookeeper.versions))


GROUP = Group(
    _start,
    {
        "lock-new-names-8": partial(_measure, "new-names", 8),
        "lock-one-name-8": partial(_measure, "one-name", 8),
        "lock-one-name-2": partial(_measure, "one-name", 2),
        "lock-new-names-1": partial(_measure, "new-names", 1),
        "lock-one-name-1": partial(_measure, "one-name", 1),
        "watch-delay": partial(_measure, "watch", 1),
    },
)
