"""The marker file in a ConfigMap. Like a file, it is created once, and changed atomically."""

import base64
from pathlib import Path
from unittest.mock import Mock

import pytest

from raftudp.errors import ConfigurationError, FoundingError, KubernetesError
from raftudp.system.marker import locations
from raftudp.system.marker.config_map_marker import ConfigMapMarker
from raftudp.system.marker.content import Marker, content_to_json
from raftudp.system.marker.file_marker import FileMarker
from raftudp.system.marker.locations import marker_at
from tests.system.kubernetes.api_server import ApiServer
from tests.system.marker.example_markers import CREATED, CREATING

PATH = "/api/v1/namespaces/here/configmaps/marker"
EMPTY = {"kind": "ConfigMap", "metadata": {"name": "marker"}}


@pytest.fixture
def marker(server: ApiServer) -> ConfigMapMarker:
    return ConfigMapMarker(server.api(), "here", "marker")


@pytest.fixture(params=["file", "ConfigMap"])
def any_marker(request: pytest.FixtureRequest, tmp_path: Path) -> Marker:
    is_file = request.param == "file"
    return FileMarker(tmp_path / "marker") if is_file else request.getfixturevalue("marker")


def test_a_marker_is_created_once(any_marker: Marker) -> None:
    """The second run finds the content of the first."""
    assert any_marker.read() is None
    assert any_marker.create(CREATING)
    assert not any_marker.create(CREATED)
    assert any_marker.read() == CREATING


def test_an_empty_config_map_is_no_marker(server: ApiServer, marker: ConfigMapMarker) -> None:
    """The manifests create it empty. Its other fields stay unchanged."""
    server.put(PATH, {**EMPTY, "data": {"note": "kept"}})
    assert marker.read() is None
    assert marker.create(CREATING)
    assert marker.read() == CREATING
    assert server.objects[PATH]["data"]["note"] == "kept"
    server.put(PATH, {**EMPTY, "data": None})
    assert marker.read() is None


def test_a_file_in_utf_16_is_a_marker_too(server: ApiServer, marker: ConfigMapMarker) -> None:
    """`kubectl create configmap --from-file` files it as binary data. Without it a second cluster
    could be created.
    """
    binary = base64.b64encode(content_to_json(CREATING).encode("utf-16")).decode()
    server.put(PATH, {**EMPTY, "binaryData": {"marker": binary, "other": ""}})
    assert marker.read() == CREATING
    assert not marker.create(CREATED)
    assert marker.replace(CREATING, CREATED)
    assert marker.read() == CREATED
    assert server.objects[PATH]["binaryData"] == {"other": ""}


def test_a_marker_is_changed_only_from_what_was_expected(any_marker: Marker) -> None:
    """Of two changes from the same content, one succeeds."""
    assert not any_marker.replace(CREATING, CREATED)
    any_marker.create(CREATING)
    assert any_marker.replace(CREATING, CREATED)
    assert not any_marker.replace(CREATING, CREATING)
    assert any_marker.read() == CREATED


def test_a_change_in_between_is_not_overwritten(server: ApiServer, marker: ConfigMapMarker) -> None:
    """A change between reading and writing, of an empty marker and of one with content."""
    text = {"data": {"marker": content_to_json(CREATED)}}
    server.put(PATH, EMPTY)
    server.before_change = lambda: server.put(PATH, {**EMPTY, **text})
    assert not marker.create(CREATING)
    assert marker.read() == CREATED
    assert not marker.replace(CREATED, CREATING)
    assert marker.read() == CREATED


def test_a_marker_created_in_between_is_not_overwritten(
    server: ApiServer, marker: ConfigMapMarker
) -> None:
    """The same holds for a marker in a file."""
    text = {"data": {"marker": content_to_json(CREATED)}}
    server.before_change = lambda: server.put(PATH, {**EMPTY, **text})
    assert not marker.create(CREATING)
    assert marker.read() == CREATED


