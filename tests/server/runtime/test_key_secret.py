"""The shared key in a Secret: it is created once, and kept."""

import base64

import pytest
from click.testing import CliRunner

from raftudp.cli.keygen import keygen
from raftudp.errors import ConfigurationError, KubernetesError
from raftudp.formats.wire.envelope import KeyRing
from raftudp.server.runtime.key_files.key_secret import fill_secret
from tests.system.kubernetes.api_server import ApiServer

PATH = "/api/v1/namespaces/here/secrets/raftudp-key"
PLACE = "secret:here/raftudp-key"


@pytest.fixture(params=["missing", "empty"])
def without_key(request: pytest.FixtureRequest, server: ApiServer) -> None:
    if request.param == "empty":
        server.put(PATH, {"kind": "Secret"})


@pytest.mark.usefixtures("without_key")
def test_a_secret_gets_a_key_once(server: ApiServer) -> None:
    """The second run keeps the key of the first."""
    assert fill_secret(PLACE, server.api())
    text = server.objects[PATH]["data"]["key"]
    assert KeyRing.parse(base64.b64decode(text).decode())
    assert not fill_secret(PLACE, server.api())
    assert server.objects[PATH]["data"]["key"] == text


@pytest.mark.usefixtures("without_key")
def test_two_runs_create_one_key(server: ApiServer) -> None:
    """If another client has changed the Secret in between, nothing is written."""
    server.before_change = lambda: server.put(PATH, {"data": {"key": "first"}})
    assert not fill_secret(PLACE, server.api())
    assert server.objects[PATH]["data"] == {"key": "first"}


@pytest.mark.usefixtures("without_key")
def test_a_key_that_is_in_use_is_not_replaced(server: ApiServer) -> None:
    """Somebody deleted the Secret or its data. The error says how to put the key back."""
    pods = "/api/v1/namespaces/here/pods/"
    server.put(pods + "ss-0", {"status": {"containerStatuses": [{"state": {"waiting": {}}}]}})
    server.put(pods + "ss-1", {"status": {"containerStatuses": [{"state": {"running": {}}}]}})
    with pytest.raises(KubernetesError, match="ss-1 still runs with it") as refused:
        fill_secret(PLACE, server.api(), ["ss-0", "ss-1", "ss-2"])
    *_, command = str(refused.value).splitlines()
    assert command.startswith("kubectl exec -n here ss-1 -c servidor -- base64 ")
    assert fill_secret(PLACE, server.api(), ["ss-0", "ss-2"])


def test_errors(server: ApiServer, monkeypatch: pytest.MonkeyPatch) -> None:
    """An invalid name, and a process outside a pod."""
    with pytest.raises(ConfigurationError, match="secret:NAMESPACE/NAME"):
        fill_secret("secret:name", server.api())
    monkeypatch.delenv("KUBERNETES_SERVICE_HOST", raising=False)
    result = CliRunner().invoke(keygen, [PLACE])
    assert result.exit_code == 2
    assert "only from a pod" in result.stderr
