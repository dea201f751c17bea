"""Measures one load on one running system, checks the outcome, and prints the figures as JSON.

It also runs with the baseline release. Each caller or worker is a process with its own client. They
report through shared memory, so a job needs no request of its own.
"""

import json
import multiprocessing
import os
import sys
import threading
import time
from argparse import Namespace
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from statistics import median
from typing import NamedTuple

from tests.suites.performance.job_queue.clients import (
    CLIENTS,
    TIMEOUT_S,
    StoreClient,
    count_requests,
)
from tests.suites.performance.measuring import parser_for, processor_s

FORK = multiprocessing.get_context("fork")
POLL_S = 0.005
WARM_UP_S = 0.3
PAUSE_S = 0.1
"""Between the jobs for idle workers, so that all wait again."""
STARTS_PER_S = 10
"""How many of these jobs a round has for each of its `--seconds`."""
BATCH_JOBS = 200
JOBS_MAXIMUM = 1_000_000
"""Of one round."""


class Used(NamedTuple):
    """Running totals, or their growth in some time."""

    operations: float = 0
    seconds: float = 0
    requests: float = 0
    clients_s: float = 0
    servers_s: float = 0

    def plus(self, first: Used, last: Used) -> Used:
        return Used(*(own + end - start for own, start, end in zip(self, first, last, strict=True)))

    def figures(self) -> dict[str, float]:
        return {
            "rate_per_s": self.operations / self.seconds,
            "requests": self.requests / self.operations,
            "processor_ms": (self.clients_s + self.servers_s) * 1e3 / self.operations,
            "servers_ms": self.servers_s * 1e3 / self.operations,
        }


