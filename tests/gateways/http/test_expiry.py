"""The `ttl` of transactions, and the renewal of a key with PATCH."""

from typing import Any

import pytest

from raftudp.core.store.commands import PutWithTtl
from raftudp.feature_level import LEVEL_SUPPORTED, TIME_PER_KEY, TIMED_TRANSACTIONS
from tests.gateways.http.world import GatewayWorld, Served
from tests.in_memory_cluster import ELECTION_US, InMemoryCluster


def transaction(http: Served, *, has_lock: bool) -> dict[str, Any]:
    body: dict[str, Any] = {"put": {"a": "1", "b": "2"}}
    if has_lock:
        body["lock"] = {"name": "job", "token": http("POST /v1/locks/job?ttl=600")["token"]}
    return body


@pytest.mark.parametrize("has_lock", [False, True])
def test_the_keys_of_a_transaction_expire(
    http: Served, world: GatewayWorld, has_lock: bool
) -> None:
    body = transaction(http, has_lock=has_lock)

    assert http("POST /v1/transaction", body | {"ttl": {"a": 120}}).status == 200
    assert world.store.ttl_s(b"a") == 120
    assert "raftudp-lifetime" not in http("GET /v1/keys/b?lifetime").headers

    times = [{"key": {"base64": "YQ=="}, "value": 1.5}, {"key": "b", "value": "2m"}]
    assert http("POST /v1/transaction", body | {"ttl": times}).status == 200
    assert (world.store.ttl_s(b"a"), world.store.ttl_s(b"b")) == (1.5, 120)
    if has_lock:
        assert world.store.ttl_s(b"raftudp/lock/job") == 600

    assert http("POST /v1/transaction", body).status == 200
    assert "raftudp-lifetime" not in http("GET /v1/keys/a?lifetime").headers


@pytest.mark.parametrize("has_lock", [False, True])
@pytest.mark.parametrize(
    ("level", "times", "needed"),
    [
        (11, {"a": 60, "b": 60}, TIMED_TRANSACTIONS),
        (TIMED_TRANSACTIONS - 1, {"a": 60, "b": 60}, TIMED_TRANSACTIONS),
        (TIME_PER_KEY - 1, {"a": 60}, TIME_PER_KEY),
    ],
)
def test_a_transaction_with_ttl_needs_the_level(
    world: GatewayWorld, level: int, times: dict[str, int], needed: int, has_lock: bool
) -> None:
    """The refusal changes nothing, and is not remembered for its `Idempotency-Key`."""
    world.store = InMemoryCluster(1).run_version(level).create_cluster()
    world.store.run_version(LEVEL_SUPPORTED).run(ELECTION_US)
    http = world.gateway()
    token = world.add_token("shop", write=[""])
    body = transaction(http, has_lock=has_lock)
    request = ("POST /v1/transaction", body | {"ttl": times}, {"Idempotency-Key": "first"}, token)

    refused = http(*request)
    assert (refused.status, refused["outcome"]) == (501, "not done")
    assert "raftudp level raise" in refused["error"]
    assert world.store.value(b"a") is None
    assert world.lines("audit")[-1]["outcome"] == "not done"
    assert http(*request).status == 501

    world.store.raise_level(needed)
    assert http(*request).status == 200
    assert world.store.ttl_s(b"a") == 60


@pytest.mark.parametrize(
    ("query", "fields", "advice"),
    [
        ("", {"ttl": 60}, "write ttl as {KEY:"),
        ("", {"ttl": {"b": 60}}, "ttl has the key 'b', but put does not"),
        ("", {"ttl": {"a": 0}}, "the ttl of 'a' is 1 to"),
        ("", {"ttl": {"a": True}}, "not a duration"),
        ("", {"ttl": {"a": None}}, "not a duration"),
        ("?ttl=60", {"ttl": {"a": 60}}, '"ttl": {KEY: SECONDS}'),
        ("?ttl=60", {"put": {"a": "1", "b": "1"}}, '"ttl": {KEY: SECONDS}'),
        ("?ttl=0", {}, "ttl is 1 to"),
        ("?tll=9", {}, "ttl"),
    ],
)
def test_a_wrong_ttl_of_a_transaction_writes_nothing(
    http: Served, world: GatewayWorld, query: str, fields: dict[str, object], advice: str
) -> None:
    answer = http(f"POST /v1/transaction{query}", {"put": {"a": "1"}, **fields})

    assert answer.status == 400 and advice in answer["error"]
    assert world.store.value(b"a") is None


def test_audit_lines_show_the_ttl(http: Served, world: GatewayWorld) -> None:
    http("PUT /v1/keys/a?ttl=10", b"1", {"If-None-Match": "*"})
    http("PUT /v1/keys/a?ttl=20", b"1")
    http("PATCH /v1/keys/a?ttl=30")
    http("POST /v1/transaction?ttl=40", {"put": {"a": "1"}})
    http("PUT /v1/keys/a", b"1")
    http("PATCH /v1/keys/a?ttl=50")

    lines = world.lines("audit")
    assert [(line["operation"], line.get("ttl_s"), line["outcome"]) for line in lines] == [
        ("put", 10, "done"),
        ("put", 20, "done"),
        ("expire", 30, "done"),
        ("transaction", 40, "done"),
        ("put", None, "done"),
        ("expire", 50, "not done"),
    ]
    assert all(line["keys"] == ["a"] for line in lines)


def test_each_audit_line_of_a_large_transaction_shows_the_ttl(
    http: Served, world: GatewayWorld
) -> None:
    put = {letter * 3_000: "" for letter in "ab"}
    http("POST /v1/transaction", {"put": put, "ttl": dict.fromkeys(put, 40)})

    assert [line["ttl_s"] for line in world.lines("audit")] == [40, 40]


