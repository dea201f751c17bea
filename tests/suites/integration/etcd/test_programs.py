"""Programs that were written for etcd run on raftudp. Each uses only the loopback address."""

import json
from contextlib import ExitStack, suppress
from pathlib import Path

import dns.exception
import dns.message
import dns.query
import pytest

from raftudp import LocalCluster
from raftudp.gateways.shared.access.management import add_token, rights_from
from tests.suites.integration.etcd.clients import Grpc, Json
from tests.suites.integration.etcd.databases import Database
from tests.suites.integration.etcd.servers import (
    etcdctl,
    etcdctl_command,
    program,
    running,
    server,
    tcp_ports,
)
from tests.suites.integration.http_gateway.callers import until


def test_etcdctl_and_raftudp_share_the_keys(local: LocalCluster, port: int) -> None:
    """The daily commands of etcdctl work, and the Python client sees the same keys."""
    client = local.client(timeout=60)
    assert etcdctl(port, "put", "ctl/a", "1").stdout == "OK\n"
    assert client.get("ctl/a").value == b"1"
    client.put("ctl/b", "2")
    assert etcdctl(port, "get", "--prefix", "ctl/").stdout == "ctl/a\n1\nctl/b\n2\n"
    transaction = 'value("ctl/a") = "1"\n\nput ctl/c 3\n\nget ctl/a\n\n'
    assert etcdctl(port, "txn", text=transaction).stdout.startswith("SUCCESS")
    lease = etcdctl(port, "lease", "grant", 600).stdout.split()[1]
    etcdctl(port, "put", f"--lease={lease}", "ctl/d", "4")
    assert "[ctl/d]" in etcdctl(port, "lease", "timetolive", "--keys", lease).stdout
    assert "TTL(600)" in etcdctl(port, "lease", "keep-alive", "--once", lease).stdout
    etcdctl(port, "lease", "revoke", lease)
    assert etcdctl(port, "del", "--prefix", "ctl/").stdout == "3\n"
    assert client.list("ctl/") == []


def test_etcdctl_describes_the_cluster(port: int, tmp_path: Path) -> None:
    """It finds a healthy leader at the address that it has used, and learns what is missing."""
    assert f"http://127.0.0.1:{port}" in etcdctl(port, "member", "list").stdout
    etcdctl(port, "endpoint", "health", "--cluster")
    (status,) = json.loads(etcdctl(port, "endpoint", "status", "-w", "json").stdout)
    assert status["Status"]["leader"] == status["Status"]["header"]["member_id"]
    assert etcdctl(port, "alarm", "list").stdout == ""
    for words, advice in (
        (("snapshot", "save", tmp_path / "file"), "raftudp backup"),
        (("user", "list"), "raftudp access"),
        (("member", "remove", "1"), "raftudp member"),
    ):
        assert advice in etcdctl(port, *words, check=False).stderr


def test_etcdctl_elects_the_next_leader(port: int, client: Grpc, tmp_path: Path) -> None:
    """The second candidate leads when the lease of the first one has been revoked."""
    logs = [tmp_path / "first", tmp_path / "second"]
    with running(etcdctl_command(port, "elect", "chief", "first"), logs[0]) as first:
        until(lambda: "first" in logs[0].read_text())
        with running(etcdctl_command(port, "elect", "chief", "second"), logs[1]):
            until(lambda: client("Range", key=b"chief/", range_end=b"chief0").count == 2)
            assert logs[1].read_text() == ""
            first.terminate()
            until(lambda: "second" in logs[1].read_text())


def test_coredns_answers_from_the_keys(local: LocalCluster, port: int, tmp_path: Path) -> None:
    """It follows changes."""
    (dns_port,) = tcp_ports(1)
    (tmp_path / "Corefile").write_text(
        f"example.test:{dns_port} {{\n bind 127.0.0.1\n"
        f" etcd {{\n  endpoint http://127.0.0.1:{port}\n }}\n}}\n"
    )

    def addresses() -> list[str]:
        with suppress(OSError, dns.exception.Timeout):
            question = dns.message.make_query("web.example.test", "A")
            found = dns.query.tcp(question, "127.0.0.1", 5, dns_port).answer
            return sorted(str(one) for records in found for one in records)
        return []

    client = local.client(timeout=60)
    client.put("/skydns/test/example/web/1", '{"host": "192.0.2.1"}')
    with running([program("coredns")], tmp_path / "coredns.log"):
        until(lambda: addresses() == ["192.0.2.1"])
        client.put("/skydns/test/example/web/2", '{"host": "192.0.2.2"}')
        until(lambda: addresses() == ["192.0.2.1", "192.0.2.2"])


def test_traefik_follows_its_routes(local: LocalCluster, port: int, tmp_path: Path) -> None:
    """It signs in with a token that may only read, and sees routes come and go."""
    client = local.client(timeout=60)
    token = add_token(client, "traefik", rights_from(["traefik"], [], []))
    (web_port,) = tcp_ports(1)

    def status() -> int | None:
        with suppress(OSError), Json(web_port).open("/version", None) as response:
            return response.status
        return None

    client.put("traefik/http/services/one/loadbalancer/servers/0/url", f"http://127.0.0.1:{port}")
    with server(local) as own_port:
        command = [
            program("traefik"),
            "--global.checkNewVersion=false",
            "--global.sendAnonymousUsage=false",
            f"--entryPoints.web.address=127.0.0.1:{web_port}",
            "--entryPoints.web.transport.lifeCycle.graceTimeOut=1s",
            "--providers.providersThrottleDuration=10ms",
            f"--providers.etcd.endpoints=127.0.0.1:{own_port}",
            "--providers.etcd.username=traefik",
            f"--providers.etcd.password={token}",
        ]
        with running(command, tmp_path / "traefik.log"):
            until(lambda: status() == 404)
            route = "traefik/http/routers/one/"
            client.transact(put={f"{route}rule": "Path(`/version`)", f"{route}service": "one"})
            until(lambda: status() == 200)
            etcdctl(port, "del", "--prefix", route)
            until(lambda: status() == 404)


@pytest.mark.timeout(400)
def test_patroni_keeps_its_primary_and_fails_over(local: LocalCluster, tmp_path: Path) -> None:
    """The primary stays while each replica loses its data. When it dies, its lease ends, and the
    standby takes over.
    """
    client = local.client(timeout=60)
    token = add_token(client, "patroni", rights_from(["/service/"], ["/service/"], []))
    first = Database("first", tmp_path)
    second = Database("second", tmp_path)
    with ExitStack() as stack:
        port = stack.enter_context(server(local))
        etcd3 = {"hosts": f"127.0.0.1:{port}", "username": "patroni", "password": token}
        patroni = stack.enter_context(first.run(etcd3))
        until(lambda: first.is_primary and client.get("/service/test/leader"))
        first.query("create table orders as select 7 as number")
        stack.enter_context(second.run(etcd3))
        until(lambda: second.query("select number from orders") == 7)
        started = first.query("select pg_postmaster_start_time()")
        lock = client.get("/service/test/leader")

        for name in local.names:
            local.wipe(name)
            local.wait_until_ready()
        assert client.get("/service/test/leader") == lock
        assert first.is_primary and not second.is_primary
        assert first.query("select pg_postmaster_start_time()") == started

        patroni.kill()
        first.stop_postgres()
        until(lambda: second.is_primary)
        assert client.get("/service/test/leader").value == b"second"
        assert second.query("insert into orders values (8) returning number") == 8
