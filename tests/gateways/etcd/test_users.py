"""Declared users at both gateways, and passwords at a gateway that needs none."""

import json
from pathlib import Path

import pytest

from raftudp.client.connection import key_file
from raftudp.gateways.etcd.etcd_settings import EtcdSettings
from raftudp.gateways.etcd.loading import etcd_api
from raftudp.gateways.etcd.protocol.messages import pb
from raftudp.gateways.shared.access import passwords
from raftudp.gateways.shared.access.tokens import new_token
from raftudp.gateways.shared.access.users_file import read_users_file
from raftudp.gateways.shared.settings import TokenLimits
from raftudp.gateways.shared.users import LoginKeys
from raftudp.gateways.shared.watched_files import CHECK_INTERVAL_S
from tests.gateways.etcd.logins import APP, INVALID, WRONG, basic, call, error_of_put, log_in
from tests.gateways.etcd.raw_http2 import RawClient, grpc_fields, json_fields, message, serve
from tests.gateways.etcd.watch_stream import Watches
from tests.gateways.http.world import ADMINISTRATOR_TOKEN, GatewayWorld, Served


def change(world: GatewayWorld, path: Path, text: str, event: str = "users_file_changed") -> None:
    count = len(world.lines(event))
    path.write_text(text)
    world.until(lambda: world.skip(CHECK_INTERVAL_S) or len(world.lines(event)) > count)


def test_a_user_logs_in_and_has_its_rights(world: GatewayWorld, users: Path) -> None:
    """The log names the user, and has no password, also not one in the place of a name."""
    users.write_text(f'{APP}[users.peer]\nread = [""]')
    served = serve(world, users_file=users)
    login = log_in(served)
    assert error_of_put(served, login) is None
    assert error_of_put(served, login, "Yg==") == "etcdserver: permission denied"
    for forged in (login.replace("app", "peer"), login[:-64] + "0" * 64, "hunter2"):
        assert error_of_put(served, forged) == INVALID
    for name, password in (("app", "hunter3"), ("hunter2", "app"), ("peer", ""), ("app", login)):
        assert log_in(served, name, password) == WRONG
    names = [line.get("token_name") for line in world.lines("audit")]
    assert names == [None, None, None, "app", "app"]  # the first lines are about the users file
    assert "app" in [line.get("user") for line in world.lines("http_refused")]
    assert "hunter" not in world.log_file.read_text() and login not in world.log_file.read_text()
    assert call(served, "auth/status", {})["enabled"]
    assert "--users-file" in call(served, "auth/user/add", {})["error"]
    assert log_in(served, "administrator", ADMINISTRATOR_TOKEN) == ADMINISTRATOR_TOKEN


def test_each_load_logs_the_rights_of_all_users(world: GatewayWorld, users: Path) -> None:
    """An invalid file is not loaded. Many prefixes take several lines."""
    users.write_text('[users.app]\nread = ["a"]\nwrite = ["b"]\nallow = ["why"]')
    serve(world, users_file=users)
    change(world, users, "[", "users_file_invalid")
    change(world, users, "[users]")

    first, app, second = world.lines("audit")
    assert (first["operation"], first["users"], second["users"]) == ("load-users", 1, 0)
    assert [app[name] for name in ("user", "read", "write", "rights")] == [
        "app",
        ["a"],
        ["b"],
        ["why"],
    ]

    prefixes = [f"{number:0500}" for number in range(64)]
    change(world, users, f"[users.wide]\nwrite = {prefixes}")

    lines = world.lines("audit")[4:]
    assert [prefix for line in lines for prefix in line["write"]] == prefixes
    assert max(len(json.dumps(line)) for line in lines) < 4_096


def test_a_login_in_json_over_http2(world: GatewayWorld, users: Path) -> None:
    """curl and Go's client for HTTP choose that version with TLS."""
    served = serve(world, users_file=users)
    client = RawClient(world, served)
    fields = json_fields("POST /v3/auth/authenticate")
    for name, password in (("app", "hunter2"), ("administrator", ADMINISTRATOR_TOKEN)):
        answer = client.call(fields, json.dumps({"name": name, "password": password}).encode())
        assert error_of_put(served, json.loads(answer.body)["token"]) is None
    assert json.loads(client.call(fields, b'{"name": "app"}').body)["error"] == WRONG


