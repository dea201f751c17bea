"""The programs that run on the test hosts. Each prints its results as lines of JSON.

Usage: `python -m tests.suites.performance.links.tasks NAME JSON`, with the arguments in one object.
"""

import json
import os
import select
import sys
import time
from argparse import Namespace
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from itertools import count
from typing import Any

from raftudp import Client
from tests.suites.performance.callers import CLIENTS
from tests.suites.performance.etcd_members import find_leader

VALUE = b"v" * 64

type Task = Iterator[object]
type Place = dict[str, Any]
"""The arguments of a client: `servers` and `key_file`."""


def leader(place: Place) -> Task:
    """Wait until all replicas are ready. The result is the leader's place in `servers`."""
    with Client(**place) as client:
        while True:
            answers = {one.server: one.answer for one in client.status() if one.answer}
            ready = [one for one, answer in answers.items() if answer.state == "ready"]
            leaders = [one for one in ready if answers[one].role == "leader"]
            if leaders and len(ready) == len(place["servers"]):
                yield place["servers"].index(leaders[0])
                return
            time.sleep(0.05)


def small_writes(system: str, place: Place, clients: int) -> Task:
    """Report when all clients are connected. Each then writes one key after the other, from one
    line of input until the next. The result has the time of each write.
    """
    options = Namespace(**place)

    def work(writer: Any) -> list[float]:
        times_s = []
        for number in count():
            if select.select([sys.stdin], [], [], 0)[0]:
                break
            began_s = time.monotonic()
            writer.put(f"key-{number % 1000}", VALUE)
            times_s.append(time.monotonic() - began_s)
        return times_s

    with ExitStack() as stack, ThreadPoolExecutor(clients) as threads:
        writers = [stack.enter_context(closing(CLIENTS[system](options))) for _ in range(clients)]
        list(threads.map(lambda writer: writer.put("first", VALUE), writers))
        yield "connected"
        os.read(sys.stdin.fileno(), 1)
        yield sorted(time_s for times_s in threads.map(work, writers) for time_s in times_s)


def etcd_leader(servers: list[str]) -> Task:
    """Wait until one of these members leads. The result is its address."""
    yield find_leader(servers)


if __name__ == "__main__":
    for result in globals()[sys.argv[1]](**json.loads(sys.argv[2])):
        print(json.dumps(result), flush=True)
