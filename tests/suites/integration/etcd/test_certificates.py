"""Certificates are renewed under a running server, while etcdctl, grpcio and curl use it."""

import asyncio
import re
import socket
import ssl
import tempfile
import time
from contextlib import suppress
from pathlib import Path

import grpc
import pytest

from raftudp import AsyncClient, LocalCluster
from tests.child_programs import run_program
from tests.gateways.shared.authority import Authority, Days, write_bundle
from tests.suites.integration.etcd.clients import Grpc
from tests.suites.integration.etcd.servers import etcdctl, log_of, program, server
from tests.suites.integration.http_gateway.callers import TIMEOUT_S, until

FIELDS = {"tls.crt": "certificate", "tls.key": "key", "ca.crt": "client-ca"}


class Secret:
    """A folder as the kubelet fills it."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self.options: list[object] = ["--client-cert-auth", "--anonymous-token=administrator"]
        for field, option in FIELDS.items():
            (folder / field).symlink_to(f"..data/{field}")
            self.options += [f"--tls-{option}-file", folder / field]

    def replace(self, issuer: Authority, *trusted: Authority, days: Days = (-1, 1)) -> None:
        data = Path(tempfile.mkdtemp(dir=self._folder))
        for field, file in zip(FIELDS, issuer.issue("server", days), strict=False):
            write_bundle(data / field, file)
        write_bundle(data / "ca.crt", *(each.file for each in trusted))
        (self._folder / "..new").symlink_to(data)
        (self._folder / "..new").replace(self._folder / "..data")


def curl(port: int, path: str, *options: object) -> str:
    """Empty after an error."""
    command = [program("curl"), "-sf", "--noproxy", "*", "-m", TIMEOUT_S, *options]
    command.append(f"https://127.0.0.1:{port}{path}")
    return run_program(list(map(str, command))).stdout


def events(cluster: LocalCluster, port: int, name: str) -> int:
    return sum(line["event"] == name for line in log_of(cluster, port))


def test_the_authority_is_replaced_under_a_watch(local: LocalCluster, tmp_path: Path) -> None:
    """The steps of the manual. Only the clients of the old authority lose their connections."""
    old = Authority(tmp_path, "old")
    new = Authority(tmp_path, "new")
    secret = Secret(tmp_path)
    stays = new.issue("system:a")
    leaves = old.issue("system:b")
    both = tmp_path / "both"
    write_bundle(both, old.file, new.file)
    secret.replace(old, old)

    def client(pair: tuple[Path, Path]) -> Grpc:
        pems = (file.read_bytes() for file in (both, pair[1], pair[0]))
        return Grpc(port, None, grpc.ssl_channel_credentials(*pems))

    def put(pair: tuple[Path, Path], trusted: Authority) -> None:
        files = "--cacert", trusted.file, "--cert", pair[0], "--key", pair[1]
        etcdctl(port, *files, "put", "a", "1")

    with server(local, *secret.options) as port:
        assert curl(port, "/livez", "--cacert", old.file)
        secret.replace(old, old, new)
        until(lambda: events(local, port, "certificate_changed") == 1)
        with (
            client(stays) as staying,
            client(leaves) as leaving,
            staying.stream("Watch") as kept,
            leaving.stream("Watch") as ended,
            socket.create_connection(("127.0.0.1", port), TIMEOUT_S) as slow,
        ):
            for watch in (kept, ended):
                watch.send(create_request={"key": b"a"})
                assert next(watch.responses).created
            secret.replace(new, old, new)
            until(lambda: curl(port, "/livez", "--cacert", new.file))
            put(leaves, new)
            assert [len(next(watch.responses).events) for watch in (kept, ended)] == [1, 1]

            secret.replace(new, new)
            with pytest.raises(grpc.RpcError) as error:
                next(ended.responses)
            assert error.value.code() == grpc.StatusCode.UNAVAILABLE
            assert leaving.error("Put", key=b"a")
            assert not curl(port, "/livez", "-k", "--cert", leaves[0], "--key", leaves[1])
            assert late_answer(slow, both, leaves) == b""
            put(stays, new)
            assert next(kept.responses).events[0].kv.version == 2
        until(lambda: events(local, port, "authority_removed") == 1)


def late_answer(tcp: socket.socket, trusted: Path, pair: tuple[Path, Path]) -> bytes:
    """For a connection whose handshake begins only now."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(trusted)
    context.load_cert_chain(*pair)
    with (
        context.wrap_socket(tcp, server_hostname="127.0.0.1") as tls,
        suppress(ConnectionError, ssl.SSLError),
    ):
        tls.sendall(b"GET /livez HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n")
        return tls.recv(100)
    return b""


