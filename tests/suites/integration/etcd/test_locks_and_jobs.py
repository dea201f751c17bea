"""Locks and elections next to a real etcd and `etcdctl`, the usual jobs, and the members."""

import json
import subprocess
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import grpc
import pytest
from patroni.dcs.etcd import DnsCachingResolver
from patroni.dcs.etcd3 import Etcd3Client

from raftudp import LocalCluster
from raftudp.gateways.etcd.protocol.messages import pb
from tests.suites.integration.etcd.clients import Grpc, Json, as_fields
from tests.suites.integration.etcd.servers import (
    OPEN,
    etcdctl,
    etcdctl_command,
    real_etcd,
    server,
    server_process,
    tcp_ports,
)
from tests.suites.integration.http_gateway.callers import Http, until

REVISIONS = ("revision", "rev", "create_revision", "mod_revision")


def keys_of(client: Grpc, name: bytes) -> list[bytes]:
    return [kv.key for kv in client("Range", key=name + b"/", range_end=name + b"0").kvs]


def story(client: Grpc, caller: Grpc | Json, number: int) -> list[Any]:
    """What a caller sees of a lock and an election. `client` makes the calls that wait."""
    name = b"story%d" % number
    seen = []
    one, two, three, ended = leases = [number * 100 + each for each in (26, 27, 28, 29)]
    for lease in (*leases, -one):
        client("LeaseGrant", ID=lease, TTL=600)

    def see(call: str, /, **fields: Any) -> Any:
        seen.append(caller.fields(call, **fields))
        return seen[-1]

    def wait(call: str, lease: int, **fields: Any) -> Any:
        waiter = client.begin(call, name=name, lease=lease, **fields)
        until(lambda: b"%s/%x" % (name, lease) in keys_of(client, name))
        return waiter

    see("Lock", name=name, lease=5)
    see("Unlock")
    see("Unlock", key=b"absent")
    see("Lock", name=name + b"-negative", lease=-one)
    see("Lock", name=name, lease=one)
    cancelled = wait("Lock", two)
    expired = wait("Lock", ended)
    waiter = wait("Lock", three)
    cancelled.cancel()
    until(lambda: len(keys_of(client, name)) == 3)
    client("LeaseRevoke", ID=ended)
    assert not waiter.done()
    see("Unlock", key=b"%s/%x" % (name, one))
    seen += [as_fields(waiter.result()), expired.code(), expired.details()]
    see("Unlock", key=waiter.result().key)

    for call in ("Proclaim", "Resign"):
        see(call)
        see(call, leader={})
    see("Leader", name=name)
    see("Campaign", name=name, lease=5)
    rev = int(see("Campaign", name=name, lease=one, value=b"a")["leader"]["rev"])
    leader = {"name": name, "key": b"%s/%x" % (name, one), "rev": rev, "lease": one}
    observer = client.begin("Observe", name=name)
    seen.append(as_fields(next(observer)))
    second = wait("Campaign", two, value=b"second")
    for call, fields in (
        ("Proclaim", {"leader": leader, "value": b"b"}),
        ("Campaign", {"name": name, "lease": one, "value": b"c"}),
        ("Resign", {"leader": leader}),
    ):
        see("Leader", name=name)
        see("Resign", leader={**leader, "rev": rev - 1})
        if "leader" in (answer := see(call, **fields)):
            del answer["header"]  # etcd names the revision before the new value
        seen.append(as_fields(next(observer)))
    seen.append(as_fields(second.result()))
    see("Proclaim", leader=leader, value=b"late")
    observer.cancel()

    (kv,) = client("Range", key=client("Lock", name=name + b"-default").key).kvs
    seen += [kv.key == b"%s-default/%x" % (name, kv.lease), kv.value]
    return [*seen, client("LeaseTimeToLive", ID=kv.lease).grantedTTL]


def comparable(value: Any, ranks: dict[str, int]) -> Any:
    """Revisions become the order of their first appearance. Headers keep nothing else."""
    if not isinstance(value, dict):
        return value
    return {
        name: ranks.setdefault(each, len(ranks)) if name in REVISIONS else comparable(each, ranks)
        for name, each in sorted(value.items())
        if name not in ("cluster_id", "member_id", "raft_term")
    }


def test_locks_and_elections_answer_as_in_etcd(port: int, tmp_path: Path) -> None:
    """In gRPC and in JSON: keys, revisions, values and errors."""
    with real_etcd(tmp_path) as real:
        for number in (1, 2):
            stories = []
            for each in (port, real):
                with Grpc(each) as client:
                    seen = story(client, client if number == 1 else Json(each), number)
                ranks: dict[str, int] = {}
                stories.append([comparable(one, ranks) for one in seen])
            assert stories[0] == stories[1]


