"""What a token allows, and how much it may use."""

import json
from typing import Any

import pytest

from raftudp.client.client_base import keyspace_of
from raftudp.client.requests import Get
from raftudp.core.store.commands import Delete, Put
from raftudp.errors import ConfigurationError
from raftudp.gateways.http import shared_state
from raftudp.gateways.http.app import ROUTES
from raftudp.gateways.http.loading import gateway_api
from raftudp.gateways.shared import authentication, known_caller
from raftudp.gateways.shared.access.management import rights_from
from raftudp.gateways.shared.access.rights import Right
from raftudp.gateways.shared.access.tokens import hash_of, new_token, record_key
from raftudp.gateways.shared.settings import parse_token_limits
from raftudp.limits import KEY_BYTES_MAXIMUM, TOKEN_PREFIXES_MAXIMUM
from tests.gateways.http.world import GatewayWorld, Served
from tests.in_memory_async_client import Pause


@pytest.fixture
def token(world: GatewayWorld) -> str:
    return world.add_token("reports", read=["settings/"], write=["reports/"])


def test_every_route_needs_a_valid_token(http: Served, token: str) -> None:
    """This includes routes that are added later."""
    requests = {
        f"{method} {route.path_format.format(key='k', name='n', lease='1')}"
        for route in ROUTES
        for method in route.methods - {"HEAD"}
    }
    for wrong in ("é", f"raftudp_reports_{'0' * 64}", hash_of(token).hex()):
        allowed = {each for each in requests if http(each, token=wrong).status != 401}
        assert allowed == {"GET /v1/openapi.json", "DELETE /v1/session"}


@pytest.mark.parametrize(
    ("request_line", "body", "right", "key"),
    [
        ("GET /v1/keys/secret", b"", "read", "secret"),
        ("GET /v1/key?key=secret", b"", "read", "secret"),
        ("GET /v1/keys?key=reports/1", b"", "read", "reports/1"),
        ("GET /v1/keys?prefix=sec", b"", "read", "sec"),
        ("GET /v1/watch?prefix=sec", b"", "read", "sec"),
        ("PUT /v1/keys/settings/1", b"x", "write", "settings/1"),
        ("PATCH /v1/keys/settings/1?ttl=5", b"", "write", "settings/1"),
        ("DELETE /v1/keys/settings/1", b"", "write", "settings/1"),
        ("POST /v1/transaction", {"expect": {"reports/1": ""}}, "read", "reports/1"),
        ("POST /v1/transaction", {"put": {"reports/2": "", "b": ""}}, "write", "b"),
        ("POST /v1/transaction", {"delete": ["secret"]}, "write", "secret"),
        ("POST /v1/transaction", {"lock": {"name": "job", "token": 1}}, "write", "job"),
        ("POST /v1/locks/job", b"", "write", "job"),
        ("PUT /v1/locks/job?token=1&ttl=5", b"", "write", "job"),
        ("DELETE /v1/locks/job?token=1", b"", "write", "job"),
        ("POST /v1/call", b"x", "call", None),
        ("POST /v1/ask", b"x", "ask", None),
        ("GET /v1/status", b"", "status", None),
        ("GET /v1/why", b"", "why", None),
    ],
)
def test_a_refusal_names_token_key_and_right(
    http: Served, token: str, request_line: str, body: object, right: str, key: str | None
) -> None:
    """Both in fields and in the text."""
    answer = http(request_line, body, token=token)
    assert answer.status == 403
    assert (answer["token_name"], answer["right"], answer["key"]) == ("reports", right, key)
    assert all(repr(word) in answer["error"] for word in ("reports", right, key) if word)


def test_the_right_to_write_reveals_nothing(http: Served, token: str) -> None:
    """Neither a condition nor a delete tells whether a key exists."""
    for method in ("PUT", "DELETE"):
        for header in ("If-Match", "If-None-Match"):
            assert http(f"{method} /v1/keys/reports/1", b"", {header: "*"}, token).status == 403
    assert http("DELETE /v1/keys/reports/1", token=token)["found"] is None


