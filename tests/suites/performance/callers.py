"""Python programs with blocking clients. Runs one round on one system, and prints its figure.

It also runs with the previous release. Each client imports its own library, so that the others
need not be installed.
"""

import json
import multiprocessing
import os
import signal
import sys
import time
from argparse import Namespace
from base64 import b64encode
from bisect import bisect
from collections.abc import Iterable, Iterator
from concurrent.futures import ProcessPoolExecutor
from contextlib import closing, contextmanager, suppress
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException
from itertools import chain, pairwise
from pathlib import Path
from statistics import fmean
from typing import Any, NamedTuple

from tests.suites.performance.measuring import parser_for

FORK = multiprocessing.get_context("fork")
TIMEOUT_S = 60
WARM_UP_S = 0.15
WARM_UP_CALLS = 10
CALLS_PER_S = 200
"""Under loss, a round has at least so many calls for each of its seconds, to meet enough losses."""
ATTEMPT_S = 0.05
"""A follower of etcd forwards a write to the dead leader, and would wait seconds for its result."""
shared = Namespace()
"""The callers inherit this, because a barrier can't be sent to a process."""


class RaftudpClient:
    def __init__(self, options: Namespace) -> None:
        from raftudp import Client

        self._client = Client(options.servers, key_file=options.key_file, timeout=TIMEOUT_S)
        self.put = self._client.put
        self.close = self._client.close

    def get(self, key: str) -> bytes | None:
        item = self._client.get(key)
        return None if item is None else item.value

    @contextmanager
    def lock(self, name: str) -> Iterator[int]:
        """Yields the fencing token."""
        with self._client.lock(name) as held:
            yield held.token


class EtcdClient:
    """A gRPC connection of its own."""

    def __init__(self, options: Namespace) -> None:
        import grpc

        from raftudp.gateways.etcd.protocol.messages import pb

        settings = [("grpc.use_local_subchannel_pool", 1), ("grpc.enable_http_proxy", 0)]
        channel = grpc.insecure_channel(options.servers, settings)
        self._put = channel.unary_unary("/etcdserverpb.KV/Put")
        self._range = channel.unary_unary("/etcdserverpb.KV/Range")
        self._messages = pb
        self.close = channel.close

    def put(self, key: str, value: bytes) -> None:
        request = self._messages.PutRequest(key=key.encode(), value=value)
        self._put(request.SerializeToString(), timeout=TIMEOUT_S, wait_for_ready=True)

    def get(self, key: str) -> bytes | None:
        request = self._messages.RangeRequest(key=key.encode())
        answer = self._range(request.SerializeToString(), timeout=TIMEOUT_S, wait_for_ready=True)
        items = self._messages.RangeResponse.FromString(answer).kvs
        return items[0].value if items else None


class EtcdJsonClient:
    """etcd's JSON API. All locks share one lease, which outlasts the round."""

    def __init__(self, options: Namespace) -> None:
        self._connection = HTTPConnection(options.servers, timeout=TIMEOUT_S)
        self._lease = call_etcd(self._connection, "lease/grant", TTL=2 * TIMEOUT_S)["ID"]
        self.close = self._connection.close

    @contextmanager
    def lock(self, name: str) -> Iterator[int]:
        encoded = b64encode(name.encode()).decode()
        held = call_etcd(self._connection, "lock/lock", name=encoded, lease=self._lease)
        yield int(held["header"]["revision"])
        call_etcd(self._connection, "lock/unlock", key=held["key"])

    def put(self, key: str, value: bytes) -> None:
        """Tries again and again, each time on a new connection."""
        fields = {"key": b64encode(key.encode()).decode(), "value": b64encode(value).decode()}
        while True:
            connection = HTTPConnection(self._connection.host, self._connection.port, ATTEMPT_S)
            with suppress(OSError, HTTPException), closing(connection):
                call_etcd(connection, "kv/put", **fields)
                return
            time.sleep(ATTEMPT_S / 10)


def call_etcd(connection: HTTPConnection, path: str, **fields: object) -> Any:
    connection.request("POST", f"/v3/{path}", json.dumps(fields).encode())
    response = connection.getresponse()
    answer = response.read()
    if response.status != HTTPStatus.OK:
        raise HTTPException(f"etcd refused {path}: {answer!r}")
    return json.loads(answer)


CLIENTS: dict[str, Any] = {
    "raftudp": RaftudpClient,
    "etcd": EtcdClient,
    "etcd-json": EtcdJsonClient,
}


