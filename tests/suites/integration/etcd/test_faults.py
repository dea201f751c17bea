"""etcd's guarantees hold through two servers while replicas and servers fail."""

import itertools
import random
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path

import grpc
import pytest

from raftudp import LocalCluster, RaftudpError
from raftudp.simulation.checks.history import CompareArgument, History, OperationKind, Recorded
from raftudp.simulation.checks.linearizability import SearchResult, check
from tests.suites.fork_server import StartedProcess
from tests.suites.integration.etcd.clients import Grpc
from tests.suites.integration.etcd.servers import OPEN, etcdctl_command, server_process, tcp_ports
from tests.suites.integration.http_gateway.callers import until

KEYS = [b"history/%d" % number for number in range(4)]
OPTIONS = (*OPEN, "--timeout", "1", "--log-level", "warning")
REFUSED = "etcdserver: no leader"
"""raftudp says this only of a write that will never be executed."""


class Faults:
    """A cluster with two servers, and what can go wrong with them."""

    def __init__(self, cluster: LocalCluster, stack: ExitStack) -> None:
        self._cluster = cluster
        self._stack = stack
        self.ports = tcp_ports(2)
        self._servers = [self._start(port) for port in self.ports]

    def _start(self, port: int) -> StartedProcess:
        return self._stack.enter_context(server_process(self._cluster, port, *OPTIONS))

    def cause_all(self, progress: Callable[[], int], step: int) -> None:
        """Each fault lasts until the clients have made some progress."""

        def go_on() -> None:
            goal = progress() + step
            until(lambda: progress() >= goal)

        cluster = self._cluster
        go_on()
        cluster.wipe(cluster.leader())
        go_on()
        cluster.wait_until_ready()
        paused = cluster.leader()
        cluster.pause(paused)
        go_on()
        cluster.resume(paused)
        cluster.wait_until_ready()
        with suppress(RaftudpError):  # many containers do not permit it
            cluster.partition(cluster.leader())
            go_on()
            cluster.heal()
        followers = set(cluster.names) - {cluster.leader()}
        for name in followers:
            cluster.pause(name)
        time.sleep(1.5)  # writes end with an unknown outcome
        for name in followers:
            cluster.resume(name)
        for number, port in enumerate(self.ports):
            go_on()
            self._servers[number].kill()
            self._servers[number].wait()
            self._servers[number] = self._start(port)
        go_on()
        cluster.wait_until_ready()


@pytest.fixture
def faults(local: LocalCluster) -> Iterator[Faults]:
    with ExitStack() as stack:
        yield Faults(local, stack)


@contextmanager
def repeating(*works: Callable[[], None]) -> Iterator[None]:
    """Call each function again and again in a thread of its own, during a block."""
    ended = threading.Event()

    def repeat(work: Callable[[], None]) -> None:
        while not ended.is_set():
            work()

    with ThreadPoolExecutor(len(works)) as pool:
        futures = [pool.submit(repeat, work) for work in works]
        try:
            yield
        finally:
            ended.set()
            for future in futures:
                future.result()


class Process:
    """Sends random operations to one server after the other, and records them."""

    def __init__(self, number: int, clients: list[Grpc]) -> None:
        self._number = number
        self._clients = clients
        self._random = random.Random(number)
        self._values = (b"%d-%d" % (number, count) for count in itertools.count())
        self._seen: dict[bytes, bytes | None] = {}
        self.history = History()
        self.revisions: list[tuple[int, int, int]] = []
        """Start, end and revision of each operation that was answered."""
        self.puts: set[tuple[bytes, int]] = set()

    def step(self) -> None:
        key = self._random.choice(KEYS)
        value = next(self._values)
        kind = self._random.choices(list(OperationKind), (4, 3, 1, 3))[0]
        compare = CompareArgument(self._seen.get(key), value)
        argument = {OperationKind.WRITE: value, OperationKind.COMPARE: compare}.get(kind)
        began = time.monotonic_ns()
        number = self.history.invoke(self._number, kind, key, argument, began)
        try:
            response, result = self._send(self._random.choice(self._clients), kind, key, compare)
        except grpc.RpcError as error:
            if error.code() is not grpc.StatusCode.UNAVAILABLE:
                raise
            if error.details() == REFUSED:
                self.history.refuse(number, time.monotonic_ns())
            time.sleep(0.1)  # each unknown outcome makes the check slower
            return
        self.history.complete(number, result, time.monotonic_ns())
        self.revisions.append((began, time.monotonic_ns(), response.header.revision))
        if argument is not None and result:
            self.puts.add((value, response.header.revision))
        time.sleep(0.005)

    def _send(
        self, client: Grpc, kind: OperationKind, key: bytes, change: CompareArgument
    ) -> tuple[object, bytes | bool | None]:
        if kind is OperationKind.READ:
            response = client("Range", key=key)
            self._seen[key] = response.kvs[0].value if response.kvs else None
            return response, self._seen[key]
        if kind is OperationKind.WRITE:
            return client("Put", key=key, value=change.new), True
        if kind is OperationKind.DELETE:
            response = client("DeleteRange", key=key)
            return response, response.deleted == 1
        expected = {"target": "VALUE", "value": change.expected} if change.expected else {}
        put = {"request_put": {"key": key, "value": change.new}}
        response = client("Txn", compare=[{"key": key, **expected}], success=[put])
        return response, response.succeeded


