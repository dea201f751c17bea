"""Counts rows of the table. `table.measure` runs it, in a process of its own."""

import gc
import json
import os
import sys
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path

from tests.suites.calls.counter import count_calls
from tests.suites.calls.scheduler import install, scheduler

WARM_UP_ROUNDS = 2
SAMPLES = 3
ROUNDS_OF_ONE_CALLER = 4
"""In each sample. Many callers make one round."""


def _count_row(
    run_round: Callable[[], None], callers: int, *, libraries: bool
) -> dict[str, dict[str, float]]:
    """Each program's median sample, for one operation. So a periodic task does not change a row
    just because it is due during that row.
    """
    rounds = range(ROUNDS_OF_ONE_CALLER if callers == 1 else 1)
    for _ in range(WARM_UP_ROUNDS * len(rounds)):
        run_round()
    samples = [
        count_calls(lambda: [run_round() for _ in rounds], libraries=libraries)
        for _ in range(SAMPLES)
    ]
    row = {}
    for program in {program for sample in samples for program in sample}:
        median = sorted((sample[program] for sample in samples), key=Counter.total)[SAMPLES // 2]
        row[program] = {name: count / len(rounds) / callers for name, count in median.items()}
    return row


def main(rows: list[tuple[str, str, int]], *, has_disks: bool, libraries: bool) -> None:
    gc.disable()
    install()
    from tests.suites.calls import client_loads, gateway_loads, programs  # after `install`

    loads = {
        "Client": client_loads.blocking_load,
        "AsyncClient": client_loads.async_load,
        "etcd": gateway_loads.etcd_load,
    }
    cluster = programs.Cluster(has_disks=has_disks)
    counted = []
    for way, operation, callers in rows:
        with scheduler.program("front"), loads[way](cluster, operation, callers) as run_round:
            counted.append(_count_row(run_round, callers, libraries=libraries))
        time.sleep(0.01)
    Path("counts.json").write_text(json.dumps(counted))


if __name__ == "__main__":
    main(**json.loads(sys.argv[1]))
    os._exit(0)  # the other threads wait for ever