class Turn(NamedTuple):
    """A moment at which a caller held a lock."""

    time_s: float
    token: int


def tokens_rise(turns: Iterable[Turn]) -> bool:
    return all(earlier.token < later.token for earlier, later in pairwise(sorted(turns)))


def rate_per_s(turns: Iterable[Turn], start_s: float, end_s: float) -> float:
    """From the last turn before this time to the first after it, so that no turn counts in part."""
    times_s = sorted(turn.time_s for turn in turns)
    first = bisect(times_s, start_s) - 1
    last = bisect(times_s, end_s)
    return (last - first) / (times_s[last] - times_s[first])


def locks_per_s(options: Namespace) -> float:
    """Each caller is a process with its own client. All have the same monotonic clock."""

    def set_start() -> None:
        shared.start_s.value = time.monotonic() + WARM_UP_S

    shared.name = f"round-{os.getpid()}"
    shared.start_s = FORK.RawValue("d")
    shared.barrier = FORK.Barrier(options.count, set_start, TIMEOUT_S)
    # This imports the library once, instead of in each process.
    with closing(CLIENTS[options.client](options)) as client:
        turns = [_take_turn(client)]
    with ProcessPoolExecutor(options.count, FORK) as pool:
        turns += chain(*pool.map(_take_turns, [options] * options.count))

    if not tokens_rise(turns):
        sys.exit("a holder's token was not above that of the holder before it")

    start_s = shared.start_s.value
    return rate_per_s(turns, start_s, start_s + options.seconds)


def _take_turns(options: Namespace) -> list[Turn]:
    with closing(CLIENTS[options.client](options)) as client:
        turns = [_take_turn(client)]
        shared.barrier.wait()

        end_s = shared.start_s.value + options.seconds
        while turns[-1].time_s <= end_s:
            turns.append(_take_turn(client))
        return turns


def _take_turn(client: Any) -> Turn:
    with client.lock(shared.name) as token:
        return Turn(time.monotonic(), token)


def calls_per_s(options: Namespace) -> float:
    """One caller writes a key and reads it back, again and again. Both calls count."""
    with closing(CLIENTS[options.client](options)) as client:
        for _ in range(WARM_UP_CALLS):
            _write_and_read(client, options.value_bytes)

        calls = 0
        began_s = time.monotonic()
        while (took_s := time.monotonic() - began_s) < options.seconds:
            _write_and_read(client, options.value_bytes)
            calls += 2
        return calls / took_s


def _write_and_read(client: Any, value_bytes: int) -> None:
    value = os.urandom(value_bytes)
    client.put("key", value)
    if client.get("key") != value:
        sys.exit("a read did not return the value that was just written")


def slowest_writes_ms(options: Namespace) -> float:
    """The mean of the slowest 2%. A percentile would jump, because few writes meet a loss."""
    value = b"v" * options.value_bytes
    times_s: list[float] = []
    with closing(CLIENTS[options.client](options)) as client:
        for _ in range(WARM_UP_CALLS):
            client.put("key", value)

        end_s = time.monotonic() + options.seconds
        while time.monotonic() < end_s or len(times_s) < CALLS_PER_S * options.seconds:
            began_s = time.monotonic()
            client.put("key", value)
            times_s.append(time.monotonic() - began_s)

    times_s.sort()
    return fmean(times_s[len(times_s) * 98 // 100 :]) * 1e3


def failover_ms(options: Namespace) -> float:
    """From `kill -9` of the leader to the next acknowledged write."""
    with closing(CLIENTS[options.client](options)) as client:
        for _ in range(WARM_UP_CALLS):
            client.put("key", b"before")

        began_s = time.monotonic()
        os.kill(options.leader, signal.SIGKILL)
        client.put("key", b"after")
        return (time.monotonic() - began_s) * 1e3


def main() -> None:
    loads = {
        "calls": calls_per_s,
        "lock": locks_per_s,
        "slowest": slowest_writes_ms,
        "failover": failover_ms,
    }
    parser = parser_for(__doc__)
    parser.add_argument("load", choices=loads)
    parser.add_argument("--client", choices=CLIENTS, required=True)
    parser.add_argument("--servers", required=True)
    parser.add_argument("--key-file", type=Path)
    parser.add_argument("--seconds", type=float, default=2)
    parser.add_argument("--count", type=int, default=1, help="of callers")
    parser.add_argument("--value-bytes", type=int, default=64)
    parser.add_argument("--leader", type=int, help="its process ID")
    options = parser.parse_args()
    print(loads[options.load](options))


if __name__ == "__main__":
    main()
