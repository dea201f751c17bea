"""The addresses that an etcd gateway announces, and those in its list of members."""

import socket
from datetime import UTC, datetime
from functools import partial
from ipaddress import ip_address
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding

from raftudp import AsyncClient
from raftudp.gateways.etcd.context import member_urls
from raftudp.gateways.etcd.context.member_urls import Announcement, certified_host, own_ip
from raftudp.gateways.etcd.etcd_settings import EtcdSettings
from raftudp.system.network.addresses import HostPort
from tests.gateways.http.world import GatewayWorld, Served

NAMES = {
    "one.test": ["10.0.0.1"],
    "two.test": ["10.0.0.2"],
    "all.test": ["10.0.0.1", "10.0.0.2"],
    "service.test": ["10.9.9.9"],
    "localhost": ["127.0.0.1", "::1"],
    "here.test": ["127.0.1.1"],
}
ONE = "http://10.0.0.1:2379"
TWO = "http://10.0.0.2:2379"
LOCAL = "http://127.0.0.1:2380"


@pytest.fixture(autouse=True)
def names(monkeypatch: pytest.MonkeyPatch) -> None:
    def look_up(host: str) -> list[str]:
        return [host] if host[0].isdigit() else NAMES.get(host, [])

    monkeypatch.setattr(member_urls, "look_up", look_up)
    monkeypatch.setattr(socket, "gethostname", lambda: "here")


@pytest.mark.parametrize(
    ("used", "others"),
    [
        (ONE, [TWO]),
        (TWO, [ONE]),
        ("http://one.test:2379", [TWO]),
        ("http://here:2379", [TWO]),
        ("http://localhost:2379", [TWO, LOCAL]),
        (LOCAL, [ONE, TWO]),
        ("http://only-the-caller-knows.test:2379", [ONE, TWO]),
        ("http://service.test:2379", []),
        ("http://10.0.0.1:80", []),
        ("http://localhost:8000", []),
        ("http://one.test:99999", []),
    ],
)
def test_the_list_has_all_gateways_unless_the_caller_uses_a_proxy(
    world: GatewayWorld, served: Served, used: str, others: list[str]
) -> None:
    """It never has another scheme, or a loopback address of another machine."""
    urls = served.connections.api.shared.member_urls
    urls._announced = [
        Announcement(ONE, "10.0.0.1", 2379, "here", ""),
        Announcement(LOCAL, "127.0.0.1", 2380, "here", ""),
        Announcement(TWO, "10.0.0.2", 2379, "two", ""),
        Announcement("http://127.0.0.1:2381", "127.0.0.1", 2381, "two", ""),
        Announcement("https://10.0.0.3:2379", "10.0.0.3", 2379, "three", ""),
    ]
    assert world.run(urls.for_caller(used)) == sorted([used, *others])


@pytest.mark.parametrize(
    ("certified", "host"),
    [
        (["one.test", "10.0.0.1"], "10.0.0.1"),
        (["localhost", "service.test", "two.test", "one.test"], "one.test"),
        (["*.test"], "here.test"),
        (["all.test", "one.test"], "one.test"),
        (["all.test", "*.test"], "here.test"),
        (["all.test"], "all.test"),
        (["localhost", "service.test", "10.0.0.2"], None),
    ],
)
def test_a_gateway_announces_only_what_its_certificate_names(
    tmp_path: Path, certified: list[str], host: str | None
) -> None:
    """Callers could use no other address. A name that the gateways share is the last choice."""
    key = Ed25519PrivateKey.generate()
    now = datetime(2030, 1, 1, tzinfo=UTC)
    nobody = x509.Name([])
    alternatives = x509.SubjectAlternativeName(
        x509.IPAddress(ip_address(one)) if one[0].isdigit() else x509.DNSName(one)
        for one in certified
    )
    builder = x509.CertificateBuilder(nobody, nobody, key.public_key(), 1, now, now)
    certificate = builder.add_extension(alternatives, critical=True).sign(key, None)
    (tmp_path / "certificate").write_bytes(certificate.public_bytes(Encoding.PEM))
    assert certified_host(tmp_path / "certificate", "10.0.0.1") == host


def test_a_gateway_on_all_addresses_announces_the_one_that_reaches_the_replicas() -> None:
    """Otherwise it is the one on which it listens."""
    assert own_ip("0.0.0.0", ["unknown.test:6000", "127.0.0.1:6000"]) == "127.0.0.1"
    assert own_ip("0.0.0.0", []) is None
    assert own_ip("two.test", ["127.0.0.1:6000"]) == "10.0.0.2"


def test_a_ready_gateway_announces_itself(world: GatewayWorld, served: Served) -> None:
    """Without the announcement, the member lists of other gateways would lack this one."""
    served.client.status = partial(AsyncClient.status, served.client)
    world.skip(1)
    world.until(lambda: served.gateway.is_ready)
    settings = EtcdSettings(listen=HostPort("127.0.0.1", 2380))
    urls = member_urls.MemberUrls(served.gateway, settings)
    world.loop.call_soon(served.gateway.keep_running, urls.follow)
    world.until(lambda: urls._announced)
    assert [one.url for one in urls._announced] == [LOCAL]