@pytest.mark.parametrize(
    ("call", "words"), [("Lock", "lock Lock"), ("Campaign", "elect Campaign value")]
)
def test_the_services_and_etcdctl_exclude_each_other(
    client: Grpc, port: int, call: str, words: str
) -> None:
    """In both directions. A wait that times out leaves no key."""
    name = call.encode()
    lease = client("LeaseGrant", TTL=600).ID
    client(call, name=name, lease=lease)
    command = etcdctl_command(port, *words.split())
    with subprocess.Popen(command, stdout=subprocess.PIPE) as program, ExitStack() as stack:
        stack.callback(program.terminate)
        until(lambda: len(keys_of(client, name)) == 2)
        client("LeaseRevoke", ID=lease)
        key = program.stdout.readline().strip()
        body = json.dumps(as_fields(pb.LockRequest(name=name)))
        status, _ = Json(port).answer("/v3/lock/lock", body, **{"grpc-timeout": "200m"})
        assert status == 504
        until(lambda: keys_of(client, name) == [key])
        waiter = client.begin(call, name=name)
        until(lambda: len(keys_of(client, name)) == 2)
        assert not waiter.done()
        program.terminate()
        assert waiter.exception() is None


def test_an_election_can_be_observed_in_json(client: Grpc, port: int) -> None:
    """Each leader is one line."""
    client("Campaign", name=b"o", value=b"a")
    with Json(port).open("/v3/election/observe", '{"name": "bw=="}') as response:
        assert json.loads(response.readline())["result"]["kv"]["value"] == "YQ=="


def test_hashes_tell_revisions_apart(client: Grpc) -> None:
    """An earlier one stays the same, until it is compacted."""
    first = client("Put", key=b"hashed", value=b"1").header.revision
    before = client("HashKV").hash
    second = client("Put", key=b"hashed", value=b"2").header.revision
    assert client("HashKV").hash == client("Hash").hash != before
    assert client("HashKV", revision=first).hash == before
    client("Compact", revision=second)
    assert "has been compacted" in client.error("HashKV", revision=first)
    assert "future revision" in client.error("HashKV", revision=2**60)
    with pytest.raises(grpc.RpcError, match="raftudp backup"):
        client.channel.unary_unary("/etcdserverpb.Maintenance/Snapshot")(b"", client.timeout_s)


def metrics_of(port: int) -> dict[str, float]:
    lines = Http(port)("GET /metrics").body.decode().splitlines()
    return {line.split()[0]: float(line.split()[1]) for line in lines if line.startswith("etcd_")}


def test_jobs_and_clients_find_all_servers_by_themselves() -> None:
    """Nobody has set --advertise-urls. Patroni's client goes on when its server dies. The metrics
    follow the leader.
    """
    with LocalCluster(3) as cluster, ExitStack() as stack:
        (first,) = tcp_ports(1)
        process = stack.enter_context(server_process(cluster, first, *OPEN))
        second = stack.enter_context(server(cluster, *OPEN))
        urls = sorted(f"http://127.0.0.1:{each}" for each in (first, second))
        for each in (first, second):
            client = stack.enter_context(Grpc(each))
            until(lambda client=client: client("MemberList").members[0].clientURLs == urls)
        revision = client("Put", key=b"a", value=b"1").header.revision
        assert client.fields("Health/Check") == {"status": "SERVING"}

        def job(*words: object) -> Any:
            found = json.loads(etcdctl(first, *words, "--cluster", "-w", "json").stdout)
            assert sorted(one.get("Endpoint") or one["endpoint"] for one in found) == urls
            return found

        assert all(one["health"] for one in job("endpoint", "health"))
        assert all(one["Status"]["leader"] for one in job("endpoint", "status"))
        assert len({one["HashKV"]["hash"] for one in job("endpoint", "hashkv")}) == 1
        assert etcdctl(first, "defrag", "--cluster").stdout.count("Finished") == 2
        assert ",".join(urls) in etcdctl(first, "member", "list").stdout
        for words in (("alarm", "list"), ("alarm", "disarm"), ("compact", revision)):
            etcdctl(first, *words)

        settings = {"hosts": [f"http://127.0.0.1:{first}"], "retry_timeout": 30}
        patroni = Etcd3Client(settings, DnsCachingResolver())
        stack.callback(patroni.http.clear)
        assert sorted(patroni.machines_cache) == urls
        process.kill()
        assert sorted(patroni.machines) == urls

        until(lambda: "etcd_server_quota_backend_bytes" in metrics_of(second))
        before = metrics_of(second)
        assert before["etcd_server_has_leader"] == 1
        size_bytes = before["etcd_mvcc_db_total_size_in_bytes"]
        assert 0 < size_bytes < before["etcd_server_quota_backend_bytes"]
        changes = "etcd_server_leader_changes_seen_total"
        leader = cluster.leader()
        cluster.pause(leader)
        until(lambda: metrics_of(second)[changes] > before[changes])
        cluster.pause(min(set(cluster.names) - {leader}))
        until(lambda: not metrics_of(second)["etcd_server_has_leader"])
        assert Json(second).answer("/health?serializable=true")[0] == 200
