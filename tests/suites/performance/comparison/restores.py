"""Restore, backup, restart and catch-up, and the memory of a server with data.

Only one member of etcd is filled by writes. All other clusters get their data from its snapshot, or
from a backup of that data.
"""

import asyncio
import os
import shutil
import subprocess
import sys
import tempfile
import time
import zlib
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import partial
from hashlib import shake_128
from pathlib import Path
from typing import NamedTuple

from raftudp.errors import ClientError
from raftudp.gateways.etcd.protocol.messages import Proto, pb
from raftudp.limits import ETCD_OPERATIONS_MAXIMUM
from tests.suites.integration.replicas import clean_environment, time_s, until_timeout
from tests.suites.performance.comparison.group import Group, Pair, Values
from tests.suites.performance.etcd_members import etcd_program, find_leader
from tests.suites.performance.figures import ROOT
from tests.suites.performance.grpc_client import CallError, Connection, connect
from tests.suites.performance.measuring import (
    AbsentError,
    peak_bytes,
    resident_bytes,
)
from tests.suites.performance.release import released_source
from tests.suites.performance.sides import TIMEOUT_S, Etcd, Raftudp

PREFIX = b"/registry/pods/"
VALUE_BYTES = 250
PAGE_KEYS = 5_000
KEY_STRIDE = 1_000_003
"""A prime. Keys are not written in their order, because a real snapshot has them mixed too."""
POLL_S = 0.02
SHORT_POLL_S = 0.004
"""For a command that ends within a second."""
KEY_COUNT = 200_000


class TaskResult(NamedTuple):
    """Of one task on one side."""

    time_s: float
    elections: int
    command_bytes: int = 0


def key_of(number: int) -> bytes:
    return PREFIX + b"%016d" % number


def value_of(key: bytes) -> bytes:
    return shake_128(key).digest(VALUE_BYTES)


def checksum(pairs: Iterable[tuple[bytes, bytes]]) -> int:
    crc = 0
    for key, value in pairs:
        crc = zlib.crc32(key + value, crc)
    return crc


class ExpectedData:
    """What each cluster must have."""

    def __init__(self, keys: int) -> None:
        self.keys = keys
        self.last_key = key_of(keys - 1)
        self._checksum = checksum((key, value_of(key)) for key in map(key_of, range(keys)))

    def verify(self, pairs: Iterable[tuple[bytes, bytes]]) -> None:
        assert checksum(pairs) == self._checksum, "the cluster has other data"

    def transactions(self) -> Iterator[Proto]:
        for first in range(0, self.keys, ETCD_OPERATIONS_MAXIMUM):
            numbers = range(first, min(first + ETCD_OPERATIONS_MAXIMUM, self.keys))
            keys = (key_of(number * KEY_STRIDE % self.keys) for number in numbers)
            puts = [{"request_put": {"key": key, "value": value_of(key)}} for key in keys]
            yield pb.TxnRequest(success=puts)


def run_commands(*commands: Sequence[str], source: Path = ROOT, poll_s: float = POLL_S) -> int:
    """Run them at the same time. Returns the most memory of one. Raises AbsentError."""
    with ExitStack() as stack:
        log = stack.enter_context(tempfile.TemporaryFile("w+"))
        processes = []
        most_bytes = 0
        for words in commands:
            process = subprocess.Popen(
                words,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                cwd=source,
                env=clean_environment(),
                start_new_session=True,
            )
            processes.append(stack.enter_context(process))
            stack.callback(process.kill)
        # The figure of `wait4` would include the memory of this process, from before `exec`.
        for _ in until_timeout(poll_s, TIMEOUT_S):
            if not (running := [one.pid for one in processes if one.poll() is None]):
                break
            most_bytes = max(most_bytes, *map(peak_bytes, running))
        if any(one.poll() != 0 for one in processes):
            log.seek(0)
            raise AbsentError(f"a command failed, or took too long: {log.read().strip()[-300:]}")
        return most_bytes


def begin_task() -> float:
    """The time at which a task begins. It must not wait for the files of the previous one."""
    os.sync()
    return time.monotonic()


