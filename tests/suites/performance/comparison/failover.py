"""The time from `kill -9` of the leader to the next acknowledged write."""

import time
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException

from tests.suites.integration.replicas import TIMEOUT_S, until_timeout, wait_until
from tests.suites.performance.comparison.group import Group, Pair
from tests.suites.performance.etcd_members import find_leader
from tests.suites.performance.measuring import AbsentError
from tests.suites.performance.sides import Etcd, Raftudp

ATTEMPT_S = 0.05
"""A follower of etcd forwards a write to the dead leader, and would wait seconds for its result."""


class RaftudpFailover(Raftudp):
    def fail_over(self) -> float:
        """Returns the seconds without a write. The cluster is complete again afterwards."""
        with self.cluster.client(timeout=TIMEOUT_S) as client:
            leader = self.cluster.leader(client)
            client.put("key", "before")
            began_s = time.monotonic()
            self.cluster.kill(leader)
            client.put("key", "after")
            took_s = time.monotonic() - began_s
            self.cluster.start(leader)
            wait_until(
                lambda: all(one.answer and one.answer.state == "ready" for one in client.status())
            )
        return took_s


class EtcdFailover(Etcd):
    def fail_over(self) -> float:
        place = self._clients.index(find_leader(self._clients))
        follower = self._clients[place - 1]
        write_to_member(follower)
        began_s = time.monotonic()
        self._processes[place].kill()
        self._processes[place].wait()
        write_to_member(follower)
        took_s = time.monotonic() - began_s
        self.start_member(place)
        self._processes[place] = self._processes.pop()
        write_to_member(self._clients[place])
        return took_s


def write_to_member(member: str) -> None:
    for _ in until_timeout(0.005):
        with (
            suppress(OSError, HTTPException),
            closing(HTTPConnection(member, timeout=ATTEMPT_S)) as connection,
        ):
            connection.request("POST", "/v3/kv/put", '{"key": "a2V5"}')
            if connection.getresponse().status == HTTPStatus.OK:
                return
    raise AbsentError(f"etcd accepted no write within {TIMEOUT_S:g} s")


@contextmanager
def start(_scale: float) -> Iterator[Pair]:
    with EtcdFailover() as theirs, RaftudpFailover(on_disk=True) as ours:
        yield Pair(ours, theirs)


GROUP = Group(start, {"failover": lambda side, _: {"time_s": side.fail_over()}})
