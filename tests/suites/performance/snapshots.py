"""Measures how long a snapshot blocks the event loop, and what it costs.

Fills a store, creates a snapshot while the store applies writes, and loads the pieces into another
store. Prints the longest and the total time for each kind of step.

    python -m tests.suites.performance.snapshots --keys 1000000
    python -m tests.suites.performance.snapshots --keys 100000 --sessions 10000 --results 100
"""

from __future__ import annotations

import argparse
import contextlib
import gc
import hashlib
import platform
import random
from collections import defaultdict
from collections.abc import Iterator
from time import perf_counter, thread_time

from raftudp.core.consensus.inputs import Input, SnapshotArrived
from raftudp.core.consensus.outputs import PieceReceived, PieceToSend
from raftudp.core.consensus.replication_messages import InstallSnapshot
from raftudp.core.consensus.vocabulary import (
    Entry,
    EntryKind,
    Member,
    Membership,
    ServerId,
    SnapshotHead,
)
from raftudp.core.store.commands import Command, OpenSession, Put
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.formats.encoding import cbor
from raftudp.formats.encoding.records import decode_command, encode_command
from raftudp.limits import ITERATION_SHARE_WORK
from raftudp.server.replica.snapshots.snapshot_steps import IncomingSnapshots, OutgoingSnapshots
from tests.suites.performance.measuring import parser_for, resident_bytes

INSTANCE_ID = b"i" * 16
LEADER = ServerId("ss-0", INSTANCE_ID)
MEMBERSHIP = Membership((Member("ss-0", "127.0.0.1:1", INSTANCE_ID),))
MIB = 1024 * 1024
PIECE_BYTES = 1_300
RUN_PIECES = 48


class Stopwatch:
    """The longest and the total time of each kind of step in milliseconds.

    There are values by the clock and by CPU time. CPU time leaves out other programs on a busy
    machine.
    """

    def __init__(self) -> None:
        self._times: defaultdict[str, list[tuple[float, float]]] = defaultdict(list)

    @contextlib.contextmanager
    def step(self, kind: str) -> Iterator[None]:
        begun, begun_cpu = perf_counter(), thread_time()
        yield
        cpu = (thread_time() - begun_cpu) * 1_000
        self._times[kind].append(((perf_counter() - begun) * 1_000, cpu))

    def report(self) -> None:
        heads = ("times", "longest ms", "total ms", "longest CPU", "total CPU")
        print(f"{'step':<28}" + "".join(f"{head:>12}" for head in heads))
        for kind, times in self._times.items():
            columns = [
                column for each in zip(*times, strict=True) for column in (max(each), sum(each))
            ]
            print(f"{kind:<28}{len(times):>12}" + "".join(f"{value:>12.2f}" for value in columns))


class Writer:
    """Applies writes of random keys, from several sessions in turn."""

    def __init__(self, machine: ReplicatedState, options: argparse.Namespace) -> None:
        self._machine = machine
        self._options = options
        self._random = random.Random(1)
        self._opened: list[tuple[bytes, int]] = []
        self._writes = 0
        for _ in range(options.sessions):
            client = self._random.randbytes(16)
            self._apply(Command(client, 0, 0, 0, OpenSession()))
            self._opened.append((client, machine.last_applied))
        self._value = self._random.randbytes(options.value_bytes)

    def fill(self) -> None:
        order = list(range(self._options.keys))
        self._random.shuffle(order)
        for number in order:
            self._write(number)

    def write(self) -> None:
        self._write(self._random.randrange(self._options.keys))

    def _write(self, number: int) -> None:
        turn, place = divmod(self._writes, len(self._opened))
        self._writes += 1
        client, opened_at = self._opened[place]
        first_incomplete = max(1, turn + 2 - self._options.results)
        digest = hashlib.blake2b(number.to_bytes(8)).digest()
        key = digest[: self._options.key_bytes]
        value = self._value[:-8] + number.to_bytes(8)
        self._apply(Command(client, opened_at, turn + 1, first_incomplete, Put(key, value)))

    def _apply(self, command: Command) -> None:
        machine = self._machine
        machine.apply_command(machine.last_applied + 1, 1, encode_command(command))


def collect(watch: Stopwatch, kind: str) -> None:
    gc.collect()
    with watch.step(kind):
        gc.collect()


