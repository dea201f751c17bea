"""The processor time of a restart with the longest log that a small store can have."""

from __future__ import annotations

import shutil
from collections.abc import Callable
from contextlib import ExitStack
from itertools import count, islice
from pathlib import Path

from raftudp.client.requests import ClientOperation
from raftudp.core.store.commands import Put, PutWithTtl
from raftudp.core.store.keys.commands import (
    Compare,
    DeletePrefix,
    DeleteRange,
    GrantLease,
    KeepLease,
    PutKey,
    Relation,
    Target,
    Txn,
)
from tests.suites.integration.replicas import execute
from tests.suites.performance.figures import ROOT, Spread, table
from tests.suites.performance.measuring import in_turn, parser_for, processor_s, tell
from tests.suites.performance.sides import TIMEOUT_S, Raftudp

NAME = "ss-0"
KEYS = [b"key/%06d" % number for number in range(1000)]
VALUE = b"v" * 64
LEASE, TTL_MS = 1, 3_600_000
ALL_EXIST = Compare(b"k", b"l", Target.VERSION, Relation.GREATER, 0)
LOGS: dict[str, tuple[int, Callable[[bytes], ClientOperation]]] = {
    "put": (5000, lambda key: Put(key, VALUE)),
    "empty-put": (5000, lambda key: Put(key, b"")),
    "large-put": (100, lambda key: Put(key[:-1], VALUE * 300)),
    "ttl": (1000, lambda key: PutWithTtl(key, VALUE, TTL_MS, None, None)),
    "lease": (1000, lambda key: Txn((), (PutKey(key, VALUE, LEASE),))),
    "renewal": (1000, lambda _: KeepLease(LEASE)),
    "prefix": (100, DeletePrefix),
    "100-puts": (20, lambda _: Txn((), tuple(PutKey(key, b"", LEASE) for key in KEYS[:100]))),
    "100-deletes": (20, lambda _: Txn((), tuple(map(DeleteRange, KEYS[:100])))),
    "range-comparison": (20, lambda key: Txn((ALL_EXIST,), (PutKey(key, VALUE),))),
}
"""For each log: the commands between two looks at the directory, and the command for a key."""


def _fill(side: Raftudp, log: str) -> None:
    """Write until the first snapshot. Keep the directory as it would be just before that."""
    (step, make), data = LOGS[log], side.directory / f"data-{NAME}"
    commands = (make(KEYS[number % len(KEYS)]) for number in count())
    with side.cluster.client(timeout=TIMEOUT_S) as client:
        execute(client, [GrantLease(LEASE, TTL_MS), *(Put(key, VALUE) for key in KEYS)])
        while not any(data.glob("snapshot-*")):
            execute(client, islice(commands, step))
    side.cluster.kill(NAME)
    # The whole log stays until the second snapshot.
    shutil.copytree(data, side.directory / "kept", ignore=shutil.ignore_patterns("*snapshot-*"))


def _restart_s(side: Raftudp) -> float:
    shutil.rmtree(data := side.directory / f"data-{NAME}")
    shutil.copytree(side.directory / "kept", data)
    side.cluster.start(NAME)
    with side.cluster.client(timeout=TIMEOUT_S) as client:
        assert client.leases() == [LEASE]
    used_s = processor_s(side.processes())
    side.cluster.kill(NAME)
    return used_s


def _row(log: str, sources: list[Path], rounds: int) -> list[str]:
    with ExitStack() as stack:
        times_s: dict[Raftudp, list[float]] = {}
        for source in sources:
            side = stack.enter_context(Raftudp(on_disk=True, replicas=1, source=source))
            _fill(side, log)
            times_s[side] = []
        for _, side in in_turn(rounds, [*times_s]):
            times_s[side].append(_restart_s(side))
    tell(f"measured: {log}")
    return [log, *(Spread.of(values).text(1) for values in times_s.values())]


if __name__ == "__main__":
    parser = parser_for(__doc__)
    parser.add_argument("--logs", nargs="+", choices=LOGS, default=LOGS)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--beside", type=Path, help="the sources of another version")
    given = parser.parse_args()
    if given.rounds < 1:
        parser.error("--rounds must be at least 1")
    folders = [ROOT, *filter(None, [given.beside])]
    rows = [_row(log, folders, given.rounds) for log in given.logs]
    print(table(["log", *(f"{folder.name}, s" for folder in folders)], rows))
