"""All loads. Each is one row of the results, and they run in this order."""

import sys
import time
from collections.abc import Callable, Sequence
from functools import partial
from statistics import median

from tests.suites.performance import watch_loads
from tests.suites.performance.api_loads import Generated
from tests.suites.performance.ethernet import packet_loss
from tests.suites.performance.http_load import http_load
from tests.suites.performance.links.measurements import (
    DistantEtcd,
    DistantRaftudp,
    slowest_writes_ms,
)
from tests.suites.performance.measuring import Throughput, processor_s
from tests.suites.performance.restores import KEY_COUNT, EtcdWithData, RaftudpWithData, memory_mb
from tests.suites.performance.rounds import RATE, Group, Load, Measure
from tests.suites.performance.sides import (
    KEY,
    VALUE,
    Etcd,
    Gateways,
    Raftudp,
    module_figures,
    output_of,
    run_module,
)
from tests.suites.performance.watch_loads import QUIET_S, Crowd

MS = " ms"
SECONDS = " s"


def _generated(
    kind: str, clients: int, value_bytes: int = 64
) -> Callable[[Raftudp | Etcd, float], Throughput]:
    """Each store gets the load from its own generator."""
    keys = min(10_000, 10_000_000 // value_bytes) if kind == "write" else 1
    on_etcd = Generated(kind, clients, value_bytes, keys)

    def measure(side: Raftudp | Etcd, seconds: float) -> Throughput:
        if isinstance(side, Etcd):
            if kind == "read":
                side.put_key_to_read(value_bytes)
            return on_etcd.throughput(side, seconds)

        words = [f"--kind={kind}", f"--clients={clients}", f"--value-bytes={value_bytes}"]
        words += [f"--keys={keys}", f"--seconds={seconds}"]
        before_s = processor_s(side.processes())
        calls, took_s = module_figures("load_generator", side.source, *side.where, *words)
        used_s = processor_s(side.processes()) - before_s
        return Throughput(calls / took_s, used_s / calls * 1e6)

    return measure


def _large(kind: str, clients: int, value_bytes: int) -> Measure:
    """Like `_generated`, but only the rate is published."""
    measure = _generated(kind, clients, value_bytes)
    return lambda side, seconds: measure(side, seconds).rate_per_s


def _python_caller(side: Raftudp | Etcd, seconds: float) -> float:
    words = ["calls", f"--client={side.system}", f"--seconds={seconds}"]
    return run_module("callers", side.source, *words, *side.where)


def _lock(count: int, side: Raftudp | Etcd, seconds: float) -> float:
    client = "etcd-json" if isinstance(side, Etcd) else side.system
    words = ["lock", f"--client={client}", f"--count={count}", f"--seconds={seconds}"]
    return run_module("callers", side.source, *words, *side.where)


def _under_loss(value_bytes: int, side: Raftudp | Etcd, seconds: float) -> float:
    words = ["slowest", f"--client={side.system}", f"--value-bytes={value_bytes}", *side.where]
    with packet_loss():
        return run_module("callers", side.source, *words, f"--seconds={seconds}")


def _mirrors(count: int, side: Raftudp | Etcd, seconds: float) -> float:
    if isinstance(side, Etcd):
        return watch_loads.processor_us(Crowd(count, connections=count), side, seconds)

    words = [f"--count={count}", f"--seconds={seconds}", *side.where]
    processes = map(str, side.processes())
    return run_module("mirror_load", side.source, *words, "--processes", *processes)


def _watch_loads(scale: float) -> Sequence[Load]:
    of_prefix = Crowd(1_000, connections=100).times(scale)
    of_keys = Crowd(200, connections=10, keys=10, writers=64).times(scale)
    of_kubernetes = Crowd(1, connections=1, writers=64, value=b"v" * 2_000, with_previous=True)
    over_http = Crowd(200, connections=200, is_http=True).times(scale)
    return (
        Load(
            "watch-flood",
            "events for 1,000 watches, from 1 writer",
            RATE,
            partial(watch_loads.flood_rate, of_prefix),
        ),
        Load(
            "watch-quiet",
            "time until 1,000 watches have a change after a pause",
            MS,
            partial(watch_loads.delay_ms, QUIET_S, of_prefix),
        ),
        Load(
            "watch-steps",
            "time until 1,000 watches have each of many changes",
            MS,
            partial(watch_loads.delay_ms, 0, of_prefix),
        ),
        Load(
            "watch-keys",
            "events for 200 watches of 10 keys, from 64 writers",
            RATE,
            partial(watch_loads.flood_rate, of_keys),
        ),
        Load(
            "watch-2kB",
            "events of 2 kB for 1 watch, from 64 writers",
            RATE,
            partial(watch_loads.flood_rate, of_kubernetes.times(scale)),
        ),
        Load(
            "watch-http",
            "time until 200 watches over HTTP have each of many changes",
            MS,
            partial(watch_loads.delay_ms, 0, over_http),
        ),
    )


def _failover(side: Raftudp | Etcd, _seconds: float) -> float:
    """It leaves the cluster incomplete, so it is the last load of its group."""
    if isinstance(side, Etcd):
        words = ["--client=etcd-json", f"--servers={side.follower()}"]
    else:
        words = ["--client=raftudp", *side.where]
    words.append(f"--leader={side.leader_process()}")
    return run_module("callers", side.source, "failover", *words)


def _command(side: Raftudp | Etcd, _seconds: float) -> float:
    """The median of three, because the first run fills the caches."""
    if isinstance(side, Etcd):
        words = side.etcdctl("get", KEY)
    else:
        words = [sys.executable, "-m", "raftudp", "get", KEY, *side.where]
        with side.cluster.client() as client:
            client.put(KEY, VALUE)

    times_ms = []
    for _ in range(3):
        began_s = time.monotonic()
        # The first run saves the bytecode of libraries, which tox does not compile.
        output_of(words, side.source, PYTHONDONTWRITEBYTECODE="")
        times_ms.append((time.monotonic() - began_s) * 1e3)
    return median(times_ms)


def groups(scale: float = 1) -> Sequence[Group]:
    """`scale` is a factor for the number of prepared keys, and for that of the watches."""
    keys = round(KEY_COUNT * scale)
    mirror_count = max(round(200 * scale), 1)
    return (
        Group(
            "Reads and writes",
            "Each store is used with its own protocol and load generator. A client has its own"
            " connection or socket, and one request at a time. The Python caller needs no load"
            " generator: it writes a key and reads it back, with raftudp's `Client` or with grpcio."
            " Both calls count.",
            Raftudp,
            Etcd,
            (
                Load("read-1", "reads from 1 client", RATE, _generated("read", 1)),
                Load("read-4", "reads from 4 clients", RATE, _generated("read", 4)),
                Load("read-64", "reads from 64 clients", RATE, _generated("read", 64)),
                Load("write-1", "writes from 1 client", RATE, _generated("write", 1)),
                Load("write-64", "writes from 64 clients", RATE, _generated("write", 64)),
                Load("write-1000", "writes from 1,000 clients", RATE, _generated("write", 1_000)),
                Load("python-1", "writes and reads from 1 Python caller", RATE, _python_caller),
            ),
        ),
        Group(
            "Large values",
            "The load generators are the same. The values of all written keys have 10 MB together.",
            Raftudp,
            Etcd,
            (
                Load("read-1MB", "reads of 1 MB from 2 clients", RATE, _large("read", 2, 10**6)),
                Load(
                    "write-4kB",
                    "writes of 4 kB from 16 clients",
                    RATE,
                    _large("write", 16, 4_000),
                ),
                Load(
                    "write-20kB",
                    "writes of 20 kB from 16 clients",
                    RATE,
                    _large("write", 16, 20_000),
                ),
                Load(
                    "write-1MB",
                    "writes of 1 MB from 4 clients",
                    RATE,
                    _large("write", 4, 10**6),
                ),
            ),
        ),
        Group(
            "Through a gateway",
            "The same program calls etcd, or one gateway in front of raftudp. Each caller has a"
            " connection. For etcd's API, the program is etcd's load generator. For HTTP, a small"
            " Python program calls the HTTP gateway, which checks a token, or etcd's JSON API.",
            Gateways,
            Etcd,
            (
                Load("api-read-1", "reads from 1 caller of etcd's API", RATE, Generated("read", 1)),
                Load(
                    "api-write-1", "writes from 1 caller of etcd's API", RATE, Generated("write", 1)
                ),
                Load(
                    "api-write-64",
                    "writes from 64 callers of etcd's API",
                    RATE,
                    Generated("write", 64),
                ),
                Load(
                    "http-read-1",
                    "reads from 1 caller over HTTP",
                    RATE,
                    partial(http_load, "read", 1),
                ),
                Load(
                    "http-write-32",
                    "writes from 32 callers over HTTP",
                    RATE,
                    partial(http_load, "write", 32),
                ),
            ),
        ),
        Group(
            "Watches",
            "A small Python program writes and watches through etcd's API, at etcd or at one"
            " gateway, and checks that each event arrives. The 1,000 watches have one prefix, and"
            " share 100 connections; the 200 watches of 10 keys share 10. A rate counts events"
            " while the writers write as fast as they can. A time lasts from one write until the"
            " last watch has it, and the next write follows at once, or after a pause of 0.2 s. The"
            " watch of 2 kB also gets previous values, as that of Kubernetes does.\n\n"
            "In the last row, each watch has its own connection: to the HTTP gateway, or to etcd's"
            " gRPC.",
            Gateways,
            Etcd,
            _watch_loads(scale),
        ),
        Group(
            "Mirrors",
            "200 Python clients mirror one prefix, and each write follows when all have the one"
            " before. etcd serves 200 watches with a connection each. The figure is the processor"
            " time of all three servers, divided by the number of events.",
            Raftudp,
            Etcd,
            (
                Load(
                    "mirrors",
                    "processor time for an event of 200 mirrors",
                    " µs",
                    partial(_mirrors, mirror_count),
                ),
            ),
        ),
        Group(
            "Locks, commands and failover",
            "A lock's rate counts empty `with` blocks. Each caller is a Python process with a"
            " blocking client, and each round checks that the fencing tokens rise. etcd is called"
            " through its service Lock, in JSON, with one lease for each caller.\n\n"
            "The command is `raftudp get` or `etcdctl get`. The pause lasts from `kill -9` of the"
            " leader to the next acknowledged write. It depends mostly on the election timeout,"
            " whose default is longer in etcd. etcd's caller tries again every 50 ms.",
            Raftudp,
            Etcd,
            (
                Load("lock-1", "a lock, taken by 1 caller", RATE, partial(_lock, 1)),
                Load(
                    "lock-8",
                    "a lock, taken by 8 callers in turn",
                    RATE,
                    partial(_lock, 8),
                ),
                Load("command", "time of a command that reads a key", MS, _command),
                Load("failover", "pause after the leader dies", MS, _failover),
            ),
        ),
        Group(
            "One caller under loss",
            "One Python caller writes, for etcd with grpcio. The network has no delay, and drops 1%"
            " of all packets at random, each on its own. A round has at least 400 writes, and gives"
            " the mean of the slowest 2%.",
            Raftudp,
            Etcd,
            (
                Load("loss-small", "slowest writes at 1% loss", MS, partial(_under_loss, 64)),
                Load(
                    "loss-20kB",
                    "slowest writes of 20 kB at 1% loss",
                    MS,
                    partial(_under_loss, 20_000),
                ),
            ),
        ),
        Group(
            "Lossy links",
            "16 Python clients write over emulated links with a round trip of 30 ms, 100 Mbit/s and"
            " 1% loss. A round gives the mean of the slowest 5%.",
            lambda _: DistantRaftudp(),
            DistantEtcd,
            (Load("distant", "slowest writes on long links with loss", MS, slowest_writes_ms),),
            runs_previous=False,
        ),
        Group(
            "Backup, restart and memory",
            "The store has 200,000 keys with values of 250 bytes. A restore begins with no running"
            " server, and a restart follows `kill -9` of all. Both end with the first successful"
            " read.\n\n"
            "The memory is that of the largest server, after the restart and a read of all keys."
            " etcd's includes mapped pages of its file, which the kernel can reclaim. raftudp keeps"
            " all data in memory, and under writes also a history of changes. Gateways take more.",
            partial(RaftudpWithData, keys),
            partial(EtcdWithData, keys),
            (
                Load("restore", "time of a restore", SECONDS, lambda side, _: side.restore_s),
                Load(
                    "backup",
                    "time of a backup",
                    SECONDS,
                    lambda side, _: side.back_up(side.directory / "backup"),
                ),
                Load(
                    "restart",
                    "time to restart all servers",
                    SECONDS,
                    lambda side, _: side.restart(),
                ),
                Load("memory", "memory of a server with 200,000 keys", " MB", memory_mb),
            ),
        ),
    )
