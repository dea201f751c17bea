"""The Secrets for clients on Kubernetes: the application key and the administrator's token."""

import base64

import pytest
from click.testing import CliRunner
from structlog.testing import capture_logs

from raftudp.cli.sync_secrets import sync_secrets
from raftudp.errors import ConfigurationError
from raftudp.formats.wire.keys import application_key_text
from raftudp.server.runtime.key_files.key_creation import new_key_text
from raftudp.system.kubernetes.secret_fields import Secret, SecretName
from raftudp.system.kubernetes.secret_sync import SecretSync
from tests.system.kubernetes.api_server import ApiServer

pytestmark = pytest.mark.thorough

KEY = SecretName("here", "key")
TOKEN = SecretName("here", "token")
APPLICATIONS = (SecretName("here", "application"), SecretName("there", "application"))


def set_cluster_key(server: ApiServer, key: bytes | None) -> None:
    data = {} if key is None else {"key": base64.b64encode(key).decode()}
    server.put("/api/v1/namespaces/here/secrets/key", {"data": data})


def application_keys(server: ApiServer) -> set[bytes | None]:
    return {Secret(server.api(), name).get("key") for name in APPLICATIONS}


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16"])
def test_the_application_key_follows_the_cluster_key(server: ApiServer, encoding: str) -> None:
    """In each step of a change. The token stays the same."""
    old = new_key_text()
    new = new_key_text()
    sync = SecretSync(server.api(), KEY, APPLICATIONS, TOKEN)
    tokens = set()
    for text in (old, old + new, new + old, new):
        set_cluster_key(server, text.encode(encoding))
        sync.update()
        assert application_keys(server) == {application_key_text(text).encode()}
        tokens.add(Secret(server.api(), TOKEN).get("token"))
    (token,) = tokens
    assert token is not None and len(token) == 64


@pytest.mark.parametrize("wrong", [None, b"", b"no key", b"\xff\xff\xff"])
def test_a_wrong_cluster_key_changes_nothing(server: ApiServer, wrong: bytes | None) -> None:
    """Applications keep their key, as the replicas do. The error is logged once."""
    key = new_key_text()
    set_cluster_key(server, key.encode())
    SecretSync(server.api(), KEY, APPLICATIONS, None).update()
    with capture_logs() as lines:
        sync = SecretSync(server.api(), KEY, APPLICATIONS, None)
        sync.update()
        set_cluster_key(server, wrong)
        sync.update()
        sync.update()
    assert [line["event"] for line in lines] == ["secret_unusable"]
    assert application_keys(server) == {application_key_text(key).encode()}


def test_the_cluster_key_is_never_overwritten(server: ApiServer) -> None:
    """Its Secret is refused as one for applications."""
    with pytest.raises(ConfigurationError, match="here/key has the cluster key"):
        SecretSync(server.api(), KEY, [KEY], None)


@pytest.mark.parametrize(("name", "error"), [("key", "NAMESPACE/NAME"), ("a/key", "from a pod")])
def test_errors(name: str, error: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """An invalid name, and a process outside a pod."""
    monkeypatch.delenv("KUBERNETES_SERVICE_HOST", raising=False)
    words = ["--cluster-key", name, "--application-key", "a/b"]
    result = CliRunner().invoke(sync_secrets, words)
    assert result.exit_code == 2
    assert error in result.stderr
