"""What the users of each interface see of a restore. The test sends its commands one by one."""

import base64
import json
from collections.abc import Iterator
from contextlib import ExitStack
from typing import NamedTuple

import pytest

from raftudp import ChangesLost, Client, LocalCluster, RestoreInProgress
from raftudp.client.client_base import keyspace_of
from raftudp.client.coroutines import blocking
from raftudp.client.restore_requests import RestoreRequests
from raftudp.core.store.commands import Outcome
from raftudp.core.store.keys.slices import RecordsSlice
from raftudp.core.store.restores.commands import BeginRestore, RestoreBlock, Source, SwitchRestore
from raftudp.limits import USER_MARK_PREFIX
from tests.suites.integration.etcd.servers import OPEN, server
from tests.suites.integration.http_gateway.callers import TIMEOUT_S, Http, gateway_process, until

pytestmark = pytest.mark.local_cluster(replicas=1)
KEY = {"key": base64.b64encode(b"a").decode()}


class Interfaces(NamedTuple):
    client: Client
    http: Http
    etcd: Http

    def execute(self, command: BeginRestore | RestoreBlock | SwitchRestore) -> None:
        result = RestoreRequests(self.client).execute(command, timeout=TIMEOUT_S)
        assert result.outcome is Outcome.DONE

    def begin(self, keys: dict[bytes, bytes], *, is_closed: bool = False) -> None:
        self.execute(BeginRestore(1, "monday", Source.SAME_CLUSTER, 2 * len(keys), 0, is_closed))
        records = [(1).to_bytes(8) + value for value in keys.values()]
        self.execute(RestoreBlock(1, 0, (RecordsSlice(list(keys), records),)))

    def switch(self) -> None:
        self.execute(SwitchRestore(1, 1, 0))

    def check_refused(self, of_http: str, of_etcd: str) -> None:
        answer = self.http(of_http)
        assert (answer.status, answer.headers["Retry-After"]) == (503, "1")
        assert answer["outcome"] == "not done" and "being restored" in answer["error"]
        answer = self.etcd(of_etcd, KEY)
        assert answer["code"] == 14 and "being restored" in answer["message"]


@pytest.fixture(scope="module")
def interfaces(local: LocalCluster) -> Iterator[Interfaces]:
    with gateway_process(local) as (http, _), server(local, *OPEN) as port:
        yield Interfaces(local.client(timeout=TIMEOUT_S), http, Http(port))


def test_an_interrupted_restore_of_an_empty_cluster(interfaces: Interfaces) -> None:
    """Nobody reads an empty store, the servers stay ready, and `why` and `status` tell."""
    client, http, etcd = interfaces
    client.delete_prefix("")
    with client.lock("raftudp-restore", ttl=TIMEOUT_S):
        interfaces.begin({b"a": b"saved"}, is_closed=True)
        until(lambda: client.explain().cause == "restore-running")
    until(lambda: http("GET /v1/why")["cause"] == "restore-interrupted")
    told = http("GET /v1/status")["servers"][0]["restore"]
    assert told == {"state": "interrupted", "file": "monday", "percent": 50, "reads_refused": True}
    for read in (client.get, client.list, client.mirror):
        with pytest.raises(RestoreInProgress):
            read("a")
    interfaces.check_refused("GET /v1/keys/a", "POST /v3/kv/range")
    assert http("GET /readyz").status == etcd("GET /health").status == 200
    with client.mirror("a", wait=False) as mirror:
        interfaces.switch()
        until(lambda: mirror.copy() == {b"a": b"saved"})


def test_a_restore_of_a_cluster_in_use(interfaces: Interfaces) -> None:
    """Writes are refused, and then watches and lists end. Locks and present keys survive."""
    client, http, etcd = interfaces
    revision = client.put("a", "earlier").revision
    with ExitStack() as stack:
        enter = stack.enter_context
        lock = enter(client.lock("mine", ttl=TIMEOUT_S))
        mirror = enter(client.mirror("a"))
        enter(client.present("here", "yes", ttl=2))
        watch = enter(client.watch("a"))
        events = enter(http.watch("prefix=a&after=now"))
        stream = enter(etcd.open("POST /v3/watch", {"create_request": KEY})).getresponse()
        responses = (json.loads(line)["result"] for line in stream)
        assert next(watch) and next(events).name == "ready" and next(responses)["created"]
        interfaces.begin({b"a": b"saved"})
        with pytest.raises(RestoreInProgress):
            client.put("a", "later")
        interfaces.check_refused("PUT /v1/keys/a", "POST /v3/kv/put")
        assert http("GET /v1/keys/a").body == b"earlier"
        interfaces.switch()
        with pytest.raises(ChangesLost, match="restored from a backup"):
            next(watch)
        assert next(events).name == "lost" and next(events).data["value"] == "saved"
        assert int(next(responses)["compact_revision"]) > revision
        with pytest.raises(RestoreInProgress):
            blocking(keyspace_of(client).leases_page(1, since=revision))
        until(lambda: mirror.copy() == {b"a": b"saved"} and client.get("here"))
        assert client.get("raftudp/lock/mine") and not lock.lost.is_set()


def test_a_running_server_learns_which_users_were_removed(interfaces: Interfaces) -> None:
    """Otherwise their programs would go on without a password, and get the default rights."""

    def refusal() -> str:
        login = {"name": "old", "password": "secret"}
        return str(interfaces.etcd("POST /v3/auth/authenticate", login)["message"])

    assert "not enabled" in refusal()
    interfaces.begin({USER_MARK_PREFIX + b"name/old": b""})
    interfaces.switch()
    until(lambda: "invalid user ID or password" in refusal())
