"""Who gets in, and what a token allows."""

import base64
import json
import socket
import ssl
import urllib.error
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import grpc
import pytest
from click.testing import CliRunner

from raftudp import LocalCluster
from raftudp.cli.access import access
from raftudp.errors import ConfigurationError
from raftudp.gateways.shared.access.management import add_token, remove_token, rights_from
from raftudp.gateways.shared.certificate import Certificate
from raftudp.gateways.shared.settings import GatewaySettings
from tests.gateways.shared.authority import Authority
from tests.suites.integration.etcd.clients import BY_NAME, DENIED, Grpc, Json
from tests.suites.integration.etcd.servers import administrator_token, etcdctl, log_of, server

NO_USER = "etcdserver: user name is empty"
EVERYTHING = {"key": b"\0", "range_end": b"\0"}


@pytest.fixture(scope="module")
def port(local: LocalCluster) -> Iterator[int]:
    with server(local) as port:
        yield port


@pytest.fixture(scope="module")
def token(local: LocalCluster) -> str:
    rights = rights_from(["own/", "shown/"], ["own/", "blind/"], [])
    return add_token(local.client(timeout=60), "app", rights)


@pytest.fixture
def app(port: int, token: str) -> Iterator[Grpc]:
    with Grpc(port, token) as client:
        yield client


@pytest.fixture
def administrator(local: LocalCluster, port: int) -> Iterator[Grpc]:
    with Grpc(port, administrator_token(local)) as client:
        yield client


OPEN_CALLS = {
    "Authenticate",
    "AuthStatus",
    "MemberList",
    "Health/Check",
    "Health/List",
    "Health/Watch",
}


@pytest.mark.parametrize("name", sorted(BY_NAME.keys() - OPEN_CALLS))
def test_each_call_needs_a_valid_token(port: int, name: str) -> None:
    """In gRPC and in JSON."""
    for token, text in ((None, NO_USER), ("wrong", "etcdserver: invalid auth token")):
        with Grpc(port, token) as client:
            assert client.error(name) == Json(port, token).fields(name)["error"] == text


def test_name_and_token_are_user_and_password(local: LocalCluster, port: int, token: str) -> None:
    """The log has the change with the token's name, and neither the token nor the value."""
    etcdctl(port, f"--user=app:{token}", "put", "own/audited", "secret-value")
    for user in (f"other:{token}", "app:wrong"):
        refused = etcdctl(port, f"--user={user}", "get", "own/a", check=False)
        assert "authentication failed, invalid user ID or password" in refused.stderr
    log = log_of(local, port)
    (line,) = [line for line in log if line.get("keys") == ["own/audited"]]
    assert (line["token_name"], line["operation"], line["outcome"]) == ("app", "put", "done")
    assert token not in str(log) and "secret-value" not in str(log)


@pytest.mark.parametrize(
    ("name", "fields", "is_allowed"),
    [
        ("Range", {"key": b"shown/", "range_end": b"shown0"}, True),
        ("Range", {"key": b"shown/", "range_end": b"shown0\0"}, False),
        ("Range", {"key": b"shown/", "range_end": b"\0", "count_only": True}, False),
        ("Range", {"key": b"own/", "range_end": b"shown0"}, False),
        ("Range", {"key": b"blind/a"}, False),
        ("Put", {"key": b"blind/a"}, True),
        ("Put", {"key": b"blind/a", "prev_kv": True}, False),
        ("Put", {"key": b"shown/a"}, False),
        ("DeleteRange", {"key": b"blind/", "range_end": b"blind0"}, True),
        ("DeleteRange", {"key": b"blind/a", "prev_kv": True}, False),
        ("DeleteRange", {"key": b"own/", "range_end": b"p"}, False),
    ],
)
def test_prefixes_hold_also_in_transactions(
    app: Grpc, name: str, fields: dict[str, Any], is_allowed: bool
) -> None:
    """Also in a nested branch that would not run."""
    operation = {"request_" + name.lower().replace("deleter", "delete_r"): fields}
    nested = [{"request_txn": {"success": [operation]}}]
    expected = None if is_allowed else DENIED
    assert app.error(name, **fields) == app.error("Txn", failure=nested) == expected
    if name == "Range":
        keys = {part: fields[part] for part in fields.keys() & EVERYTHING}
        assert app.error("Txn", compare=[keys]) == expected
        with app.stream("Watch") as stream:
            assert (DENIED in stream.ask(create_request=keys).cancel_reason) is not is_allowed