class RaftudpSide(Raftudp):
    """Its replicas start with the restore."""

    def __init__(self, data: ExpectedData, source: Path = ROOT) -> None:
        super().__init__(on_disk=True, source=source)
        self._data = data
        self._term = 0

    def start(self) -> None:
        pass

    def restore(self, file: Path) -> TaskResult:
        cluster = self.cluster
        began_s = begin_task()
        for name in cluster.names:
            cluster.start(name)
        command_bytes = self._run_command("restore", str(file), f"--marker={cluster.marker_file}")
        return self._result_when_serving(began_s, command_bytes)

    def back_up(self, file: Path) -> TaskResult:
        began_s = begin_task()
        command_bytes = self._run_command("backup", str(file))
        return TaskResult(time.monotonic() - began_s, self._count_new_terms(), command_bytes)

    def restart(self) -> TaskResult:
        self.cluster.end()
        began_s = begin_task()
        for name in self.cluster.names:
            self.cluster.start(name)
        return self._result_when_serving(began_s)

    def catch_up(self) -> TaskResult:
        begin_task()
        cluster = self.cluster
        with cluster.client() as client:
            follower = min(set(cluster.names) - {cluster.leader(client)})
        cluster.kill(follower)
        shutil.rmtree(cluster.directory / f"data-{follower}")
        cluster.start(follower)
        for _ in until_timeout(timeout_s=TIMEOUT_S):
            if event := cluster.became_voter(follower):
                return TaskResult(
                    time_s(event) - cluster.started_s[follower], self._count_new_terms()
                )
        raise AbsentError("the empty replica did not catch up in time")

    def _run_command(self, *words: str) -> int:
        where = (f"--servers={self.cluster.servers}", f"--key-file={self.cluster.key_file}")
        return run_commands([sys.executable, "-m", "raftudp", *words, *where], source=self.source)

    def _result_when_serving(self, began_s: float, command_bytes: int = 0) -> TaskResult:
        for _ in until_timeout(POLL_S, TIMEOUT_S):
            with suppress(ClientError), self.cluster.client() as client:
                assert client.get(self._data.last_key, timeout=1) is not None
                break
        time_s = time.monotonic() - began_s
        with self.cluster.client(timeout=60) as client:
            self._data.verify((item.key, item.value) for item in client.list(PREFIX))
        return TaskResult(time_s, self._count_new_terms(), command_bytes)

    def _count_new_terms(self) -> int:
        cluster = self.cluster
        terms = {line["term"] for name in cluster.names for line in cluster.lines(name, "timeout")}
        before = self._term
        self._term = len(terms)
        return self._term - before


class EtcdSide(Etcd):
    """The same tasks with etcd."""

    def __init__(self, data: ExpectedData, members: int = 3) -> None:
        super().__init__(members)
        self._data = data
        self._term = 1

    def start(self) -> None:
        pass

    def fill(self) -> None:
        self._start_members()
        asyncio.run(write_transactions(find_leader(self._clients), self._data.transactions()))

    def restore(self, file: Path) -> TaskResult:
        tool = shutil.which("etcdutl") or etcd_program("etcdctl")
        restore_flags = ("--name", "--data-dir", "--initial-")
        options = [
            [word for word in self.member_command(place) if word.startswith(restore_flags)]
            for place in range(len(self._clients))
        ]
        began_s = begin_task()
        command_bytes = run_commands(
            *([tool, "snapshot", "restore", str(file), *each] for each in options)
        )
        self._start_members()
        return self._result_when_serving(began_s, command_bytes)

    def back_up(self, file: Path) -> TaskResult:
        leader = f"--endpoints={find_leader(self._clients)}"
        began_s = begin_task()
        command_bytes = run_commands(
            [etcd_program("etcdctl"), leader, "snapshot", "save", str(file)]
        )
        return TaskResult(time.monotonic() - began_s, self._count_new_terms(), command_bytes)

    def restart(self) -> TaskResult:
        self.stop()
        began_s = begin_task()
        self._start_members()
        return self._result_when_serving(began_s)

    def catch_up(self) -> TaskResult:
        leader = find_leader(self._clients)
        place = next(place for place, one in enumerate(self._clients) if one != leader)
        member = self._read_last_key(self._clients[place]).header.member_id
        self._processes[place].kill()
        self._processes[place].wait()
        shutil.rmtree(self.directory / f"etcd-{place}")
        peer = f"--peer-urls=http://{self._peers[place]}"
        for words in (("remove", f"{member:x}"), ("add", f"n{place}", peer)):
            for _ in until_timeout(0.5):  # etcd refuses changes in its first seconds
                with suppress(AbsentError):
                    run_commands(
                        [etcd_program("etcdctl"), f"--endpoints={leader}", "member", *words]
                    )
                    break
        log = self.directory / "new-member.log"
        log.touch()
        options = ("--initial-cluster-state=existing", "--log-level=info", f"--log-outputs={log}")
        began_s = begin_task()
        self.start_member(place, *options)
        # It may open for clients only seconds later, which is no part of the catch-up.
        if not any("applied snapshot" in log.read_text() for _ in until_timeout(POLL_S, TIMEOUT_S)):
            raise AbsentError("the empty member of etcd did not catch up in time")
        time_s = time.monotonic() - began_s
        self._read_last_key(self._clients[place])
        return TaskResult(time_s, self._count_new_terms())

    def _start_members(self) -> None:
        for place in range(len(self._clients)):
            self.start_member(place)

    def _result_when_serving(self, began_s: float, command_bytes: int = 0) -> TaskResult:
        self._read_last_key(*self._clients)
        time_s = time.monotonic() - began_s
        self._data.verify(self._stored_pairs())
        return TaskResult(time_s, self._count_new_terms(), command_bytes)

    def _stored_pairs(self) -> Iterator[tuple[bytes, bytes]]:
        leader = find_leader(self._clients)
        for first in range(0, self._data.keys, PAGE_KEYS):
            request = pb.RangeRequest(key=key_of(first), range_end=key_of(first + PAGE_KEYS))
            page = asyncio.run(first_range_answer([leader], request))
            yield from ((one.key, one.value) for one in page.kvs)

    def _read_last_key(self, *addresses: str) -> Proto:
        request = pb.RangeRequest(key=self._data.last_key)
        answer = asyncio.run(first_range_answer(addresses, request))
        assert answer.kvs
        return answer

    def _count_new_terms(self) -> int:
        before = self._term
        self._term = self._read_last_key(*self._clients).header.raft_term
        return self._term - before


