"""Measures the processor time of a client with and without its fast path.

Run it with `python -m tests.suites.performance.fast_path`.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from statistics import median
from unittest.mock import patch

from raftudp import LocalCluster
from raftudp.client.session.fast_path import FastPathSession
from tests.suites.performance.measuring import parser_for

CALLS = 300


def microseconds(call: Callable[[], object]) -> float:
    """The processor time of one call, in all threads of this process."""
    began = time.process_time()
    for _ in range(CALLS):
        call()
    return (time.process_time() - began) / CALLS * 1e6


def compare(name: str, call: Callable[[], object], rounds: int) -> None:
    """Take turns, so that other load affects both in the same way."""
    fast, ordinary = [], []
    for _ in range(rounds):
        fast.append(microseconds(call))
        # The first leaves the path. The second saves the search for a new one.
        with patch.multiple(FastPathSession, _may_take=lambda *_: False, _find_path=lambda _: None):
            ordinary.append(microseconds(call))
    ratio = median(ordinary) / median(fast)
    print(f"{name}: fast {median(fast):.0f} µs, ordinary {median(ordinary):.0f} µs ({ratio:.2f})")


if __name__ == "__main__":
    parser = parser_for(__doc__)
    parser.add_argument("--rounds", type=int, default=15)
    if (count := parser.parse_args().rounds) < 1:
        parser.error("--rounds must be at least 1")
    with LocalCluster(1) as cluster, cluster.client() as client:
        compare("put", lambda: client.put("a", "1"), count)
        compare("get", lambda: client.get("a"), count)
