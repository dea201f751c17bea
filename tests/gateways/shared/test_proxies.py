"""Links, cookies and addresses behind a proxy."""

import pytest

from raftudp.gateways.shared.settings import parse_networks
from tests.gateways.http.world import GatewayWorld, Served

FORWARDED = {"X-Forwarded-Proto": "https", "X-Forwarded-Prefix": "/store/"}


@pytest.mark.parametrize(
    ("headers", "url"),
    [
        ({}, "http://localhost"),
        ({**FORWARDED, "X-Forwarded-Host": "a.example:8443, b"}, "https://a.example:8443/store"),
        ({**FORWARDED, "X-Forwarded-Port": "8443"}, "https://localhost:8443/store"),
        ({**FORWARDED, "X-Forwarded-Port": "443"}, "https://localhost/store"),
        ({"X-Forwarded-Host": "a/b", "X-Forwarded-Prefix": "/a; Domain=b"}, "http://localhost"),
    ],
)
def test_the_link(http: Served, headers: dict[str, str], url: str) -> None:
    """It has the scheme, port and path that the caller uses."""
    assert http("POST /v1/codes", headers=headers)["url"].startswith(f"{url}/#code=")


def test_two_gateways_below_one_host(http: Served, world: GatewayWorld) -> None:
    """A browser is signed in to both, also if the proxy does not tell the path."""
    gateways = [http, world.gateway("b" * 16)]
    cookies = [each("POST /v1/session").headers["set-cookie"].split(";")[0] for each in gateways]
    browser = {"Authorization": None, "Cookie": "; ".join(cookies)}
    assert [each("GET /v1/session", headers=browser).status for each in gateways] == [200, 200]
    deleted = http("DELETE /v1/session", headers=browser).headers["set-cookie"]
    assert deleted.startswith(cookies[0].split("=")[0] + "=")
    cookie = http("POST /v1/session", headers=FORWARDED).headers["set-cookie"]
    assert "Path=/store;" in cookie and "Secure" in cookie


@pytest.mark.parametrize(
    ("trusted", "hops", "address"),
    [
        ("", "192.0.2.1", "127.0.0.1"),
        ("10.0.0.0/8", "192.0.2.1", "127.0.0.1"),
        ("127.0.0.1", "192.0.2.9, 192.0.2.1", "192.0.2.1"),
        ("127.0.0.1,10.0.0.0/8", "[2001:db8::1]:80, 10.1.1.1:80", "2001:db8::1"),
        ("127.0.0.1", "192.0.2.9, unknown", "127.0.0.1"),
    ],
)
def test_the_address_in_the_audit_line(
    world: GatewayWorld, trusted: str, hops: str, address: str
) -> None:
    """Only a trusted proxy can name another one."""
    http = world.gateway(trusted_proxies=parse_networks("", trusted))
    http("PUT /v1/keys/a", headers={"X-Forwarded-For": hops})
    assert world.lines("audit")[0]["address"] == address


@pytest.mark.parametrize("host", ["127.0.0.1:8080", "store.example", "store.example:8443"])
def test_the_advice_for_a_refused_page_works(http: Served, world: GatewayWorld, host: str) -> None:
    """That holds whatever the proxy sends as `Host`. Pages on other ports stay refused."""
    page = {"Host": host, "Origin": "https://store.example:8443"}
    advised = http("PUT /v1/keys/a", headers=page)["error"].partition("--allow-host ")[2]
    allowing = world.gateway(allowed_hosts=frozenset([advised]))
    assert allowing("PUT /v1/keys/a", headers=page).status == 200
    other = {**page, "Origin": "https://store.example:9000"}
    assert allowing("PUT /v1/keys/a", headers=other).status == 403