def test_a_login_holds_at_other_gateways_until_the_password_changes(
    world: GatewayWorld, users: Path
) -> None:
    """A broken file changes nothing. Another signing key gives another login."""
    first = serve(world, users_file=users)
    second = serve(world, users_file=users)
    login = log_in(first)
    assert log_in(serve(world, token="b" * 16, users_file=users)) != login
    stream = Watches(world, second, token=login)
    stream.create(b"a")
    change(world, users, "[users.app", "users_file_invalid")
    assert error_of_put(second, login) is None and stream.receive().events
    change(world, users, APP)
    change(world, users.with_name("password"), "new")
    world.until(lambda: world.skip(CHECK_INTERVAL_S) or error_of_put(second, login) == INVALID)
    assert stream.caller.status(stream.call) == (16, INVALID)
    assert log_in(second) == WRONG
    assert error_of_put(first, log_in(second, password="new")) is None


def test_logins_follow_a_change_of_the_cluster_key(
    users: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """While the file has both keys, logins of both hold."""
    monkeypatch.setattr(key_file, "CHECK_US", 0)
    keys = users.with_name("key")
    old = "1" * 64
    new = "2" * 64
    keys.write_text(old)
    running = LoginKeys(keys, bytes)
    (before,) = running.logins("app", b"")
    keys.write_text(f"{new}\n{old}")
    after, still = running.logins("app", b"")
    keys.write_text(new)
    assert still == before != after and running.logins("app", b"") == [after]


@pytest.mark.parametrize("last", [APP, "[users]"], ids=["fewer rights", "no user"])
def test_open_streams_follow_the_file(world: GatewayWorld, users: Path, last: str) -> None:
    """They stay open when the user gets more rights, and can use them. Limits apply to users."""
    served = serve(world, users_file=users, watches_per_token=TokenLimits(None, {"app": 2}))
    stream = Watches(world, served, token=log_in(served))
    stream.create(b"a")
    assert stream.ask(create_request={"key": b"b"}).canceled
    change(world, users, APP.replace('read = ["a"]', 'read = ["a", "b"]'))
    stream.create(b"b")
    assert "too many" in stream.ask(create_request={"key": b"b"}).cancel_reason
    change(world, users, last)
    assert error_of_put(served, ADMINISTRATOR_TOKEN, "Yg==") is None
    assert stream.caller.status(stream.call) == (16, INVALID)
    assert not stream.caller.bodies[stream.call]


def test_a_user_hides_a_token_with_its_name(world: GatewayWorld, users: Path) -> None:
    """Other tokens keep working."""
    hidden = world.add_token("app", write=[""])
    other = world.add_token("other", write=[""])
    served = serve(world, users_file=users)
    world.until(lambda: world.lines("user_hides_token"))
    assert (error_of_put(served, hidden), log_in(served, "app", hidden)) == (INVALID, WRONG)
    assert "raftudp access remove app" in world.lines("http_refused")[0]["error"]
    assert error_of_put(served, log_in(served, "other", other)) is None


def test_a_leftover_password_at_an_open_gateway(world: GatewayWorld, users: Path) -> None:
    """A token that etcd gave out is ignored too. Real users and tokens are still checked."""
    token = world.add_token("other", write=["b"])
    served = world.gateway(api=etcd_api(EtcdSettings(anonymous_token="app")), users_file=users)
    assert log_in(served, "root", "leftover") == "etcdserver: authentication is not enabled"
    assert error_of_put(served, None) is error_of_put(served, "AbCdEfGhIjKlMnOp.12") is None
    assert b"enabled" not in call(served, "auth/status", {}).body
    assert log_in(served, "app", "wrong") == log_in(served, "other", new_token("other")) == WRONG
    assert error_of_put(served, log_in(served, "other", token), "Yg==") is None
    assert error_of_put(serve(world), "AbCdEfGhIjKlMnOp.12") == INVALID


@pytest.mark.parametrize("foreign", ["Bearer eyJa.b.c", "Basic YTpi", "x"])
def test_an_open_gateway_ignores_foreign_credentials(
    world: GatewayWorld, users: Path, foreign: str
) -> None:
    """As etcd does. They give no further rights, and do not hide a token in the other header."""
    served = world.gateway(api=etcd_api(EtcdSettings(anonymous_token="app")), users_file=users)
    assert error_of_put(served, foreign) is None
    assert error_of_put(served, foreign, "Yg==") == "etcdserver: permission denied"
    fields = grpc_fields("KV/Put", {"token": None, "authorization": foreign})
    assert RawClient(world, served).call(fields, message(pb.PutRequest(key=b"a"))).status == 0
    both = {"Authorization": foreign, "Grpc-Metadata-Token": ADMINISTRATOR_TOKEN}
    assert served("POST /v3/kv/put", {"key": "Yg=="}, both).status == 200
    assert error_of_put(serve(world), foreign) == INVALID


def test_an_open_gateway_refuses_our_own_invalid_tokens(world: GatewayWorld, users: Path) -> None:
    """Otherwise a program could get more rights when its token is removed or damaged."""
    token = world.add_token("other", write=["b"])
    served = world.gateway(api=etcd_api(EtcdSettings("administrator")), users_file=users)
    for invalid in (new_token("other"), token[:-1], f"Bearer {token}", log_in(served)[:-1]):
        assert error_of_put(served, invalid) == INVALID


def test_the_gateway_does_not_advise_a_token_to_a_user(world: GatewayWorld, users: Path) -> None:
    """A token with its name would be refused."""
    http = world.gateway(users_file=users)
    error = http("PUT /v1/keys/b", b"", basic("app:hunter2"))["error"]
    assert error.startswith("the user 'app'") and "users file" in error and "token" not in error
    assert "password" in http("GET /v1/keys/a", b"", {"Authorization": None})["error"]


def test_the_gateway_asks_only_programs_for_a_password(world: GatewayWorld, users: Path) -> None:
    """A browser would show a dialog, and a program would repeat a wrong password."""

    def schemes(http: Served, headers: dict[str, str]) -> list[str]:
        answer = http("GET /v1/keys/a", b"", {"Authorization": None, **headers})
        assert answer.status == 401
        return [challenge.split()[0] for challenge in answer.challenges]

    http = world.gateway(users_file=users)
    cookie = http("POST /v1/session", {}).headers["set-cookie"].partition(";")[0]
    assert schemes(http, {}) == schemes(http, {"User-Agent": "Wget/1.21"}) == ["Basic", "Bearer"]
    assert schemes(http, {"User-Agent": "Mozilla/5.0 (X11; Linux x86_64)"}) == ["Bearer"]
    assert schemes(http, basic("app:wrong")) == schemes(http, {"Cookie": cookie[:-9]}) == ["Bearer"]
    assert schemes(world.gateway(), {}) == ["Bearer"]


def test_the_gateway_takes_users(world: GatewayWorld, users: Path) -> None:
    """A cookie ends with the password, and can't be exchanged for a newer one."""
    text = '[users."é é"]\npassword_hash = "{}"\nwrite = ["a"]'
    users.write_text(text.format(passwords.new_hash("a:b")), "utf-8")
    http = world.gateway(users_file=users)
    right = basic("é é:a:b")
    assert [http(f"PUT /v1/keys/{key}", b"", right).status for key in "ab"] == [200, 403]
    for wrong in (basic("é é:a"), basic("other:a:b"), {"Authorization": "Basic ?"}):
        assert http("PUT /v1/keys/a", b"", wrong).status == 401
    cookie = http("POST /v1/session", {}, right).headers["set-cookie"].partition(";")[0]
    browser = {"Authorization": None, "Cookie": cookie}
    assert http("GET /v1/session", b"", browser)["name"] == "é é"
    assert http("POST /v1/session", {}, {**browser, **basic("a:b")}).status == 401
    change(world, users, APP)
    assert http("GET /v1/session", b"", browser).status == 401


def test_a_running_gateway_keeps_its_secrets_if_placeholders_replace_them(
    world: GatewayWorld, users: Path
) -> None:
    http = world.gateway(users_file=users)
    token_file = world.directory / f"token-{ADMINISTRATOR_TOKEN}"
    placeholder = "${RAFTUDP_ADMIN_TOKEN}"

    change(world, token_file, placeholder, "token_file_invalid")
    change(world, users.with_name("password"), placeholder, "users_file_invalid")

    assert http("GET /v1/session", token=placeholder).status == 401
    assert http("GET /v1/session", b"", basic(f"app:{placeholder}")).status == 401
    assert http("GET /v1/session")["name"] == "administrator"
    assert http("GET /v1/session", b"", basic("app:hunter2"))["name"] == "app"


def session_of(http: Served, name: str, token: str) -> dict[str, str]:
    """Sign in with a link from behind a proxy, and return the headers of the later requests."""
    proxy = basic("staff:for-the-proxy")
    code = http("POST /v1/codes", token=token)["code"]
    answer = http("POST /v1/session", {"code": code}, proxy)
    assert answer["name"] == name
    return {**proxy, "Cookie": answer.headers["set-cookie"].partition(";")[0]}


def test_a_session_ignores_the_password_of_a_proxy(world: GatewayWorld, users: Path) -> None:
    """It has the rights of its cookie, and only until its sign-out."""
    http = world.gateway(users_file=users)
    browser = session_of(http, "shop", world.add_token("shop", write=["shop/"]))

    assert http("PUT /v1/keys/shop/a", b"", browser).status == 200
    assert http("PUT /v1/keys/a", b"", browser).status == 403
    assert http("GET /v1/session", b"", {**browser, "Cookie": None}).status == 401

    assert http("DELETE /v1/session", b"", browser).status == 200
    assert http("GET /v1/session", b"", browser).status == 401


def test_our_own_passwords_count_beside_a_cookie(world: GatewayWorld, users: Path) -> None:
    http = world.gateway(users_file=users)
    browser = session_of(http, "shop", world.add_token("shop", write=["shop/"]))
    token = world.add_token("other", read=["a"])

    for pair in ("app:hunter2", f"administrator:{ADMINISTRATOR_TOKEN}", f"other:{token}"):
        answer = http("GET /v1/session", b"", browser | basic(pair))
        assert answer["name"] == pair.partition(":")[0]
    for pair in ("app:wrong", "administrator:wrong", f"other:{new_token('other')}"):
        assert http("GET /v1/session", b"", browser | basic(pair)).status == 401


@pytest.mark.parametrize("path", ["/v1/session", "/v1/codes"])
def test_a_cookie_gets_no_cookie_or_link(world: GatewayWorld, users: Path, path: str) -> None:
    """An ignored password does not change that, but a user's password does."""
    http = world.gateway(users_file=users)
    browser = session_of(http, "administrator", ADMINISTRATOR_TOKEN)

    for headers in (browser, {**browser, "Authorization": None}):
        answer = http(f"POST {path}", b"", headers)
        assert answer.status == 401 and "set-cookie" not in answer.headers
    assert http(f"POST {path}", b"", browser | basic("app:hunter2")).status == 200


def test_a_mistyped_user_is_explained_beside_a_cookie(world: GatewayWorld, users: Path) -> None:
    """A browser keeps the cookie of a session that has ended, and sends it with its sign-in."""
    http = world.gateway(users_file=users)
    browser = session_of(http, "administrator", ADMINISTRATOR_TOKEN)
    http("DELETE /v1/session", b"", browser)

    answer = http("POST /v1/session", {}, browser | basic("apq:hunter2"))
    assert answer["error"] == "the user or the password is wrong"


@pytest.mark.parametrize(
    "last",
    [
        APP.replace('["a"]', "[]"),
        APP.replace("read", "# read").replace("write", "# write"),
        "".join(f"# {line}\n" for line in APP.splitlines()),
    ],
    ids=["empty lists", "no lists", "only comments"],
)
def test_the_last_rights_can_be_removed(world: GatewayWorld, users: Path, last: str) -> None:
    served = serve(world, users_file=users)
    login = log_in(served)

    change(world, users, "\n", "users_file_invalid")  # as during `COMMAND > users.toml`
    assert error_of_put(served, login) is None

    users.write_text(last)
    read_users_file(users)  # for an invalid file, `change` would wait for a long time
    change(world, users, last)
    assert error_of_put(served, login) is not None


def test_a_user_without_a_field_of_rights_is_logged(world: GatewayWorld, users: Path) -> None:
    users.write_text(f"{APP}[users.idle]\nread = []\n[users.forgotten]")

    serve(world, users_file=users)

    world.until(lambda: world.lines("user_without_rights"))
    assert {line["user"] for line in world.lines("user_without_rights")} == {"forgotten"}