def test_a_lease_with_foreign_keys_is_protected(app: Grpc, administrator: Grpc) -> None:
    """A token can't end it, extend it, add keys to it, or learn its keys. It can't compact."""
    lease = app("LeaseGrant", TTL=600).ID
    app("Put", key=b"own/leased", lease=lease)
    assert app("LeaseTimeToLive", ID=lease, keys=True).keys == [b"own/leased"]
    administrator("Put", key=b"foreign", lease=lease)
    assert app.error("LeaseRevoke", ID=lease) == DENIED
    assert app.error("LeaseTimeToLive", ID=lease, keys=True) == DENIED
    assert app.error("Put", key=b"own/more", lease=lease) == DENIED
    assert app.error("Compact", revision=1) == DENIED
    with app.stream("LeaseKeepAlive") as stream, pytest.raises(grpc.RpcError, match=DENIED):
        stream.ask(ID=lease)
    assert administrator("Range", key=b"foreign").count == 1


def test_a_lease_that_does_not_exist_is_no_matter_of_rights(app: Grpc) -> None:
    """Clients need this error to notice that their lease has ended."""
    not_found = "etcdserver: requested lease not found"
    assert app.error("Put", key=b"own/a", lease=5) == app.error("LeaseRevoke", ID=5) == not_found


@pytest.mark.usefixtures("token")
def test_the_keys_of_raftudp_are_hidden(local: LocalCluster, administrator: Grpc) -> None:
    """Also from the administrator, and from a watch of all keys."""
    client = local.client(timeout=60)
    with administrator.stream("Watch") as stream:
        stream.ask(create_request={"key": b"r", "range_end": b"\0"})
        with client.lock("hidden"):
            before = client.list("raftudp/")
            assert administrator("Range", key=b"r", range_end=b"s").count == 0
            assert administrator("Range", key=before[0].key).count == 0
            assert administrator.error("Put", key=before[0].key) == DENIED
            assert administrator("DeleteRange", key=b"r", range_end=b"s").deleted == 0
            assert client.list("raftudp/") == before
        administrator("Put", key=b"seen")
        assert stream.events(1)[0].kv.key == b"seen"


def test_a_watch_ends_with_its_token(local: LocalCluster, port: int) -> None:
    """In JSON, its last object has the error."""
    client = local.client(timeout=60)
    token = add_token(client, "brief", rights_from([""], [], []))
    request = json.dumps({"create_request": {"key": base64.b64encode(b"a").decode()}})
    with (
        Grpc(port, token) as reader,
        reader.stream("Watch") as stream,
        Json(port, token).open("/v3/watch", request) as response,
    ):
        assert reader.error("LeaseGrant", TTL=5) == DENIED
        assert stream.ask(create_request={"key": b"a"}).created
        assert json.loads(response.readline())["result"]["created"]
        remove_token(client, "brief")
        with pytest.raises(grpc.RpcError, match="invalid auth token"):
            stream.receive()
        assert json.loads(response.read())["error"]["grpc_code"] == 16


@pytest.mark.usefixtures("token")
def test_callers_without_a_token_get_the_rights_of_the_named_one(local: LocalCluster) -> None:
    """Pages of other sites don't."""
    with server(local, "--anonymous-token", "app") as port, Grpc(port) as client:
        assert client.error("Put", key=b"own/a") is None
        assert client.error("Put", key=b"other") == DENIED
        assert not client("AuthStatus").enabled
        etcdctl(port, "--user=root:leftover", "put", "own/a", "1")
        body = '{"key": "b3duL2E="}'
        assert Json(port).answer("/v3/kv/put", body)[0] == 200
        assert Json(port).answer("/v3/kv/put", body, Origin="http://other.test")[0] == 403
        assert Json(port).answer("/v3/kv/put", body, Host="other.test")[0] == 403


