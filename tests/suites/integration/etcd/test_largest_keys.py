"""The longest keys and the largest values, through each of the four interfaces."""

import base64
from collections.abc import Iterator
from itertools import islice
from pathlib import Path
from urllib.parse import quote

import pytest

from raftudp import Client, InvalidRequest, LocalCluster
from raftudp.client.inspection.json_fields import lease_text
from raftudp.limits import KEY_BYTES_MAXIMUM, LOCK_PREFIX, VALUE_BYTES_MAXIMUM
from tests.suites.integration.captured_shell import shell
from tests.suites.integration.commands import call
from tests.suites.integration.etcd.clients import Grpc, Json
from tests.suites.integration.http_gateway.callers import TIMEOUT_S, Http, gateway_process

pytestmark = pytest.mark.timeout(300)
PREFIX = b"\xff" * (KEY_BYTES_MAXIMUM - 1)
KEYS = [PREFIX + bytes([last]) for last in (0xFD, 0xFE, 0xFF)]
"""The last keys that are possible. Each byte needs an escape sequence in a URL and in the shell."""
OLD, NEW = (bytes([byte]) * VALUE_BYTES_MAXIMUM for byte in (0x80, 0x81))
"""Each fills a page, so the next page begins after a key of the largest size."""


@pytest.fixture
def own(local: LocalCluster) -> Iterator[Client]:
    """A client of the cluster, which has the three keys with the value `OLD`."""
    with local.client(timeout=TIMEOUT_S) as client:
        client.delete_prefix(b"")
        for key in KEYS:
            client.put(key, OLD)
        yield client


@pytest.fixture
def http(local: LocalCluster) -> Iterator[Http]:
    with gateway_process(local) as (caller, _):
        yield caller


def has(client: Client, *values: bytes) -> bool:
    """Whether the keys have these values. A failed comparison would print megabytes."""
    return [item[:2] for item in client.list(PREFIX)] == list(zip(KEYS, values, strict=False))


def in_json(data: bytes) -> dict[str, str]:
    return {"base64": base64.b64encode(data).decode()}


def test_python(own: Client) -> None:
    """Each kind of write, with two values where it can have two. One byte more is refused."""
    first, second, third = KEYS
    before = own.list(PREFIX).revision
    with own.watch(PREFIX) as watch, own.lease(ttl=600) as lease:
        assert [change[:2] for change in islice(watch, 3)] == [(key, OLD) for key in KEYS]
        assert own.compare_and_set(first, OLD, NEW)
        assert own.compare_and_set(second, OLD, NEW, lease=lease)
        assert own.compare_and_set(third, OLD, NEW, ttl=600)
        assert has(own, NEW, NEW, NEW) and own.lifetime(third)
        assert own.transact({first: NEW}, put={first: OLD})
        assert own.transact(put={first: NEW, second: OLD})
        assert own.delete(third, expected=NEW)
        values = [change.value for change in islice(watch, 7)]
        assert values == [NEW, NEW, NEW, OLD, NEW, OLD, None]
    assert own.get(third, revision=before).value == OLD
    assert not own.read_page(PREFIX, second).items
    with own.lock("n" * (KEY_BYTES_MAXIMUM - len(LOCK_PREFIX))) as held:
        assert held.token
    for key, value in ((first + b"x", b""), (first, OLD + b"x")):
        with pytest.raises(InvalidRequest, match="at most"):
            own.put(key, value)
    assert own.compare().equal


def test_backup_and_restore(own: Client, local: LocalCluster, tmp_path: Path) -> None:
    """The restore adds one key, and replaces one large value by another."""
    options = [str(tmp_path / "backup"), "--key-file", str(local.key_file), "--servers"]
    options.append(",".join(f"{name}={address}" for name, address in local.addresses.items()))
    assert call("backup", *options).returncode == 0
    own.transact(put={KEYS[0]: NEW}, delete=KEYS[1:2])
    options += ["--marker", str(local.marker_file), "--yes", own.cluster_id.hex()]
    assert call("restore", *options).returncode == 0
    assert has(own, OLD, OLD, OLD)