def test_keys_with_different_times_get_separate_audit_lines(
    http: Served, world: GatewayWorld
) -> None:
    times = {"a": 40, "c": 50, "d": 40}
    http("POST /v1/transaction", {"put": dict.fromkeys("abcd", ""), "delete": ["e"], "ttl": times})

    lines = world.lines("audit")
    assert [(line["keys"], line.get("ttl_s"), line["part"], line["bytes"]) for line in lines] == [
        (["a", "d"], 40, 1, 4),
        (["b", "e"], None, 2, 0),
        (["c"], 50, 3, 0),
    ]


def test_a_plain_ttl_is_for_the_only_written_key(http: Served, world: GatewayWorld) -> None:
    body = {"expect": {"b": None}, "put": {"a": "1"}, "delete": ["c"]}

    assert http("POST /v1/transaction?ttl=2m", body).status == 200
    assert world.store.ttl_s(b"a") == 120
    (line,) = world.lines("audit")
    assert (line["keys"], line["ttl_s"]) == (["a", "c"], 120)


@pytest.mark.parametrize("path", ["/v1/keys/cart?", "/v1/keys?key=cart&"])
@pytest.mark.parametrize("ttl_s", [30, 900])
def test_a_renewal_changes_only_the_time(
    http: Served, world: GatewayWorld, path: str, ttl_s: int
) -> None:
    """It needs no right to read."""
    etag = http("PUT /v1/keys/cart?ttl=600", b"tea").headers["etag"]
    token = world.add_token("shop", write=["cart"])

    assert http(f"PATCH {path}ttl={ttl_s}", token=token)["outcome"] == "done"

    read = http("GET /v1/keys/cart")
    assert (read.body, read.headers["etag"]) == (b"tea", etag)
    assert world.store.ttl_s(b"cart") == ttl_s


def test_a_put_without_a_body_empties_the_value(http: Served, world: GatewayWorld) -> None:
    """A program may write a key whose existence is all that counts, as a sign of life."""
    http("PUT /v1/keys/cart?ttl=600", b"tea")

    assert http("PUT /v1/keys/cart?ttl=30").status == 200

    assert (world.store.value(b"cart"), world.store.ttl_s(b"cart")) == (b"", 30)


def test_only_a_key_with_its_own_time_is_renewed(http: Served, world: GatewayWorld) -> None:
    lease = http("POST /v1/leases?ttl=600")["lease"]
    http(f"PUT /v1/keys/leased?lease={lease}")
    http("PUT /v1/keys/permanent")
    http("POST /v1/locks/job?ttl=600")
    world.store.write(PutWithTtl(b"raftudp/other", b"", 600_000, None, None))

    for key, status, advice in [
        ("absent", 404, "use PUT with ?ttl="),
        ("permanent", 409, "write it with PUT"),
        ("leased", 409, f"PUT /v1/leases/{lease}"),
        ("raftudp/lock/job", 400, "PUT /v1/locks/NAME"),
        ("raftudp/other", 400, "reserved"),
    ]:
        answer = http(f"PATCH /v1/keys/{key}?ttl=1")
        assert (answer.status, answer["outcome"]) == (status, "not done")
        assert advice in answer["error"]

    assert world.store.value(b"absent") is None
    assert "raftudp-lifetime" not in http("GET /v1/keys/permanent?lifetime").headers
    assert world.store.ttl_s(b"raftudp/lock/job") == world.store.ttl_s(b"raftudp/other") == 600


@pytest.mark.parametrize(
    ("query", "body", "headers", "status", "advice"),
    [
        ("", b"", {}, 400, "add ?ttl=SECONDS"),
        ("?ttl=0", b"", {}, 400, "ttl is 1 to"),
        ("", {"ttl": 5}, {}, 400, "put ttl into the URL"),
        ("?ttl=5", b"coffee", {}, 400, "has no body"),
        ("?ttl=5&keep_lease", b"", {}, 400, "unknown here"),
        ("?ttl=5", b"", {"If-Match": "*"}, 400, "only GET, PUT and DELETE"),
        ("?ttl=5", b"", {"If-None-Match": "*"}, 400, "only GET, PUT and DELETE"),
        ("?ttl=5", b"", {"Origin": "https://other.example"}, 403, ""),
    ],
)
def test_a_wrong_renewal_changes_nothing(
    http: Served,
    world: GatewayWorld,
    *,
    query: str,
    body: object,
    headers: dict[str, str],
    status: int,
    advice: str,
) -> None:
    http("PUT /v1/keys/cart?ttl=600", b"tea")

    answer = http(f"PATCH /v1/keys/cart{query}", body, headers)

    assert answer.status == status and advice in answer["error"]
    assert (world.store.value(b"cart"), world.store.ttl_s(b"cart")) == (b"tea", 600)


def test_a_repeated_renewal_does_not_undo_a_later_one(http: Served, world: GatewayWorld) -> None:
    once = {"Idempotency-Key": "first"}
    http("PUT /v1/keys/cart?ttl=600", b"tea")
    http("PATCH /v1/keys/cart?ttl=30", headers=once)
    assert world.store.ttl_s(b"cart") == 30
    http("PATCH /v1/keys/cart?ttl=900")

    repeated = http("PATCH /v1/keys/cart?ttl=30", headers=once)

    assert (repeated.status, repeated.headers["idempotent-replayed"]) == (200, "true")
    assert world.store.ttl_s(b"cart") == 900


def test_metrics_name_the_method(http: Served) -> None:
    http("PATCH /v1/keys/cart?ttl=30")

    assert b'method="PATCH"' in http("GET /metrics").body
