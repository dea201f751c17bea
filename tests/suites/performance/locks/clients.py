"""A lock and a watch of each system. A client keeps its connection for all calls.

raftudp's part also runs with the baseline release. Each class imports its own library, so that a
process loads only one.
"""

import json
from argparse import Namespace
from base64 import b64encode
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import lru_cache
from http import HTTPStatus
from http.client import HTTPConnection
from threading import Event
from typing import Any

from tests.suites.performance.job_queue.clients import TIMEOUT_S, TTL_S

type OnValue = Callable[[bytes], bool]
"""Returns whether the watch continues."""


class RaftudpClient:
    def __init__(self, options: Namespace) -> None:
        from raftudp import Client

        self._client = Client(options.servers, key_file=options.key_file, timeout=TIMEOUT_S)

    @contextmanager
    def lock(self, name: str) -> Iterator[int]:
        """Yields the fencing token."""
        with self._client.lock(name) as held:
            yield held.token

    def put(self, key: str, value: bytes) -> None:
        self._client.put(key, value)

    def watch(self, key: str, on_value: OnValue) -> None:
        """Create the key with an empty value, and report that value and each later one."""
        self.put(key, b"")
        with self._client.watch(key, exact=True) as watch:
            for change in watch:
                if not on_value(change.value or b""):
                    return

    def close(self) -> None:
        self._client.close()


class TwoWrites(RaftudpClient):
    """The least that a lock can cost."""

    @contextmanager
    def lock(self, name: str) -> Iterator[int]:
        yield self._client.put(name, b"holder").revision
        self._client.delete(name)


class KazooClient:
    def __init__(self, options: Namespace) -> None:
        import kazoo.client

        self._client = kazoo.client.KazooClient(options.servers, TTL_S)
        self._client.start(TIMEOUT_S)
        # A new object would first ask whether the lock's folder exists.
        self._lock_at = lru_cache(1)(self._client.Lock)

    @contextmanager
    def lock(self, name: str) -> Iterator[int]:
        lock = self._lock_at(f"/{name}")
        with lock:
            yield int(lock.node[-10:])  # ZooKeeper's sequence number

    def put(self, key: str, value: bytes) -> None:
        self._client.set(f"/{key}", value)

    def watch(self, key: str, on_value: OnValue) -> None:
        ended = Event()

        def on_data(value: bytes, *_: object) -> None:
            if not on_value(value):
                ended.set()

        self._client.create(f"/{key}")
        self._client.DataWatch(f"/{key}", on_data)
        ended.wait(TTL_S)

    def close(self) -> None:
        self._client.stop()
        self._client.close()


class EtcdClient:
    """The service Lock in JSON. All locks share one lease, which outlasts the round."""

    def __init__(self, options: Namespace) -> None:
        self._connection = HTTPConnection(options.servers, timeout=TIMEOUT_S)
        self._lease = self._call("lease/grant", TTL=TTL_S)["ID"]

    @contextmanager
    def lock(self, name: str) -> Iterator[int]:
        held = self._call("lock/lock", name=b64encode(name.encode()).decode(), lease=self._lease)
        yield int(held["header"]["revision"])
        self._call("lock/unlock", key=held["key"])

    def close(self) -> None:
        self._call("lease/revoke", ID=self._lease)
        self._connection.close()

    def _call(self, path: str, **fields: object) -> Any:
        self._connection.request("POST", f"/v3/{path}", json.dumps(fields).encode())
        response = self._connection.getresponse()
        answer = json.load(response)
        if response.status != HTTPStatus.OK:
            raise RuntimeError(f"etcd refused {path}: {answer}")
        return answer


CLIENTS: dict[str, Any] = {
    "raftudp": RaftudpClient,
    "writes": TwoWrites,
    "kazoo": KazooClient,
    "etcd": EtcdClient,
}