def test_a_slow_cluster_and_a_removed_token(
    http: Served, world: GatewayWorld, token: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each read takes 0.8 s. A request needs one for its token. A later one sees the removal."""
    reads = []
    for module in (authentication, known_caller):
        monkeypatch.setattr(module, "boot_us", lambda: 800_000 * (1 + len(reads)))

    async def take_time(operation: Any) -> None:
        reads.append(operation.key)

    http.client.after = take_time
    assert http("PUT /v1/keys/reports/1", token=token).status == 200
    assert reads == [record_key("reports"), b"reports/1"]
    world.store.write(Delete(record_key("reports")))
    assert http("PUT /v1/keys/reports/1", token=token).status == 401


@pytest.mark.parametrize("cause", ["expiry", "newer read", "user"])
def test_a_token_that_was_just_accepted_can_end(
    http: Served, world: GatewayWorld, token: str, monkeypatch: pytest.MonkeyPatch, cause: str
) -> None:
    """The server does not wait until its read of the record is old, if it knows better."""
    monkeypatch.setattr(authentication, "RECORD_AGE_US_MAXIMUM", 10**12)
    assert http("PUT /v1/keys/reports/1", token=token).status == 200
    if cause == "expiry":
        monkeypatch.setattr(authentication.TokenHash, "has_expired", lambda *_: True)
    elif cause == "user":
        monkeypatch.setitem(http.gateway.authenticator.users.by_name, "reports", None)
    else:
        world.store.write(Delete(record_key("reports")))
        assert http("GET /v1/keys", token=new_token("reports")).status == 401
    assert http("PUT /v1/keys/reports/1", token=token).status == 401


@pytest.mark.parametrize(
    "request_line",
    [
        "PUT /v1/keys/a",
        "POST /v1/leases?ttl=600",
        "PUT /v1/leases/7",
        "DELETE /v1/leases/7",
        "POST /v1/call",
        "POST /v1/ask",
    ],
)
def test_a_token_that_is_removed_before_the_body_arrives(
    http: Served, world: GatewayWorld, request_line: str
) -> None:
    """The request is refused, although the token was valid when the headers arrived."""
    world.run(keyspace_of(http.client).grant(600, 7))
    token = world.add_token("app", write=["a"], others=[Right.CALL, Right.ASK])
    call = http.begin(request_line, b"", {"Expect": "100-continue", "Content-Length": "2"}, token)
    assert call.answer().status == 100

    world.store.write(Delete(record_key("app")))
    world.skip(1)

    call.send(b"{}")
    assert call.answer().status == 401


def test_a_watch_sends_nothing_while_its_token_cannot_be_checked(world: GatewayWorld) -> None:
    """The token may have been removed, and changes can arrive before the answer of the check."""
    http = world.gateway(timeout_s=600)
    watch = http.begin("GET /v1/watch", token=world.add_token("app", read=["a"]))
    watch.events(b"ready")
    other = http.begin("GET /v1/watch?prefix=a")
    other.events(b"ready")

    pause = http.client.before = Pause(lambda each: isinstance(each, Get))
    world.store.write(Delete(record_key("app")))
    world.until(lambda: pause.is_reached)
    world.skip(1)

    world.store.write(Put(b"a", b"secret"))
    other.events(b"secret")
    world.skip(1)

    pause.resume()
    assert b"secret" not in watch.answer().body


def test_limits_for_each_token(world: GatewayWorld, token: str) -> None:
    """They don't apply to other tokens, and a watch that ends makes room."""
    limits = parse_token_limits("", "1,other=2")
    http = world.gateway(api=gateway_api(waiting_locks_per_token=limits), watches_per_token=limits)
    other = world.add_token("other", read=[""])
    watches = [http.begin("GET /v1/watch", token=each) for each in (token, other, other, "", "")]
    for watch in watches:
        watch.events(b"ready")
    for each, name in ((token, "reports"), (other, "other")):
        refused = http("GET /v1/watch", token=each)
        assert refused.status == 429 and repr(name) in refused["error"]
    watches[0].socket.close()
    world.until(lambda: http.shared.watch_quota.used == 4)
    http.begin("GET /v1/watch", token=token).events(b"ready")
    http("POST /v1/locks/reports/1")
    http.begin("POST /v1/locks/reports/1?wait=100", token=token)
    world.until(lambda: http.shared.lock_quota.used)
    assert http("POST /v1/locks/reports/1?wait=100", token=token).status == 429


def test_the_log_names_who_has_all_watches(
    world: GatewayWorld, token: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """That is not the token that is refused."""
    monkeypatch.setattr(shared_state, "HTTP_WATCHES_MAXIMUM", 1)
    http = world.gateway()
    http.begin("GET /v1/watch", token=token).events(b"ready")
    assert http("GET /v1/watch").status == 429
    (line,) = world.lines("http_refused")
    assert (line["token_name"], line["top_token_name"]) == ("administrator", "reports")


def test_one_token_cannot_have_all_watches(world: GatewayWorld, token: str) -> None:
    """A program with 2,000 keys has room, and one with more does not lock the others out."""
    http = world.gateway()
    http.shared.watch_quota.take(2_000, "reports")
    http.begin("GET /v1/watch", token=token).events(b"ready")
    http.shared.watch_quota.take(shared_state.HTTP_TOKEN_WATCHES_MAXIMUM - 2_001, "reports")
    assert http("GET /v1/watch", token=token).status == 429
    http.begin("GET /v1/watch").events(b"ready")


@pytest.mark.parametrize("text", ["many", "1,2", "a=1,a=2", "a=", "-1", "a/b=1", "²"])
def test_a_wrong_limit(text: str) -> None:
    """The error has an example."""
    with pytest.raises(ConfigurationError, match="100,reports=500"):
        parse_token_limits("--watches-per-token", text)


@pytest.mark.parametrize(
    "damage",
    [{"tokens": [{}]}, {"tokens": [{"sha256": "x", "expires_s": None}]}, {"read": [1]}, None],
)
def test_a_damaged_record_allows_nothing(
    http: Served, world: GatewayWorld, token: str, damage: dict[str, Any] | None
) -> None:
    """Its token is refused like an unknown one."""
    key = record_key("reports")
    value = json.dumps(json.loads(world.store.value(key)) | damage) if damage else "{"
    world.store.write(Put(key, value.encode()))
    assert http("PUT /v1/keys/reports/1", token=token).status == 401


@pytest.mark.parametrize(
    ("prefixes", "text"),
    [
        (["a"] * (TOKEN_PREFIXES_MAXIMUM + 1), "use fewer"),
        (["\udcff"], "is not UTF-8"),
        (["é" * KEY_BYTES_MAXIMUM], "a prefix has at most"),
    ],
)
def test_wrong_prefixes(prefixes: list[str], text: str) -> None:
    """No token gets them."""
    with pytest.raises(ConfigurationError, match=text):
        rights_from(prefixes, [], [])


def test_the_last_valid_token_file_stays_in_use(http: Served, world: GatewayWorld) -> None:
    """The log says so once. A valid file then replaces it."""
    file = http.gateway.settings.token_file
    file.write_text("short")
    for _ in range(2):
        http.gateway.reload()
    assert http("GET /v1/keys").status == 200
    assert len(world.lines("token_file_invalid")) == 1
    file.write_text("b" * 16)
    http.gateway.reload()
    assert [http("GET /v1/keys", token=each).status for each in ("", "b" * 16)] == [401, 200]
