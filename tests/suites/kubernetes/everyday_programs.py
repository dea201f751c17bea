"""Typical uses of a cluster, which run in a pod and record their pauses and errors.

The arguments are a gateway's URL, its token, and a number of reads that come first. The program
prints "begun" when each use has succeeded once. Each line on standard input wakes the idle client.
At the end of that input, the program prints the records as JSON and ends.
"""

import json
import sys
import time
from collections.abc import Callable
from threading import Event, Thread
from urllib.request import Request, urlopen

from raftudp import Client, RaftudpError

TIMEOUT_S = 5.0
"""The timeout of each call. It is generous for a restart, but much shorter than DNS's cache."""


class Use:
    """An action, with the duration of its slowest run and its errors."""

    def __init__(self, action: Callable[[], object]) -> None:
        action()
        self._action = action
        self.longest_s = 0.0
        self.errors: list[str] = []

    def run(self) -> None:
        began = time.monotonic()
        try:
            self._action()
        except (RaftudpError, OSError) as error:
            self.errors.append(repr(error))
        self.longest_s = max(self.longest_s, time.monotonic() - began)

    def repeat(self, interval_s: float, stop: Event) -> None:
        while not stop.wait(interval_s):
            self.run()


def write_with_new_client() -> None:
    with Client(timeout=TIMEOUT_S) as client:
        client.put("new", "yes")


def write_through_gateway(url: str, token: str) -> None:
    headers = {"Authorization": f"Bearer {token}"}
    request = Request(f"{url}/v1/keys/gateway", b"yes", headers, method="PUT")
    urlopen(request, timeout=TIMEOUT_S).close()


def main(url: str, token: str, reads: str) -> None:
    # Each use has its own client, so that it can't learn addresses from another use.
    writer, watcher, holder, idler = (Client(timeout=TIMEOUT_S) for _ in range(4))
    for _ in range(int(reads)):
        holder.get("written")
    changes = iter(watcher.watch("written", timeout=TIMEOUT_S))
    lock = holder.lock("held")
    lock.acquire()
    uses = {
        "writer": Use(lambda: writer.put("written", "yes")),
        "watch": Use(lambda: next(changes, None)),
        "lock": Use(lock.held.check),
        "gateway": Use(lambda: write_through_gateway(url, token)),
        "new client": Use(write_with_new_client),
        "idle client": Use(lambda: idler.put("idle", "yes")),
    }
    # The watch ends before the writer, because it waits for the next write.
    intervals_s = {"watch": 0.001, "writer": 0.02, "gateway": 0.05, "new client": 0.5, "lock": 0.5}
    running = []
    for name, interval_s in intervals_s.items():
        stop = Event()
        thread = Thread(target=uses[name].repeat, args=(interval_s, stop))
        thread.start()
        running.append((thread, stop))
    print("begun", flush=True)
    for _ in sys.stdin:
        uses["idle client"].run()
    for thread, stop in running:
        stop.set()
        thread.join()
    try:
        lock.release()
    except RaftudpError as error:
        uses["lock"].errors.append(repr(error))
    print(json.dumps({name: (use.longest_s, use.errors) for name, use in uses.items()}))


if __name__ == "__main__":
    main(*sys.argv[1:])