def test_a_client_certificate_names_the_token(
    local: LocalCluster, token: str, tmp_path: Path
) -> None:
    """Only one of the given authority does. gRPC and JSON share the port with TLS too."""
    authority = Authority(tmp_path, "authority")
    own = authority.issue("server")
    app = authority.issue("app")
    foreign = Authority(tmp_path, "foreign").issue("administrator")
    options = ("--tls-certificate-file", own[0], "--tls-key-file", own[1])
    with server(local, *options, "--tls-client-ca-file", authority.file) as port:

        def error_of_put(key: bytes, files: tuple[Path, ...], token: str | None = None) -> Any:
            pems = (path.read_bytes() for path in (authority.file, *reversed(files)))
            with Grpc(port, token, grpc.ssl_channel_credentials(*pems)) as client:
                return client.error("Put", key=key)

        assert error_of_put(b"own/a", app) is None
        assert error_of_put(b"other", app) == DENIED
        assert error_of_put(b"own/a", ()) == NO_USER
        assert error_of_put(b"own/a", (), token) is None
        assert error_of_put(b"own/a", own) == DENIED
        assert error_of_put(b"own/a", foreign) is not None
        etcdctl(port, "--cacert", authority.file, "--cert", app[0], "--key", app[1], "get", "own/a")

        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(authority.file)
        context.load_cert_chain(*app)
        context.set_alpn_protocols(["http/1.1", "h2"])
        tcp = socket.create_connection(("127.0.0.1", port))
        with context.wrap_socket(tcp, server_hostname="127.0.0.1") as tls:
            assert tls.selected_alpn_protocol() == "h2"
        context.set_alpn_protocols(["http/1.1"])
        https = urllib.request.HTTPSHandler(context=context)
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), https)
        with opener.open(f"https://127.0.0.1:{port}/v3/kv/range", b'{"key": "b3duL2E="}') as answer:
            assert json.load(answer)["count"] == "1"


def test_every_certificate_of_the_authority_and_nobody_else(
    local: LocalCluster, token: str, tmp_path: Path
) -> None:
    """A certificate that names a token has only its rights, also in a stream that is open."""
    authority = Authority(tmp_path, "authority")
    tokens = local.client(timeout=60)
    own = authority.issue("server")
    options = ("--tls-certificate-file", own[0], "--tls-key-file", own[1], "--client-cert-auth")
    options += ("--anonymous-token", "administrator")
    with server(local, *options, "--tls-client-ca-file", authority.file) as port:

        def caller(*files: Path, token: str | None = None) -> Grpc:
            pems = (path.read_bytes() for path in (authority.file, *reversed(files)))
            return Grpc(port, token, grpc.ssl_channel_credentials(*pems))

        for name in ("", "some one", "system:etcd-peer:a", "*.example.com"):
            with caller(*authority.issue(name)) as client, client.stream("Watch") as stream:
                assert client.error("Put", key=b"other") is None
                if name not in ("", "some one"):
                    assert stream.ask(create_request={"key": b"other"}).created
                    add_token(tokens, name, rights_from([], ["own/"], []))
                    with pytest.raises(grpc.RpcError, match="invalid auth token"):
                        stream.receive()
                    assert client.error("Put", key=b"other") == DENIED
                    assert client.error("Put", key=b"own/a") is None
        with caller(*authority.issue("app,CN=Users")) as client:  # the last is written first
            assert client.error("Put", key=b"other") == DENIED
            assert client.error("Put", key=b"own/a") is None
        add_token(tokens, "expired", rights_from([""], [], []), expires_s=1)
        with caller(*authority.issue("expired")) as client:
            assert client.error("Range", key=b"a") == DENIED
        add_token(tokens, "removed", rights_from([""], [], []))
        named = (
            "--servers",
            ",".join(local.addresses.values()),
            f"--key-file={local.key_file}",
        )
        assert "--users-file" in CliRunner().invoke(access, ["remove", "removed", *named]).stderr
        with caller(*authority.issue("removed")) as client:
            assert client.error("DeleteRange", key=b"a") == DENIED
        with caller(*own, token=token) as client:
            assert client.error("Put", key=b"other") == DENIED
        with caller(*Authority(tmp_path, "foreign").issue("stranger")) as client:
            assert client.error("Range", key=b"a") is not None
        with caller(token=administrator_token(local)) as client:
            for name in ("Range", "Watch", "Authenticate", "MemberList"):
                assert "needs a client certificate" in str(client.error(name))
        files = ("--cacert", authority.file, "--cert", own[0], "--key", own[1])
        etcdctl(port, *files, "--user=root:leftover", "put", "a", "1")

        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(authority.file)
        https = urllib.request.HTTPSHandler(context=context)
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), https)
        for path in ("livez", "readyz", "metrics", "health", "version"):
            with opener.open(f"https://127.0.0.1:{port}/{path}") as answer:
                assert b"own/" not in answer.read()
        with pytest.raises(urllib.error.HTTPError, match="401") as refused:
            opener.open(f"https://127.0.0.1:{port}/v3/kv/range", b'{"key": "YQ=="}')
        refused.value.close()


def test_an_invalid_file_of_authorities_is_explained(tmp_path: Path) -> None:
    """Here it has a key in place of a certificate."""
    certificate, key = Authority(tmp_path, "authority").issue("server")
    settings = GatewaySettings(
        (), None, tmp_path / "token", tls_key_file=key, tls_client_ca_file=key
    )
    with pytest.raises(ConfigurationError, match="can't be used to check clients"):
        Certificate(certificate, settings).load()
