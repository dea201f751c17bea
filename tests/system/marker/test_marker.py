"""The marker file on this machine. test_config_map_marker.py has the rules for both kinds."""

import json
import os
from pathlib import Path

import pytest

from raftudp.core.consensus.vocabulary import Cluster, Membership
from raftudp.errors import ConfigurationError, FoundingError
from raftudp.limits import MARKER_BYTES_MAXIMUM
from raftudp.system.marker.content import MarkerContent, MarkerState, content_read, content_to_json
from raftudp.system.marker.file_marker import FileMarker
from raftudp.system.marker.locations import marker_at
from tests.system.marker.example_markers import CREATED, CREATING, MEMBERS


@pytest.mark.parametrize("state", list(MarkerState))
def test_every_state_is_kept_with_its_epoch(tmp_path: Path, state: MarkerState) -> None:
    """During a recovery, it names only the surviving server."""
    marker = FileMarker(tmp_path / "marker")
    later = MarkerContent(state, Cluster(b"c" * 16, 7, b"f" * 16), Membership(MEMBERS[:1]))
    marker.create(CREATED)
    assert marker.replace(CREATED, later)
    assert FileMarker(tmp_path / "marker").read() == later


def test_a_marker_of_the_first_version_is_read(tmp_path: Path) -> None:
    """That version recorded only the creation."""
    path = tmp_path / "marker"
    path.write_text(
        """{"state": "founded", "cluster_id": "63636363636363636363636363636363", "epoch": 1,
            "epoch_id": "65656565656565656565656565656565", "members": [
            {"name": "ss-0", "address": "a:1", "incarnation": "30303030303030303030303030303030"},
            {"name": "ss-1", "address": "b:2", "incarnation": "31313131313131313131313131313131"}
        ]}"""
    )
    assert FileMarker(path).read() == CREATED


def test_nothing_is_left_beside_a_marker_but_its_lock(tmp_path: Path) -> None:
    """Temporary files are deleted, also after a refused change."""
    marker = FileMarker(tmp_path / "marker")
    marker.create(CREATING)
    marker.create(CREATING)
    marker.replace(CREATING, CREATED)
    assert {path.name for path in tmp_path.iterdir()} == {"marker", "marker.lock"}


@pytest.mark.parametrize("text", ["", "{}", "[]", "7", '{"state": "founding", "epoch": 1}'])
def test_a_damaged_marker_is_an_error(tmp_path: Path, text: str) -> None:
    """Only the marker file records which cluster was created. No command continues without it."""
    path = tmp_path / "marker"
    path.write_text(text)
    with pytest.raises(FoundingError, match="damaged"):
        FileMarker(path).read()


def test_a_missing_directory_is_an_error(tmp_path: Path) -> None:
    """The error has one line."""
    with pytest.raises(FoundingError, match="can't be used"):
        FileMarker(tmp_path / "none" / "marker").create(CREATING)


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_a_marker_that_an_editor_saved_is_read(tmp_path: Path, encoding: str) -> None:
    """With a byte-order mark or other line ends, the content is the same."""
    path = tmp_path / "marker"
    path.write_bytes(content_to_json(CREATED).replace("\n", "\r\n").encode(encoding))
    assert FileMarker(path).read() == CREATED
    assert content_read(f"\ufeff{content_to_json(CREATED)}", path) == CREATED


def test_members_that_joined_later_are_kept(tmp_path: Path) -> None:
    """They have a field of their own, so that older versions can read the file."""
    marker = FileMarker(tmp_path / "marker")
    marker.create(CREATED)
    assert CREATED.servers == [("ss-0", "a:1"), ("ss-1", "b:2")]
    later = CREATED._replace(current_members=(("ss-1", "b:2"), ("ss-3", "d:4")))
    assert marker.replace(CREATED, later)
    found = marker.read()
    assert found == later
    assert found is not None and found.servers == [("ss-1", "b:2"), ("ss-3", "d:4")]
    assert json.loads(marker.path.read_text())["members"][0]["name"] == "ss-0"


def test_a_change_keeps_a_link_and_the_access_rights(tmp_path: Path) -> None:
    """Others may read the file, and it may be in another directory."""
    place = tmp_path / "shared"
    link = tmp_path / "link"
    FileMarker(place).create(CREATED)
    place.chmod(0o640)
    link.symlink_to(place)
    assert FileMarker(link).replace(CREATED, CREATING)
    assert link.is_symlink() and place.stat().st_mode & 0o777 == 0o640
    assert FileMarker(place).read() == CREATING


def test_a_marker_has_a_maximum_size(tmp_path: Path) -> None:
    """One byte more is refused, and so is a device without an end."""
    path = tmp_path / "marker"
    FileMarker(path).create(CREATED)
    path.write_text(path.read_text().ljust(MARKER_BYTES_MAXIMUM))
    assert FileMarker(path).read() == CREATED
    path.write_text(path.read_text() + " ")
    for place in (path, Path("/dev/zero")):
        with pytest.raises(FoundingError, match=r"can't be used \(it has more than 1.00 MiB\)"):
            FileMarker(place).read()


@pytest.mark.parametrize("place", ["configMap:raft/marker", "ConfigMap: raft/marker"])
def test_a_misspelt_config_map_is_no_file(place: str) -> None:
    """The replica would run without a marker file."""
    with pytest.raises(ConfigurationError, match="write a ConfigMap as configmap:NAMESPACE/NAME"):
        marker_at(place)


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can write for another user")
def test_files_that_root_writes_belong_to_the_owner_of_the_directory(tmp_path: Path) -> None:
    """Root runs `init` and `recover`, and the replica's user must be able to change the file."""
    os.chown(tmp_path, 12345, 54321)
    marker = FileMarker(tmp_path / "marker")
    assert marker.create(CREATING) and marker.replace(CREATING, CREATED)
    owners = {path.name: (path.stat().st_uid, path.stat().st_gid) for path in tmp_path.iterdir()}
    assert owners == {"marker": (12345, 54321), "marker.lock": (12345, 54321)}
    assert marker.path.stat().st_mode & 0o777 == 0o644
