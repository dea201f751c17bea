"""The operations of one caller, on raftudp and on etcd. Each yields its times, without an end."""

import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from itertools import cycle
from queue import SimpleQueue
from typing import Any

from raftudp import Client
from raftudp.gateways.etcd.protocol.messages import pb

TIMEOUT_S = 60
VALUE = b"v" * 64
PAUSE_S = 0.01
"""Before a change or a release, so that the other client waits for it."""


class RaftudpCaller:
    def __init__(self, place: dict[str, Any], key: str, stack: ExitStack) -> None:
        client = stack.enter_context(Client(**place, timeout=TIMEOUT_S))
        self.put = partial(client.put, key, VALUE)
        self.get = partial(client.get, key)
        self.watch = lambda: stack.enter_context(client.watch(key, exact=True))
        lock = client.lock(key, ttl=TIMEOUT_S)
        self.acquire = lock.acquire
        self.release = lock.release


class EtcdCaller:
    """A gRPC connection of its own to the leader."""

    def __init__(self, place: dict[str, Any], key: str, stack: ExitStack) -> None:
        import grpc

        options = [("grpc.use_local_subchannel_pool", 1), ("grpc.enable_http_proxy", 0)]
        self._channel = stack.enter_context(grpc.insecure_channel(place["leader"], options))
        self._key = key.encode()
        self._stack = stack
        self.put = self._call("etcdserverpb.KV/Put", pb.PutRequest(key=self._key, value=VALUE))
        self.get = self._call("etcdserverpb.KV/Range", pb.RangeRequest(key=self._key))
        granted = self._call("etcdserverpb.Lease/LeaseGrant", pb.LeaseGrantRequest(TTL=3_600))()
        lease = pb.LeaseGrantResponse.FromString(granted).ID
        self.acquire = self._call("v3lockpb.Lock/Lock", pb.LockRequest(name=self._key, lease=lease))
        own = pb.UnlockRequest(key=f"{key}/{lease:x}".encode())
        self.release = self._call("v3lockpb.Lock/Unlock", own)

    def _call(self, method: str, request: Any) -> Callable[[], bytes]:
        call = self._channel.unary_unary(f"/{method}")
        return partial(call, request.SerializeToString(), timeout=TIMEOUT_S, wait_for_ready=True)

    def watch(self) -> Iterator[object]:
        """As in raftudp, the first item shows that the watch has begun."""
        requests: SimpleQueue[bytes | None] = SimpleQueue()
        requests.put(pb.WatchRequest(create_request={"key": self._key}).SerializeToString())
        self._stack.callback(requests.put, None)
        return self._channel.stream_stream("/etcdserverpb.Watch/Watch")(iter(requests.get, None))


def _end_of(function: Callable[[], object]) -> float:
    function()
    return time.monotonic()


def _calls(function: Callable[[], object]) -> Iterator[float]:
    while True:
        began_s = time.monotonic()
        yield _end_of(function) - began_s


def _waits(*steps: tuple[Callable[[], object], Callable[[], object]]) -> Iterator[float]:
    """From the start of each cause to the end of the wait for it."""
    with ThreadPoolExecutor(1) as waiter:
        for cause, wait in cycle(steps):
            ended = waiter.submit(_end_of, wait)
            time.sleep(PAUSE_S)
            began_s = time.monotonic()
            cause()
            yield ended.result() - began_s


def _watch(one: Any, other: Any) -> Iterator[float]:
    changes = other.watch()
    next(changes)
    return _waits((one.put, partial(next, changes)))


def _lock(one: Any, other: Any) -> Iterator[float]:
    one.acquire()
    return _waits((one.release, other.acquire), (other.release, one.acquire))


CALLERS = {"raftudp": RaftudpCaller, "etcd": EtcdCaller}
OPERATIONS: dict[str, Callable[[Any, Any], Iterator[float]]] = {
    "put": lambda one, _: _calls(one.put),
    "get": lambda one, _: _calls(one.get),
    "watch": _watch,
    "lock": _lock,
}