async def connection_to(address: str) -> closing[Connection]:
    return closing(await connect([int(address.rpartition(":")[2])], POLL_S))


async def write_transactions(address: str, transactions: Iterable[Proto]) -> None:
    remaining = iter(transactions)

    async def write(connection: Connection) -> None:
        for transaction in remaining:
            await connection.ask("KV/Txn", transaction)

    with await connection_to(address) as connection:
        await asyncio.gather(*(write(connection) for _ in range(8)))


async def first_range_answer(addresses: Sequence[str], request: Proto) -> Proto:
    """Ask these members of etcd for a range, until one of them answers."""

    async def ask(address: str) -> Proto:
        while True:
            with suppress(CallError), await connection_to(address) as connection:
                return await connection.ask("KV/Range", request)
            await asyncio.sleep(POLL_S)

    return await next(asyncio.as_completed(list(map(ask, addresses)), timeout=TIMEOUT_S))


def measure_all_tasks(
    side_class: type[RaftudpSide | EtcdSide], data: ExpectedData, snapshot: Path
) -> Values:
    """etcd's own backup is its snapshot, so it has one result for both kinds of restore."""
    backup = snapshot.with_name("backup")
    with side_class(data) as side:
        results = dict.fromkeys(("move", "restore"), side.restore(snapshot))
        results["backup"] = side.back_up(backup)
        results["restart"] = side.restart()
        values = {"server_bytes": max(map(resident_bytes, side.processes()))}
        results["catch_up"] = side.catch_up()
    if side_class is RaftudpSide:
        with RaftudpSide(data) as side:
            results["restore"] = side.restore(backup)
    backup.unlink()
    return values | values_of(results)


def measure_commands(source: Path, data: ExpectedData, snapshot: Path) -> Values:
    """The commands of the version in the folder `source`, without restart and catch-up."""
    backup = snapshot.with_name("backup")
    with RaftudpSide(data, source) as side:
        results = {"move": side.restore(snapshot), "backup": side.back_up(backup)}
    words = [sys.executable, "-m", "raftudp", "inspect", str(backup)]
    began_s = begin_task()
    command_bytes = run_commands(words, source=source, poll_s=SHORT_POLL_S)
    results["inspect"] = TaskResult(time.monotonic() - began_s, 0, command_bytes)
    with RaftudpSide(data, source) as side:
        results["restore"] = side.restore(backup)
    backup.unlink()
    return values_of(results)


def values_of(results: dict[str, TaskResult]) -> Values:
    return {
        f"{task}_{name}": value
        for task, result in results.items()
        for name, value in result._asdict().items()
    }


@contextmanager
def etcd_snapshot(scale: float) -> Iterator[tuple[ExpectedData, Path]]:
    data = ExpectedData(max(1, round(KEY_COUNT * scale)))
    with EtcdSide(data, members=1) as member:
        member.fill()
        snapshot = member.directory / "snapshot"
        member.back_up(snapshot)
        member.stop()
        yield data, snapshot


@contextmanager
def start_with_etcd(scale: float) -> Iterator[Pair]:
    with etcd_snapshot(scale) as (data, snapshot):
        ours = partial(measure_all_tasks, RaftudpSide, data, snapshot)
        theirs = partial(measure_all_tasks, EtcdSide, data, snapshot)
        yield Pair(ours, theirs)


@contextmanager
def start_with_release(scale: float) -> Iterator[Pair]:
    with released_source() as release, etcd_snapshot(scale) as (data, snapshot):
        ours = partial(measure_commands, ROOT, data, snapshot)
        theirs = partial(measure_commands, release, data, snapshot)
        yield Pair(ours, theirs)


GROUP = Group(start_with_etcd, {"restores": lambda side, _seconds: side()})
RELEASE_GROUP = Group(start_with_release, {"release-restores": lambda side, _seconds: side()})