class Watcher:
    """Watches all keys. After a failure, it continues at the other server."""

    def __init__(self, clients: list[Grpc], start: int) -> None:
        self._clients = itertools.cycle(clients)
        self._start = start
        self.events: list[tuple[bytes, int]] = []

    def run(self) -> None:
        while not self.events or self.events[-1][0] != b"end":
            start = self.events[-1][1] + 1 if self.events else self._start
            request = {"key": b"history/", "range_end": b"history0", "start_revision": start}
            with suppress(grpc.RpcError), next(self._clients).stream("Watch") as stream:
                stream.send(create_request=request)
                while not self.events or self.events[-1][0] != b"end":
                    self.events += [(one.kv.value, one.kv.mod_revision) for one in stream.events(1)]
            time.sleep(0.05)


def first_revision(client: Grpc) -> int:
    """Write a key until the server does it within its short timeout, and return the revision."""
    revisions: list[int] = []

    def is_written() -> bool:
        with suppress(grpc.RpcError):
            revisions.append(client("Put", key=b"start").header.revision)
        return bool(revisions)

    until(is_written)
    return revisions[0]


def assert_revisions_never_fall(answered: list[tuple[int, int, int]]) -> None:
    """An operation that began after another one ended has no lower revision."""
    moments = [(began, False, revision) for began, _, revision in answered]
    moments += [(ended, True, revision) for _, ended, revision in answered]
    highest = 0
    for _, is_end, revision in sorted(moments):
        if is_end:
            highest = max(highest, revision)
        else:
            assert revision >= highest


@pytest.mark.timeout(400)
def test_histories_are_linearizable(faults: Faults) -> None:
    """Also, revisions never fall, and a watch gets each acknowledged put once and in order."""
    with ExitStack() as stack:
        clients = [stack.enter_context(Grpc(port)) for port in faults.ports]
        watcher = Watcher(clients, first_revision(clients[0]))
        watching = threading.Thread(target=watcher.run, daemon=True)
        watching.start()
        processes = [Process(number, clients) for number in range(6)]
        with repeating(*(process.step for process in processes)):
            faults.cause_all(lambda: sum(len(one.revisions) for one in processes), 200)
        until(lambda: clients[0].error("Put", key=b"history/end", value=b"end") is None)
        until(lambda: not watching.is_alive())

    operations: list[Recorded] = [one for each in processes for one in each.history.operations()]
    verdict = check(operations)
    assert verdict.answer is SearchResult.LINEARIZABLE, verdict.explanations
    assert any(one.returned is None for one in operations), "some outcomes were unknown"
    assert_revisions_never_fall([one for each in processes for one in each.revisions])
    revisions = [revision for _, revision in watcher.events]
    assert revisions == sorted(set(revisions))
    assert {one for each in processes for one in each.puts} <= set(watcher.events)


@pytest.mark.timeout(400)
def test_etcdctl_lock_never_has_two_holders(faults: Faults, tmp_path: Path) -> None:
    """Each holder writes two lines. They are never apart, and the fencing tokens rise. Two of the
    callers use the service Lock.
    """
    record = tmp_path / "holders"
    record.touch()
    line = f"echo $ETCD_LOCK_REV $ETCD_LOCK_KEY >> {record}"
    # An etcdctl that fails may leave its key, until its lease ends.
    words = ("lock", "--ttl=10", "mutex", "--", "sh", "-c", f"{line}; sleep 0.05; {line}")
    command = etcdctl_command(faults.ports, *words)
    hold = partial(subprocess.run, command, capture_output=True, timeout=120)

    def hold_by_service(port: int) -> None:
        with Grpc(port) as client, suppress(grpc.RpcError):
            lease = client("LeaseGrant", TTL=600).ID  # nobody renews it
            try:
                held = client("Lock", name=b"mutex", lease=lease)
                for _ in range(2):
                    with record.open("a") as file:
                        file.write(f"{held.header.revision} service\n")
                    time.sleep(0.02)
                client("Unlock", key=held.key)
            finally:
                ended = (None, "etcdserver: requested lease not found")
                until(lambda: client.error("LeaseRevoke", ID=lease) in ended)
        time.sleep(0.02)

    with repeating(hold, hold, hold, *(partial(hold_by_service, port) for port in faults.ports)):
        faults.cause_all(lambda: record.read_text().count("\n"), 6)

    lines = record.read_text().splitlines()
    assert lines[::2] == lines[1::2]
    assert {line.endswith("service") for line in lines} == {True, False}
    tokens = [int(line.split()[0]) for line in lines[::2]]
    assert tokens == sorted(set(tokens))
