"""One node of PySyncObj, controlled by lines on standard input.

`leader` answers whether the node is the leader. `run OUTSTANDING SECONDS` keeps this many commands
outstanding: each callback sends the next one. It answers with the figures.
"""

import json
import sys
import threading
import time

from pysyncobj import SyncObj, replicated

from raftudp.operations.benchmark.latencies import Latencies
from tests.suites.performance.figures import Figure

VALUE = "v" * 64


class Store(SyncObj):
    """A replicated dictionary."""

    def __init__(self, own: str, others: list[str]) -> None:
        super().__init__(own, others)
        self._values: dict[str, str] = {}

    @replicated
    def put(self, key: str, value: str) -> None:
        self._values[key] = value


def run(store: Store, outstanding: int, seconds: float) -> Figure:
    latencies = Latencies()
    done = 0
    failed = 0
    given = 0
    start = time.monotonic() + seconds / 4
    end = start + seconds
    over = threading.Event()

    def give() -> None:
        nonlocal given
        given += 1
        began = time.monotonic()

        def ended(_result: object, error: int) -> None:
            nonlocal done, failed
            now = time.monotonic()
            if now >= end:
                over.set()
                return
            if error:
                failed += 1
            elif now >= start:
                latencies.record(int((now - began) * 1e6))
                done += 1
            give()

        store.put(f"benchmark-{given % 10_000:06}", VALUE, callback=ended)

    for _ in range(outstanding):
        give()
    over.wait(seconds * 2 + 10)
    if failed:
        raise SystemExit(f"{failed} commands failed")
    return Figure.of(done / seconds, latencies)


def main() -> None:
    own, *others = sys.argv[1:]
    store = Store(own, others)
    for line in sys.stdin:
        word, *numbers = line.split()
        if word == "leader":
            print(json.dumps(store._isLeader()), flush=True)
        else:
            figure = run(store, int(numbers[0]), float(numbers[1]))
            print(json.dumps(figure._asdict()), flush=True)


if __name__ == "__main__":
    main()