def test_an_expired_certificate_is_named(local: LocalCluster, tmp_path: Path) -> None:
    """The metric, the log and `why` show it until it is renewed. The server stays ready."""
    authority = Authority(tmp_path, "authority")
    secret = Secret(tmp_path)
    secret.replace(authority, authority, days=(-90, -1))

    def days_left(file: str) -> int:
        series = f'raftudp_http_certificate_expiry_timestamp_seconds{{file="{file}"}} '
        value = curl(port, "/metrics", "-k").partition(series)[2].split()[0]
        return round((float(value) - time.time()) / 86_400)

    async def cause() -> str:
        async with AsyncClient(list(local.addresses.values()), key_file=local.key_file) as client:
            return (await client.explain()).cause

    with (
        server(local, *secret.options, errors=["certificate_expired"]) as port,
        local.client() as client,
    ):
        until(lambda: client.explain().cause == "certificate-expired")
        assert f"'CN=server' of {socket.gethostname()}:{port} expired" in client.explain().text
        assert asyncio.run(cause()) == "certificate-expired"
        assert (days_left("certificate"), days_left("authority")) == (-1, 1)
        assert not curl(port, "/readyz", "--cacert", authority.file)
        assert curl(port, "/readyz", "-k") == "ready\n"

        secret.replace(authority, authority, days=(-1, 89))
        until(lambda: not client.explain().cause.startswith("certificate"))
        assert curl(port, "/readyz", "--cacert", authority.file) == "ready\n"
        assert days_left("certificate") == 89


def test_a_certificate_is_revoked_under_a_watch(local: LocalCluster, tmp_path: Path) -> None:
    """Only its owner loses its connection, and is told why. A faulty pair does not prevent it."""
    authority = Authority(tmp_path, "authority")
    secret = Secret(tmp_path)
    crl = tmp_path / "crl"
    stays = authority.issue("system:a")
    leaves = authority.issue("system:b")
    secret.replace(authority, authority)
    crl.write_bytes(authority.revoke())

    def client(pair: tuple[Path, Path]) -> Grpc:
        pems = (file.read_bytes() for file in (authority.file, pair[1], pair[0]))
        return Grpc(port, None, grpc.ssl_channel_credentials(*pems))

    with (
        server(local, *secret.options, "--client-crl-file", crl) as port,
        client(stays) as staying,
        client(leaves) as leaving,
        staying.stream("Watch") as kept,
        leaving.stream("Watch") as ended,
    ):
        for watch in (kept, ended):
            watch.send(create_request={"key": b"a"})
            assert next(watch.responses).created
        (tmp_path / "tls.key").write_text("")
        crl.write_bytes(authority.revoke(leaves[0]))
        with pytest.raises(grpc.RpcError) as error:
            next(ended.responses)
        assert error.value.code() == grpc.StatusCode.UNAVAILABLE
        crl.unlink()
        until(lambda: 'refused{file="revocation_list"} 1' in curl(port, "/metrics", "-k"))
        assert not curl(port, "/livez", "-k", "--cert", leaves[0], "--key", leaves[1])
        files = "--cacert", authority.file, "--cert", stays[0], "--key", stays[1]
        etcdctl(port, *files, "put", "a", "1")
        assert next(kept.responses).events
        assert not curl(port, "/v3/kv/range", "-k", "-d", "{}")
        assert 'tls_refusals_total{reason="no_certificate"} 1' in curl(port, "/metrics", "-k")
        reasons = {one["reason"] for one in log_of(local, port) if one["event"] == "tls_refused"}
        assert reasons == {"revoked", "no_certificate"}


def test_refused_files_are_named_until_they_are_repaired(tmp_path: Path) -> None:
    """Those of the server and those of the replicas, damaged or missing."""
    authority = Authority(tmp_path, "authority")
    secret = Secret(tmp_path)
    users = tmp_path / "u"
    secret.replace(authority, authority)
    users.write_text("[users]\n")

    def refused() -> set[str]:
        return set(re.findall(r'file_refused{file="(\w+)"} 1', curl(port, "/metrics", "-k")))

    with (
        LocalCluster(1) as cluster,
        server(cluster, *secret.options, "--users-file", users) as port,
        cluster.client() as client,
    ):
        assert curl(port, "/livez", "-k") and cluster.key_file
        damaged = users, tmp_path / "ca.crt", cluster.directory / "token", cluster.marker_file
        saved = {path: path.read_bytes() for path in (*damaged, cluster.key_file)}
        for path in damaged:
            path.write_text("[typo")
        cluster.key_file.unlink()
        until(lambda: client.explain().text.count("can't use its") == 6)
        until(lambda: f"{users} is not valid" in client.explain().text)
        assert refused() == {"users_file", "certificate", "token_file", "key_file"}
        for path, data in saved.items():
            path.write_bytes(data)
        until(lambda: "can't use" not in client.explain().text and not refused())
