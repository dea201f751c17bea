"""The shell finds a marker file that the user did not name, if it is that of the servers."""

from collections.abc import Callable
from pathlib import Path

import pytest

from raftudp.core.consensus.vocabulary import Membership
from raftudp.diagnosis.places import Places
from raftudp.system.marker.content import MarkerContent, MarkerState
from raftudp.system.marker.file_marker import FileMarker
from tests.in_memory_blocking_client import stop
from tests.in_memory_cluster import CLUSTER, InMemoryCluster
from tests.shell.clusters import MEMBERSHIP, quorum_lost, total_loss
from tests.shell.running import Captured, printed, run

ID = CLUSTER.cluster_id.hex()


@pytest.fixture(params=["working directory", "beside the key"])
def places(
    request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Places:
    """Where the user works, and which key is used. The marker file is in `tmp_path`."""
    elsewhere = tmp_path / "elsewhere"
    elsewhere.mkdir()
    is_here = request.param == "working directory"
    monkeypatch.chdir(tmp_path if is_here else elsewhere)
    return Places(key_file=str((elsewhere if is_here else tmp_path) / "key"))


@pytest.mark.parametrize("command", ["status", "why"])
@pytest.mark.parametrize(
    ("lost", "end"),
    [(quorum_lost, "--from ss-0 --accept-data-loss"), (total_loss, f"--after-total-loss {ID}")],
)
def test_the_advised_command_is_complete(
    capsys: Captured,
    tmp_path: Path,
    places: Places,
    command: str,
    lost: Callable[[], InMemoryCluster],
    end: str,
) -> None:
    """It has no placeholder, so it can be copied."""
    FileMarker(tmp_path / "marker").create(MarkerContent(MarkerState.CREATED, CLUSTER, MEMBERSHIP))
    run(lost(), command, places=places)
    last = capsys.readouterr().out.splitlines()[-1]
    assert f" --marker {tmp_path}/marker " in last and last.endswith(end)


@pytest.mark.parametrize("content", ["another cluster", "no marker file"])
def test_another_file_is_not_used(
    capsys: Captured, tmp_path: Path, places: Places, content: str
) -> None:
    """The user must name the right one."""
    other = CLUSTER._replace(cluster_id=b"other" + bytes(11))
    if content == "another cluster":
        FileMarker(tmp_path / "marker").create(
            MarkerContent(MarkerState.CREATED, other, MEMBERSHIP)
        )
    else:
        (tmp_path / "marker").write_text("a line")
    run(quorum_lost(), "status", places=places)
    assert " --marker FILE " in capsys.readouterr().out


@pytest.mark.parametrize("silent", [set(), {"ss-1"}])
def test_the_marker_file_tells_of_a_lost_cluster(
    capsys: Captured, tmp_path: Path, places: Places, silent: set[str]
) -> None:
    """The servers run without a marker file, so they look new."""
    cluster = stop(InMemoryCluster(3), *silent)
    assert "No cluster was created yet" in printed(capsys, cluster, "why", places=places)
    FileMarker(tmp_path / "marker").create(MarkerContent(MarkerState.CREATED, CLUSTER, MEMBERSHIP))
    out = printed(capsys, cluster, "why", places=places)
    assert "No cluster was created yet" not in out
    assert (f"the data of the cluster {ID}" if silent else f"--after-total-loss {ID}") in out


@pytest.mark.parametrize("command", ["status", "why"])
@pytest.mark.parametrize("content", ["a machine was replaced", "damaged"])
def test_no_new_cluster_is_advised_beside_a_file_that_is_not_used(
    capsys: Captured, tmp_path: Path, places: Places, content: str, command: str
) -> None:
    """Machines that the empty servers do not know may still have the data."""
    moved = tuple(member._replace(address="10.0.0.9:6000") for member in MEMBERSHIP.members)
    earlier = MarkerContent(MarkerState.CREATED, CLUSTER, Membership(moved))
    FileMarker(tmp_path / "marker").create(earlier)
    if content == "damaged":
        (tmp_path / "marker").write_text("a line")
    run(InMemoryCluster(3), command, places=places)
    out = " ".join(capsys.readouterr().out.split())
    assert f"there is a marker file {tmp_path}/marker, which was not used" in out
    assert "raftudp init" not in out
