"""Restore, backup and restart, and the memory of a server with data.

Only one member of etcd is filled by writes. All other clusters get their data from its snapshot, or
from a backup of that data.
"""

import asyncio
import atexit
import os
import shutil
import subprocess
import sys
import tempfile
import time
import zlib
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack, closing, suppress
from functools import cache
from hashlib import shake_128
from pathlib import Path

from raftudp.errors import ClientError
from raftudp.gateways.etcd.protocol.messages import Proto, pb
from raftudp.limits import ETCD_OPERATIONS_MAXIMUM
from tests.suites.integration.replicas import clean_environment, until_timeout
from tests.suites.performance.etcd_members import etcd_program, find_leader
from tests.suites.performance.figures import ROOT
from tests.suites.performance.grpc_client import CallError, Connection, connect
from tests.suites.performance.measuring import (
    AbsentError,
    resident_bytes,
)
from tests.suites.performance.sides import TIMEOUT_S, Etcd, Raftudp

PREFIX = b"/registry/pods/"
VALUE_BYTES = 250
PAGE_KEYS = 5_000
KEY_STRIDE = 1_000_003
"""A prime. Keys are not written in their order, because a real snapshot has them mixed too."""
POLL_S = 0.02
KEY_COUNT = 200_000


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


def run_commands(*commands: Sequence[str], source: Path = ROOT) -> None:
    """Run them at the same time. Raises AbsentError."""
    with ExitStack() as stack:
        log = stack.enter_context(tempfile.TemporaryFile("w+"))
        processes = []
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

        if any(process.wait() for process in processes):
            log.seek(0)
            raise AbsentError(f"a command failed: {log.read().strip()[-300:]}")


def begin_task() -> float:
    """The time at which a task begins. It must not wait for the files of the previous one."""
    os.sync()
    return time.monotonic()


class RaftudpWithData(Raftudp):
    """It starts with the restore of a backup."""

    def __init__(self, keys: int, source: Path = ROOT) -> None:
        super().__init__(source)
        self._data = expected_data(keys)
        self.has_restarted = False

    def start(self) -> None:
        self.restore_s = self.restore(own_backup(self._data, self.source))

    def restore(self, file: Path) -> float:
        began_s = begin_task()
        self._start_replicas()
        self._run_command("restore", str(file), f"--marker={self.cluster.marker_file}")
        self._wait_until_serving()
        return time.monotonic() - began_s

    def back_up(self, file: Path) -> float:
        began_s = begin_task()
        self._run_command("backup", str(file))
        return time.monotonic() - began_s

    def restart(self) -> float:
        self.cluster.end()
        self.has_restarted = True

        began_s = begin_task()
        self._start_replicas()
        self._wait_until_serving()
        return time.monotonic() - began_s

    def verify(self) -> None:
        with self.cluster.client(timeout=60) as client:
            self._data.verify((item.key, item.value) for item in client.list(PREFIX))

    def _start_replicas(self) -> None:
        for name in self.cluster.names:
            self.cluster.start(name)

    def _run_command(self, *words: str) -> None:
        where = (f"--servers={self.cluster.servers}", f"--key-file={self.cluster.key_file}")
        run_commands([sys.executable, "-m", "raftudp", *words, *where], source=self.source)

    def _wait_until_serving(self) -> None:
        for _ in until_timeout(POLL_S, TIMEOUT_S):
            with suppress(ClientError), self.cluster.client() as client:
                assert client.get(self._data.last_key, timeout=1) is not None
                return
        raise AbsentError("the cluster did not serve in time")


class EtcdWithData(Etcd):
    """The same tasks with etcd, whose backup is its snapshot."""

    def __init__(self, keys: int, members: int = 3) -> None:
        super().__init__(members)
        self._data = expected_data(keys)
        self.has_restarted = False

    def start(self) -> None:
        file = etcd_snapshot(self._data)
        tool = shutil.which("etcdutl") or etcd_program("etcdctl")
        restore_flags = ("--name", "--data-dir", "--initial-")
        options = [
            [word for word in self.member_command(place) if word.startswith(restore_flags)]
            for place in range(len(self._clients))
        ]

        began_s = begin_task()
        run_commands(*([tool, "snapshot", "restore", str(file), *each] for each in options))
        self._start_until_serving()
        self.restore_s = time.monotonic() - began_s

    def fill(self) -> None:
        self.start_members()
        asyncio.run(write_transactions(find_leader(self._clients), self._data.transactions()))

    def back_up(self, file: Path) -> float:
        leader = f"--endpoints={find_leader(self._clients)}"
        began_s = begin_task()
        run_commands([etcd_program("etcdctl"), leader, "snapshot", "save", str(file)])
        return time.monotonic() - began_s

    def restart(self) -> float:
        self.stop()
        self.has_restarted = True

        began_s = begin_task()
        self._start_until_serving()
        return time.monotonic() - began_s

    def verify(self) -> None:
        self._data.verify(self._stored_pairs())

    def _start_until_serving(self) -> None:
        self.start_members()
        request = pb.RangeRequest(key=self._data.last_key)
        answer = asyncio.run(first_range_answer(self._clients, request))
        assert answer.kvs

    def _stored_pairs(self) -> Iterator[tuple[bytes, bytes]]:
        leader = find_leader(self._clients)
        for first in range(0, self._data.keys, PAGE_KEYS):
            request = pb.RangeRequest(key=key_of(first), range_end=key_of(first + PAGE_KEYS))
            page = asyncio.run(first_range_answer([leader], request))
            yield from ((one.key, one.value) for one in page.kvs)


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


@cache
def expected_data(keys: int) -> ExpectedData:
    return ExpectedData(keys)


def lasting_file() -> Path:
    """A path for a file that all rounds use."""
    directory = tempfile.mkdtemp(prefix="raftudp-benchmark-")
    atexit.register(shutil.rmtree, directory)
    return Path(directory, "backup")


@cache
def etcd_snapshot(data: ExpectedData) -> Path:
    file = lasting_file()
    with closing(EtcdWithData(data.keys, members=1)) as member:
        member.fill()
        member.back_up(file)
    return file


@cache
def own_backup(data: ExpectedData, source: Path) -> Path:
    file = lasting_file()
    with closing(RaftudpWithData(data.keys, source)) as side:
        side.restore(etcd_snapshot(data))
        side.back_up(file)
    return file


def memory_mb(side: RaftudpWithData | EtcdWithData, _seconds: float) -> float:
    """Of the largest server, after a restart and a read of all keys."""
    if not side.has_restarted:
        side.restart()

    side.verify()
    return max(map(resident_bytes, side.processes())) / 1e6
