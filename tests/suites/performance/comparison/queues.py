"""Counters and job queues: beside kazoo, RQ and the baseline release."""

import json
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

from tests.suites.performance.comparison.group import Group, Measure, Pair, Values, pair_of
from tests.suites.performance.figures import ROOT
from tests.suites.performance.job_queue.servers import Peer, Redis, ZooKeeper
from tests.suites.performance.release import with_release
from tests.suites.performance.sides import Raftudp, output_of

LOADS = {"increments": 16, "jobs": 8, "start": 16}
"""The methods of `one_round.Round`, with their numbers of callers or workers."""
WARM_UP_S = 4


def _measure(load: str, side: Raftudp | Peer, seconds: float) -> Values:
    """One round, with keys of its own. Raises AbsentError, also for a wrong outcome."""
    client, source = (side.client, ROOT) if isinstance(side, Peer) else ("raftudp", side.source)
    words = [sys.executable, "-m", "tests.suites.performance.job_queue.one_round"]
    words += [f"--load={load}", f"--count={LOADS[load]}", f"--client={client}"]
    words += [f"--seconds={seconds}", f"--name=round-{time.monotonic_ns()}"]
    return json.loads(output_of([*words, *side.where, *map(str, side.processes())], source))


def _loads(prefix: str, *loads: str) -> dict[str, Measure]:
    return {f"{prefix}-{load}": partial(_measure, load) for load in loads}


@contextmanager
def _with_peer(kind: type[ZooKeeper | Redis], scale: float) -> Iterator[Pair]:
    peer = kind()
    with pair_of(Raftudp(on_disk=True), peer, ", ".join(peer.versions)) as pair:
        if kind is ZooKeeper:  # Java compiles the code that it runs often
            for load in ("increments", "jobs"):
                _measure(load, peer, WARM_UP_S * min(scale, 1))
        yield pair


GROUPS = (
    Group(partial(_with_peer, ZooKeeper), _loads("kazoo", "increments", "jobs")),
    Group(partial(_with_peer, Redis), _loads("rq", *LOADS)),
    Group(with_release, _loads("release", *LOADS)),
)
