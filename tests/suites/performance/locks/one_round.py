"""Measures locks or a watch on one running system, checks them, and prints the figure as JSON.

Each caller is a process with its own client. The monotonic clock is the same in all processes.
"""

import json
import multiprocessing
import sys
import time
from argparse import Namespace
from bisect import bisect
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ProcessPoolExecutor
from contextlib import closing
from itertools import chain, count, pairwise
from pathlib import Path
from statistics import median
from typing import Any, NamedTuple

from tests.suites.performance.job_queue.clients import TIMEOUT_S
from tests.suites.performance.locks.clients import CLIENTS
from tests.suites.performance.measuring import parser_for

FORK = multiprocessing.get_context("fork")
WARM_UP_S = 0.15
PAUSE_S = 0.03
"""Between the changes of a watched key, so that each finds an idle cluster."""
LAST = b"last"
shared = Namespace()
"""The callers inherit this, because a barrier can't be sent to a process."""


class Turn(NamedTuple):
    """A moment at which a caller held a lock."""

    time_s: float
    token: int


def tokens_rise(turns: Iterable[Turn]) -> bool:
    return all(earlier.token < later.token for earlier, later in pairwise(sorted(turns)))


def rate_per_s(turns: Iterable[Turn], start_s: float, end_s: float) -> float:
    """From the last turn before this time to the first after it, so that no turn counts in part."""
    times_s = sorted(turn.time_s for turn in turns)
    first = bisect(times_s, start_s) - 1
    last = bisect(times_s, end_s)
    return (last - first) / (times_s[last] - times_s[first])


def _locks(options: Namespace) -> dict[str, float]:
    turns = list(chain(*_in_processes(options, [_take_locks] * options.count)))
    if options.load == "one-name" and not tokens_rise(turns):
        sys.exit("a holder's token was not above that of the holder before it")
    start_s = shared.start_s.value
    return {"rate_per_s": rate_per_s(turns, start_s, start_s + options.seconds)}


def _take_locks(client: Any, options: Namespace, place: int) -> list[Turn]:
    numbers = count(place, options.count)

    def take() -> Turn:
        number = 0 if options.load == "one-name" else next(numbers)
        with client.lock(f"{options.name}-{number}") as token:
            return Turn(time.monotonic(), token)

    turns = [take()]
    end_s = _wait_for_all() + options.seconds
    while turns[-1].time_s <= end_s:
        turns.append(take())
    return turns


def _watch(options: Namespace) -> dict[str, float]:
    delays_s, _ = _in_processes(options, [_follow, _change])
    return {"p50_ms": median(delays_s) * 1e3}


def _follow(client: Any, options: Namespace, _place: int) -> list[float]:
    delays_s = []

    def on_value(value: bytes) -> bool:
        if not value:
            _wait_for_all()
        elif value != LAST and float(value) >= shared.start_s.value:
            delays_s.append(time.monotonic() - float(value))
        return value != LAST

    client.watch(options.name, on_value)
    return delays_s


def _change(client: Any, options: Namespace, _place: int) -> None:
    """Each value is the time at which its write began."""
    began_s = 0.0
    end_s = _wait_for_all() + options.seconds
    while began_s < end_s:
        began_s = time.monotonic()
        client.put(options.name, b"%064f" % began_s)
        time.sleep(PAUSE_S)
    client.put(options.name, LAST)


def _in_processes(options: Namespace, tasks: Sequence[Callable[..., Any]]) -> list[Any]:
    def set_start() -> None:
        shared.start_s.value = time.monotonic() + WARM_UP_S

    shared.start_s = FORK.RawValue("d")
    shared.barrier = FORK.Barrier(len(tasks), set_start, TIMEOUT_S)
    # This imports the library once, instead of in each process.
    with closing(CLIENTS[options.client](options)) as client, client.lock(f"{options.name}-first"):
        pass
    with ProcessPoolExecutor(len(tasks), FORK) as pool:
        return list(pool.map(_run, tasks, [options] * len(tasks), range(len(tasks))))


def _run(task: Callable[..., Any], options: Namespace, place: int) -> Any:
    with closing(CLIENTS[options.client](options)) as client:
        return task(client, options, place)


def _wait_for_all() -> float:
    """Returns the time at which the measurement starts."""
    shared.barrier.wait()
    return shared.start_s.value


def main() -> None:
    loads = {"one-name": _locks, "new-names": _locks, "watch": _watch}
    parser = parser_for(__doc__)
    parser.add_argument("--load", choices=loads, required=True)
    parser.add_argument("--client", choices=CLIENTS, required=True)
    parser.add_argument("--servers", required=True)
    parser.add_argument("--key-file", type=Path)
    parser.add_argument("--name", required=True, help="a new one for each round")
    parser.add_argument("--count", type=int, required=True, help="of callers")
    parser.add_argument("--seconds", type=float, required=True)
    options = parser.parse_args()
    print(json.dumps(loads[options.load](options)))


if __name__ == "__main__":
    main()