class Round:
    def __init__(self, options: Namespace) -> None:
        self._options = options
        self._kind = CLIENTS[options.client]
        self._kind(options).close()  # imports the library once, instead of in each process
        self._children: list[multiprocessing.context.ForkProcess] = []
        # Each process writes only its own place, so there is no lock.
        self._ready, self._operations, self._requests = (
            FORK.RawArray("q", options.count) for _ in range(3)
        )
        self._stops = FORK.RawValue("b")
        self._runs = FORK.RawArray("B", JOBS_MAXIMUM)
        self._started_s = FORK.RawValue("d")
        """When the latest job started. The monotonic clock is the same in all processes."""
        self._jobs = 0

    def increments(self) -> dict[str, float]:
        with self._running(self._increment) as client:
            self._wait_for(lambda: sum(self._operations), "the first increment")
            time.sleep(WARM_UP_S)
            first = self._used()
            time.sleep(self._options.seconds)
            self._wait_for(lambda: sum(self._operations) > first.operations, "an increment")
            used = Used().plus(first, self._used())
            self._stops.value = True
            self._wait_for(lambda: not any(self._ready), "the last increments")
            if (value := client.counter()) != (calls := sum(self._operations)):
                sys.exit(f"the counter is {value:,} after {calls:,} increments")
        return used.figures()

    def jobs(self) -> dict[str, float]:
        """Batches of one size, because the rate of kazoo's queue depends on its length."""
        used = Used()
        with self._running(self._work) as client:
            self._warm_up(client)
            while used.seconds < self._options.seconds or not used.operations:
                client.put_jobs(self._new_values(BATCH_JOBS))
                first = self._used()
                self._wait_for_jobs(self._jobs)
                used = used.plus(first, self._used())
            self._check_all_finished(client)
        return used.figures()

    def start(self) -> dict[str, float]:
        """From the call that adds a job until its function begins."""
        times_s = []
        with self._running(self._work) as client:
            self._warm_up(client)
            for _ in range(round(STARTS_PER_S * self._options.seconds)):
                (value,) = self._new_values(1)
                began_s = time.monotonic()
                client.put_job(value)
                time.sleep(PAUSE_S / 2)  # polling would delay the job
                self._wait_for_jobs(self._jobs)
                times_s.append(self._started_s.value - began_s)
                time.sleep(max(0, self._started_s.value + PAUSE_S - time.monotonic()))
            self._check_all_finished(client)
        return {"p50_ms": median(times_s) * 1e3}

    def _increment(self, client: StoreClient, place: int) -> None:
        while not self._stops.value:
            client.increment()
            self._operations[place] += 1
        self._ready[place] = False
        time.sleep(TIMEOUT_S)  # a process that ends by itself counts as failed

    def _work(self, client: StoreClient, place: int) -> None:
        def run(value: str) -> None:
            self._started_s.value = time.monotonic()
            self._runs[int(value)] += 1
            self._operations[place] += 1

        client.work(run)

    @contextmanager
    def _running(self, task: Callable[[StoreClient, int], None]) -> Iterator[StoreClient]:
        """Start the processes. Yields a client of this one."""
        try:
            for place in range(self._options.count):
                child = FORK.Process(target=self._run_child, args=(task, place))
                child.start()
                self._children.append(child)
            self._wait_for(lambda: all(self._ready), "the clients to connect")
            with closing(self._kind(self._options)) as client:  # no fork may follow its threads
                yield client
        finally:
            for child in self._children:
                child.terminate()
            deadline_s = time.monotonic() + 5
            for child in self._children:
                child.join(max(0, deadline_s - time.monotonic()))
                child.kill()

    def _run_child(self, task: Callable[[StoreClient, int], None], place: int) -> None:
        def count() -> None:
            self._requests[place] += 1

        threading.Thread(target=_end_with_parent, daemon=True).start()
        count_requests(self._kind, count)
        with closing(self._kind(self._options)) as client:
            self._ready[place] = True
            self._wait_until_all_are_ready()
            task(client, place)

    def _wait_until_all_are_ready(self) -> None:
        """An early load would slow down the start of the other processes."""
        while not all(self._ready) and not self._stops.value:
            time.sleep(PAUSE_S)

    def _warm_up(self, client: StoreClient) -> None:
        time.sleep(WARM_UP_S)
        client.put_jobs(self._new_values(2 * self._options.count + 10))
        self._wait_for_jobs(self._jobs)
        time.sleep(WARM_UP_S)

    def _new_values(self, count: int) -> list[str]:
        self._jobs += count
        return [f"{number:064}" for number in range(self._jobs - count, self._jobs)]

    def _check_all_finished(self, client: StoreClient) -> None:
        self._wait_for(lambda: not client.unfinished_jobs(), "an empty queue")
        if wrong := sum(runs != 1 for runs in self._runs[: self._jobs]):
            sys.exit(f"{wrong:,} of {self._jobs:,} jobs did not run exactly once")

    def _used(self) -> Used:
        return Used(
            sum(self._operations),
            time.monotonic(),
            sum(self._requests),
            processor_s(child.pid for child in self._children if child.pid),
            processor_s(self._options.processes),
        )

    def _wait_for_jobs(self, count: float) -> None:
        self._wait_for(lambda: sum(self._operations) >= count, "the jobs to run")

    def _wait_for(self, condition: Callable[[], object], what: str) -> None:
        deadline_s = time.monotonic() + TIMEOUT_S
        check_s = 0.0
        while not condition():
            if (now_s := time.monotonic()) > deadline_s:
                sys.exit(f"waited {TIMEOUT_S} s for {what}")
            if now_s > check_s:  # seldom, because this takes processor time from the load
                check_s = now_s + 1
                if not all(child.is_alive() for child in self._children):
                    sys.exit("a client's process ended")
            time.sleep(POLL_S)


def _end_with_parent() -> None:
    parent = multiprocessing.parent_process()
    assert parent is not None
    parent.join()
    os._exit(1)


def main() -> None:
    parser = parser_for(__doc__)
    parser.add_argument("--load", choices=("increments", "jobs", "start"), required=True)
    parser.add_argument("--client", choices=CLIENTS, required=True)
    parser.add_argument("--servers", required=True)
    parser.add_argument("--key-file", type=Path)
    parser.add_argument("--name", required=True, help="a new one for each round")
    parser.add_argument("--count", type=int, required=True, help="of callers or workers")
    parser.add_argument("--seconds", type=float, required=True)
    parser.add_argument("processes", type=int, nargs="*", help="the servers' process IDs")
    options = parser.parse_args()
    print(json.dumps(getattr(Round(options), options.load)()))


if __name__ == "__main__":
    main()
