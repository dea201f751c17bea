"""The client of the Kubernetes API: which servers it trusts, and how it handles responses."""

import socket
from pathlib import Path

import pytest

from raftudp.errors import KubernetesError
from raftudp.limits import KUBERNETES_ANSWER_BYTES_MAXIMUM
from raftudp.system.kubernetes.api import (
    DELETED,
    KubernetesApi,
    ObjectEvent,
    namespace_of_this_pod,
    object_path,
)
from tests.system.kubernetes.api_server import (
    ADDRESS,
    ApiServer,
    write_certificate,
    write_intermediate_chain,
    write_plain_chain,
)

PATH = object_path("api/v1", "here", "configmaps", "marker")
OBJECT = {"kind": "ConfigMap", "metadata": {"name": "marker"}, "data": {"a": "b"}}


def test_an_object_is_created_once_read_and_replaced_from_what_was_read(server: ApiServer) -> None:
    """The resource version makes a replacement a compare-and-set."""
    api = server.api()
    assert api.read(PATH) is None
    assert api.create(object_path("api/v1", "here", "configmaps"), OBJECT)
    assert not api.create(object_path("api/v1", "here", "configmaps"), OBJECT)
    found = api.read(PATH)
    assert found is not None
    assert found["data"] == {"a": "b"}
    assert api.replace(PATH, {**found, "data": {"a": "c"}})
    assert not api.replace(PATH, {**found, "data": {"a": "d"}})
    assert server.objects[PATH]["data"] == {"a": "c"}


def test_a_pod_finds_its_api_server(server: ApiServer) -> None:
    """By the environment that Kubernetes gives it, and the service account beside it."""
    environment = {
        "KUBERNETES_SERVICE_HOST": ADDRESS,
        "KUBERNETES_SERVICE_PORT": str(server.port),
    }
    api = KubernetesApi.of_this_pod(environment, server.service_account)
    assert api is not None
    assert api.namespace() == namespace_of_this_pod(server.service_account) == "here"
    assert api.read(PATH) is None


def test_elsewhere_there_is_none(server: ApiServer, tmp_path: Path) -> None:
    """No variable, no token or no port: this is no pod that may ask."""
    host = {"KUBERNETES_SERVICE_HOST": ADDRESS}
    assert KubernetesApi.of_this_pod({}, server.service_account) is None
    assert KubernetesApi.of_this_pod(host, tmp_path) is None
    assert namespace_of_this_pod(tmp_path) is None
    bad_port = {**host, "KUBERNETES_SERVICE_PORT": "tcp://1"}
    assert KubernetesApi.of_this_pod(bad_port, server.service_account) is None


def test_a_server_with_another_certificate_is_not_told_the_token(
    server: ApiServer, tmp_path: Path
) -> None:
    """A server at the right address must also prove that it belongs to this cluster."""
    certificate, _ = write_certificate(tmp_path, "another")
    (server.service_account / "ca.crt").write_bytes(certificate.read_bytes())
    with pytest.raises(KubernetesError, match="can't be asked"):
        server.api().read(PATH)


def test_certificates_of_older_clusters_are_accepted(server: ApiServer, tmp_path: Path) -> None:
    """The certificates have no key identifiers, which Python requires by default."""
    server.use_certificate(*write_plain_chain(tmp_path))
    assert server.api().read(PATH) is None


def test_an_intermediate_authority_is_enough(server: ApiServer, tmp_path: Path) -> None:
    server.use_certificate(*write_intermediate_chain(tmp_path))
    server.put(PATH, OBJECT)

    assert server.api().read(PATH) == server.objects[PATH]


@pytest.mark.parametrize(
    ("address", "valid_until", "why"),
    [("127.0.0.2", 2120, "not valid for '127.0.0.1'"), (ADDRESS, 2021, "certificate has expired")],
)
def test_host_name_and_dates_of_a_certificate_count(
    server: ApiServer, tmp_path: Path, address: str, valid_until: int, why: str
) -> None:
    """Though its authority is the right one."""
    server.use_certificate(*write_plain_chain(tmp_path, address, valid_until))
    with pytest.raises(KubernetesError, match=why):
        server.api().read(PATH)


def test_a_refusal_has_the_servers_words(server: ApiServer) -> None:
    """So that the reader knows which access right is missing."""
    (server.service_account / "token").write_text("another")
    with pytest.raises(KubernetesError, match="401 Unauthorized") as caught:
        server.api().read(PATH)
    assert caught.value.status == 401


@pytest.mark.parametrize(
    ("status", "body"),
    [
        (500, b""),
        (403, b'{"message": 7}'),
        (200, b"[]"),
        (200, b"\xff"),
        (200, b'"' + b"x" * KUBERNETES_ANSWER_BYTES_MAXIMUM + b'"'),
    ],
)
def test_any_other_answer_is_one_error(server: ApiServer, status: int, body: bytes) -> None:
    """Never an object that is none."""
    server.answer = (status, body)
    with pytest.raises(KubernetesError):
        server.api().read(PATH)


def test_a_watch_tells_every_change_of_one_object(server: ApiServer) -> None:
    """Also of what is changed after the right to ask is gone; it ends when the server ends it."""
    kind_path = object_path("api/v1", "here", "configmaps")
    server.changes.put({"type": "ADDED", "object": OBJECT})
    with server.api().watch(kind_path, "marker") as changes:
        assert next(changes) == ObjectEvent("ADDED", OBJECT)
        server.answer = (401, b"")
        server.changes.put({"type": DELETED, "object": OBJECT})
        assert next(changes) == ObjectEvent(DELETED, OBJECT)
        server.changes.put(None)
        assert list(changes) == []
    assert server.watches == [
        f"{kind_path}?watch=true&fieldSelector=metadata.name%3Dmarker&resourceVersion=0"
    ]


@pytest.mark.parametrize(
    "line", [{"type": "ERROR", "object": {"code": 410, "message": "too old"}}, {"type": 7}, {}]
)
def test_a_watch_that_fails_is_one_error(server: ApiServer, line: dict[str, object]) -> None:
    """Refused, broken off by the server, or no change of an object."""
    server.changes.put(line)
    server.changes.put(None)
    with (
        pytest.raises(KubernetesError),
        server.api().watch("/api/v1/pods", "a") as changes,
    ):
        next(changes)
    server.answer = (403, b'{"message": "forbidden"}')
    with pytest.raises(KubernetesError, match="403 forbidden"), server.api().watch("/api", "a"):
        pass


def test_a_server_that_is_not_there_is_one_error(server: ApiServer) -> None:
    """As is a service account without its files."""
    with socket.socket() as not_listening:
        not_listening.bind((ADDRESS, 0))
        api = KubernetesApi(*not_listening.getsockname(), server.service_account)
        with pytest.raises(KubernetesError, match="can't be asked"):
            api.read(PATH)
    (server.service_account / "namespace").unlink()
    with pytest.raises(KubernetesError, match="namespace can't be read"):
        api.namespace()


def test_names_can_not_leave_their_place() -> None:
    """A slash in a name is no further step of the path."""
    assert object_path("api/v1", "a/b", "pods", "../c") == ("/api/v1/namespaces/a%2Fb/pods/..%2Fc")