def test_the_shell(own: Client, tmp_path: Path) -> None:
    """An export has all pages. A line can have a key and two values as escape sequences."""
    file = tmp_path / "keys.jsonl"
    assert shell(own, f"export --file {file}", "del --prefix '' --yes") == 0
    assert has(own)
    assert shell(own, f"import {file} --yes", f"import {file} --yes") == 0
    words = ["".join(f"\\x{byte:02x}" for byte in data) for data in (KEYS[2], OLD, NEW)]
    assert shell(own, "submit compare --escapes " + " ".join(f"'{word}'" for word in words)) == 0
    assert has(own, OLD, OLD, NEW)


def test_http(own: Client, http: Http) -> None:
    """A URL can have the longest prefix and the longest `after`."""
    after = b""
    keys = []
    for is_last in (False, False, True):
        page = http(f"GET /v1/keys?prefix={quote(PREFIX)}&after={quote(after)}")
        (item,) = page["items"]
        after = base64.b64decode(item["key"]["base64"])
        keys.append(after)
        assert page["more"] != is_last
    assert keys == KEYS
    assert not http(f"GET /v1/keys?prefix={quote(after)}&after={quote(after)}")["items"]
    with http.watch(f"prefix={quote(KEYS[0])}") as events:
        assert [next(events).name for _ in range(2)] == [None, "ready"]
        assert http(f"PUT /v1/keys/{quote(KEYS[0])}", NEW).status == 200
        assert next(events).data["value"] == in_json(NEW)
    assert http(f"GET /v1/keys/{quote(KEYS[0])}").body == NEW
    expect, put = ([{"key": in_json(KEYS[1]), "value": in_json(one)}] for one in (OLD, NEW))
    assert http("POST /v1/transaction", {"expect": expect, "put": put}).status == 200
    assert has(own, NEW, NEW, OLD)


def test_the_api_of_etcd(own: Client, client: Grpc, port: int) -> None:
    """A program continues a range with the last key and a zero byte. Events have both values."""
    everything = {"key": b"\0", "range_end": b"\0"}
    assert [one.key for one in client("Range", **everything).kvs] == KEYS
    for position, key in enumerate(KEYS, 1):
        page = client("Range", key=key + b"\0", range_end=b"\0", limit=1, keys_only=True)
        assert [one.key for one in page.kvs] == KEYS[position : position + 1]

    def swap(key: bytes) -> dict[str, object]:
        return {
            "compare": [{"key": key, "target": "VALUE", "value": OLD}],
            "success": [{"request_put": {"key": key, "value": NEW, "prev_kv": True}}],
            "failure": [{"request_range": {"key": key}}],
        }

    with client.stream("Watch") as stream:
        one_key = {"key": KEYS[0], "range_end": KEYS[0] + b"\0", "prev_kv": True}
        assert not stream.ask(create_request=one_key).canceled
        assert client("Txn", **swap(KEYS[0])).responses[0].response_put.prev_kv.value == OLD
        (event,) = stream.events(1)
        assert (event.kv.value, event.prev_kv.value) == (NEW, OLD)
    assert client("Txn", **swap(KEYS[0])).responses[0].response_range.kvs[0].value == NEW
    assert Json(port).fields("Txn", **swap(KEYS[1]))["succeeded"]
    deleted = client("DeleteRange", key=KEYS[1] + b"\0", range_end=b"\0", prev_kv=True)
    assert [one.key for one in deleted.prev_kvs] == KEYS[2:]
    assert has(own, NEW, NEW)


def test_the_keys_of_a_lease(
    own: Client, client: Grpc, http: Http, capsys: pytest.CaptureFixture[str]
) -> None:
    """So many of them fit into no message, so they come in pages."""
    keys = [(b"%04d" % number).ljust(KEY_BYTES_MAXIMUM, b".") for number in range(1_001)]
    lease = own.grant_lease(600).id
    for first in range(0, len(keys), 100):
        puts = [{"request_put": {"key": key, "lease": lease}} for key in keys[first : first + 100]]
        client("Txn", success=puts)
    assert own.lease_info(lease, keys=True).keys == tuple(keys)
    assert client("LeaseTimeToLive", ID=lease, keys=True).keys == keys
    assert shell(own, f"lease show {lease_text(lease)}") == 0
    assert capsys.readouterr().out.count(keys[0][4:].decode()) == len(keys)
    path = f"GET /v1/leases/{lease_text(lease)}?keys"
    pages = [http(path)]
    while pages[-1]["more"]:
        pages.append(http(f"{path}&after={pages[-1]['keys'][-1]}"))
    assert [key.encode() for page in pages for key in page["keys"]] == keys