@pytest.mark.parametrize("has_volumes", [False, True])
def test_the_marker_lives_as_long_as_the_data(
    server: ApiServer, marker: ConfigMapMarker, has_volumes: bool
) -> None:
    """Kubernetes deletes it with a StatefulSet without volumes, also one of older manifests."""
    claims = [{"metadata": {"name": "raft"}}] if has_volumes else None
    stateful_set = {
        "metadata": {"name": "ss", "uid": "7"},
        "spec": {"volumeClaimTemplates": claims},
    }
    server.put("/apis/apps/v1/namespaces/here/statefulsets/ss", stateful_set)
    owner = {"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "ss", "uid": "7"}
    owners = [] if has_volumes else [owner]
    assert marker.create(CREATING)
    assert server.objects[PATH]["metadata"]["ownerReferences"] == owners
    server.put(PATH, {**EMPTY, "data": {"marker": content_to_json(CREATING)}})
    for _ in range(2):
        marker.keep_with_data()
        assert server.objects[PATH]["metadata"]["ownerReferences"] == owners
        assert marker.read() == CREATING


@pytest.mark.parametrize("guards_owners", [False, True])
@pytest.mark.parametrize("is_empty", [False, True])
def test_a_marker_gets_an_owner_only_where_that_is_allowed(
    server: ApiServer, marker: ConfigMapMarker, guards_owners: bool, is_empty: bool
) -> None:
    """On OpenShift, that needs the right to delete the ConfigMap, which our Roles don't give."""
    stateful_set = {"metadata": {"name": "ss", "uid": "7"}, "spec": {}}
    server.put("/apis/apps/v1/namespaces/here/statefulsets/ss", stateful_set)
    server.put(PATH, {**EMPTY, "data": {} if is_empty else {"marker": content_to_json(CREATING)}})
    server.guards_owners = guards_owners

    marker.keep_with_data()
    assert marker.create(CREATING) == is_empty
    assert marker.replace(CREATING, CREATED)

    owners = server.objects[PATH]["metadata"].get("ownerReferences", [])
    assert [owner["uid"] for owner in owners] == ([] if guards_owners else ["7"])
    assert marker.read() == CREATED


def test_a_marker_is_created_without_the_right_to_read_the_stateful_set(
    marker: ConfigMapMarker, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A user's own Role may not give it."""
    forbidden = Mock(side_effect=KubernetesError("403 forbidden"))
    monkeypatch.setattr("raftudp.system.marker.config_map_marker.read_stateful_set", forbidden)
    assert marker.create(CREATING)
    assert forbidden.called and marker.read() == CREATING


SHORT_ID = content_to_json(CREATING).replace(CREATING.cluster.cluster_id.hex(), "ab")


@pytest.mark.parametrize("text", ["", "{}", "[]", "7", pytest.param(SHORT_ID, id="short ID")])
def test_a_damaged_marker_is_an_error(
    server: ApiServer, marker: ConfigMapMarker, text: str
) -> None:
    """Only the marker file records which cluster was created."""
    server.put(PATH, {**EMPTY, "data": {"marker": text}})
    for use in (marker.read, lambda: marker.create(CREATING)):
        with pytest.raises(FoundingError, match="configmap:here/marker is damaged"):
            use()


def test_an_error_of_the_api_server_is_shown(server: ApiServer, marker: ConfigMapMarker) -> None:
    """In one line, with its text."""
    server.answer = (403, b'{"message": "configmaps is forbidden"}')
    with pytest.raises(FoundingError, match=r"can't be used.*403 configmaps is forbidden"):
        marker.create(CREATING)


def test_a_place_is_a_file_or_a_config_map(
    server: ApiServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    """An invalid name of a ConfigMap, or one that can't be used from here, is an error."""
    assert isinstance(marker_at("some/file"), FileMarker)
    for place in ("configmap:", "configmap:name", "configmap:/name", "configmap:a/b/c"):
        with pytest.raises(ConfigurationError, match="configmap:NAMESPACE/NAME"):
            marker_at(place)
    monkeypatch.setattr(locations.KubernetesApi, "of_this_pod", lambda: None)
    with pytest.raises(
        ConfigurationError, match=r"only .*in a pod.*\nkubectl exec -n here -ti POD -- "
    ):
        marker_at("configmap:here/marker")
    monkeypatch.setattr(locations.KubernetesApi, "of_this_pod", server.api)
    server.put(PATH, EMPTY)
    marker = marker_at("configmap:here/marker")
    assert str(marker) == "configmap:here/marker"
    assert marker.create(CREATING)
