"""A gateway while its cluster stalls, is recovered, and is replaced."""

import subprocess
import sys
from collections.abc import Iterator
from itertools import count, takewhile
from pathlib import Path

import pytest

from raftudp import LocalCluster
from raftudp.gateways.shared.access.management import add_token, rights_from
from tests.suites.integration.http_gateway.callers import Http, gateway_process, until
from tests.suites.integration.replicas import RealCluster


@pytest.fixture(scope="module")
def http(local: LocalCluster) -> Iterator[Http]:
    with gateway_process(local, "--timeout", "2") as (http, _):
        yield http


@pytest.fixture(scope="module")
def reader(local: LocalCluster, http: Http) -> Http:
    return Http(http.port, add_token(local.client(), "reader", rights_from([""], [], [])))


def raftudp(cluster: LocalCluster, *words: str) -> None:
    servers = ",".join(map("=".join, cluster.addresses.items()))
    options = ["--servers", servers, "--key-file", str(cluster.key_file)]
    subprocess.run([sys.executable, "-m", "raftudp", *words, *options], check=True)


def write(cluster: LocalCluster, http: Http) -> str:
    """Write a key when the cluster works, and return its ETag."""
    cluster.wait_until_ready()
    while (answer := http("PUT /v1/keys/a", b"1")).status != 200:
        assert answer.status in (503, 504)
    return answer.headers["ETag"]


def test_without_a_quorum(local: LocalCluster, http: Http, reader: Http) -> None:
    """A write has an unknown outcome. Tokens are refused, and the administrator can sign in."""
    write(local, http)
    leader = local.leader()
    paused = sorted(local.names, key=lambda name: name != leader)[:2]
    with reader.watch("after=now") as events:
        assert next(events).name == "ready"
        for name in paused:
            local.pause(name)
        unknown = http("PUT /v1/keys/a", b"1")
        assert (unknown.status, unknown["outcome"]) == (504, "unknown")
        assert [event.name for event in events] == ["unavailable"]
    refused = reader("GET /v1/keys/a?stale")
    assert refused.status == 503 and "127.0.0.1" not in refused["error"]
    code = {"code": http("POST /v1/codes")["code"]}
    assert Http(http.port)("POST /v1/session", code)["administrator"]
    assert http("GET /v1/status").status == http("GET /readyz").status == 200
    for name in paused:
        local.resume(name)
    until(lambda: Http(http.port)("POST /v1/session", code).status == 401)


def test_after_a_recovery(local: LocalCluster, http: Http) -> None:
    """An old ETag matches nothing, and a watch starts again."""
    etag = write(local, http)
    survivor = local.leader()
    local.wipe(*(name for name in local.names if name != survivor))
    marker = ("--marker", str(local.marker_file))
    raftudp(
        local, "recover", "--accept-data-loss", "--from", survivor, *marker, "--yes", etag[1:33]
    )
    while (status := http("PUT /v1/keys/a", b"2", {"If-Match": etag}).status) != 412:
        assert status in (503, 504)
    while (answer := http("GET /v1/keys/a")).status != 200:  # the gateway's timeout is short
        assert answer.status in (503, 504)
    assert answer.body == b"1"
    with http.watch("", etag.strip('"')) as events:
        assert next(events).name == "lost"


def test_tokens_work_after_a_restore(local: LocalCluster, http: Http, reader: Http) -> None:
    """The gateway finds the new cluster without a restart."""
    write(local, http)
    backup = str(local.directory / "backup")
    raftudp(local, "backup", backup)
    local.marker_file.unlink()
    local.wipe(*local.names)
    raftudp(local, "init", "--in-memory", "--marker", str(local.marker_file))
    until(lambda: reader("GET /v1/keys/a").status == 401)
    http("POST /v1/codes")  # a code must not make the cluster look used
    raftudp(local, "restore", backup, "--marker", str(local.marker_file))
    until(lambda: reader("GET /v1/keys/a").body == b"1")


def test_a_full_store(tmp_path: Path) -> None:
    """`why` says so. A new token signs in at another gateway, and deletes a key."""
    with (
        RealCluster(tmp_path, 1, options=["--data-bytes-maximum", "2kB"]) as cluster,
        cluster.client() as client,
        gateway_process(cluster) as (http, _),
        gateway_process(cluster) as (other, _),
    ):
        keys = takewhile(lambda key: http(f"PUT /v1/keys/{key}").status == 200, count())
        assert http(f"PUT /v1/keys/{len(list(keys))}").status == 507
        until(lambda: http("GET /v1/why")["cause"] == "store-full")
        cleaner = Http(http.port, add_token(client, "cleaner", rights_from([""], [""], [])))
        code = {"code": cleaner("POST /v1/codes")["code"]}
        assert Http(other.port)("POST /v1/session", code)["name"] == "cleaner"
        assert cleaner("DELETE /v1/keys/0", None, {"Idempotency-Key": "a"})["found"] is True