def produce(
    outgoing: OutgoingSnapshots, writer: Writer, watch: Stopwatch, options: argparse.Namespace
) -> tuple[int, int]:
    """Create a snapshot while writes continue.

    Returns the number of pieces and the greatest number of copies.
    """
    pieces = kept = turn = 0
    while outgoing.is_producing:
        with watch.step("produce()"):
            produced = outgoing.produce()
        assert produced is not None
        pieces = -(-produced.size_bytes // PIECE_BYTES)
        for _ in range(options.writes_per_turn):
            with watch.step("write meanwhile"):
                writer.write()
        if outgoing._source is not None:
            kept = max(kept, outgoing._source._frozen.saved_count)
        turn += 1
        if turn == 50:
            collect(watch, "full collection, producing")
    return pieces, kept


def load(
    outgoing: OutgoingSnapshots, pieces: int, watch: Stopwatch, index: int, loss: float
) -> ReplicatedState:
    """Transfer all pieces, 32 runs at a time. Some runs are lost at first."""
    incoming = IncomingSnapshots(lambda: ReplicatedState(decode_command))
    chance = random.Random(2)
    news: list[Input] = []
    for turn, first in enumerate(range(0, pieces, 32 * RUN_PIECES)):
        numbers = range(first, min(first + 32 * RUN_PIECES, pieces), RUN_PIECES)
        for number in sorted(numbers, key=lambda _: chance.random() < loss):
            message = InstallSnapshot(1, 1, index, 1, number, 0, b"")
            with watch.step("fill()"):
                filled = outgoing.fill(PieceToSend(LEADER, message, 1, PIECE_BYTES, RUN_PIECES))
            assert filled is not None
            with watch.step("receive()"):
                incoming.receive(PieceReceived(LEADER, filled))
        while incoming.has_work:
            with watch.step("load()"):
                news += incoming.load(ITERATION_SHARE_WORK)[0]
        if turn == 20:
            collect(watch, "full collection, loading")
    assert isinstance(news[-1], SnapshotArrived)
    return incoming.take_state_machine()


def main() -> None:
    parser = parser_for(__doc__)
    parser.add_argument("--keys", type=int, default=1_000_000)
    parser.add_argument("--key-bytes", type=int, default=16, help="at most 64")
    parser.add_argument("--value-bytes", type=int, default=64, help="at least 8")
    parser.add_argument("--sessions", type=int, default=1)
    parser.add_argument("--results", type=int, default=1, help="kept for each session")
    parser.add_argument("--writes-per-turn", type=int, default=20)
    parser.add_argument(
        "--loss", type=float, default=0.05, help="share of runs that are lost and sent again"
    )
    options = parser.parse_args()

    watch = Stopwatch()
    collect(watch, "full collection, no store")
    # cbor2 imports modules at its first use
    cbor.encode(Entry(1, EntryKind.MEMBERSHIP, MEMBERSHIP))
    machine = ReplicatedState(decode_command)
    writer = Writer(machine, options)
    with watch.step("fill the store"):
        writer.fill()
    collect(watch, "full collection, store alone")
    for _ in range(10_000):
        with watch.step("write before"):
            writer.write()
    before_mib = resident_bytes() / MIB
    outgoing = OutgoingSnapshots(machine)
    head = SnapshotHead(machine.last_applied, 1, MEMBERSHIP, 1, 1, None)
    with watch.step("begin()"):
        outgoing.begin(head)
    pieces, kept = produce(outgoing, writer, watch, options)
    after_mib = resident_bytes() / MIB
    collect(watch, "full collection, produced")
    copy = load(outgoing, pieces, watch, head.index, options.loss)
    size_mib = outgoing.size_bytes / MIB
    with watch.step("release()"):
        outgoing.release()
    with watch.step("exchange()"):
        machine.swap(copy)
    incoming = IncomingSnapshots(lambda: ReplicatedState(decode_command))
    incoming.retire(copy)
    while incoming.has_retired:
        with watch.step("free_some()"):
            incoming.free_some()

    print(f"Python {platform.python_version()}, {vars(options)}")
    watch.report()
    print(f"{pieces} pieces, {size_mib:.1f} MiB; at most {kept} records and sessions kept aside")
    print(f"resident before {before_mib:.0f} MiB, once produced {after_mib:.0f} MiB")


if __name__ == "__main__":
    main()
