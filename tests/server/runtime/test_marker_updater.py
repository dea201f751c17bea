"""What a replica writes into the marker file, and when it leaves the file alone."""

from pathlib import Path

import pytest
from structlog.testing import capture_logs

from raftudp.core.consensus.outputs import ServerStatus
from raftudp.core.consensus.vocabulary import Member, Membership, Role, ServerId
from raftudp.errors import FoundingError
from raftudp.server.runtime.log.telemetry import Telemetry
from raftudp.server.runtime.marker_file.marker_updater import RETRY_US, MarkerUpdater
from raftudp.server.runtime.stopping.stop_intent import at_once
from raftudp.system.marker.content import MarkerContent, MarkerState
from raftudp.system.marker.file_marker import FileMarker
from tests.server.runtime.server_statuses import LEADER
from tests.system.marker.example_markers import CREATED, CREATING

RECOVERED = CREATED.cluster._replace(epoch=2)


def leading(*names: str) -> ServerStatus:
    """The status of a leader with these members."""
    members = tuple(Member(name, f"{name}:1", b"i" * 16) for name in names)
    return LEADER._replace(cluster=CREATED.cluster, membership=Membership(members))


def following(*names: str) -> ServerStatus:
    return leading(*names)._replace(role=Role.FOLLOWER, leader=ServerId("ss-3", b"i" * 16))


def after(
    directory: Path, before: MarkerContent | None, status: ServerStatus, *, is_own: bool = False
) -> MarkerContent | None:
    """The content of a file after a replica has seen it."""
    marker = FileMarker(directory / "marker")
    marker.path.unlink(missing_ok=True)
    if before is not None:
        marker.create(before)
    MarkerUpdater(marker, lambda: 0, at_once, is_own=is_own).update(Telemetry("a"), status, before)
    return marker.read()


def test_the_leader_records_the_members(tmp_path: Path) -> None:
    """After a total loss, one that joined must not be forgotten, and one that left not missed."""
    changed = after(tmp_path, CREATED, leading("ss-0", "ss-3"))
    assert changed == CREATED._replace(current_members=(("ss-0", "ss-0:1"), ("ss-3", "ss-3:1")))
    assert after(tmp_path, changed, leading("ss-3")).servers == [("ss-3", "ss-3:1")]


@pytest.mark.parametrize(
    ("before", "status"),
    [
        (CREATED, following("ss-3")),
        (CREATED, leading("ss-3")._replace(membership_committed=False)),
        (CREATED, leading("ss-3")._replace(cluster=RECOVERED)),
        (CREATING, leading("ss-3")),
        (None, leading("ss-3")),
    ],
)
def test_a_shared_file_is_changed_in_no_other_case(
    tmp_path: Path, before: MarkerContent | None, status: ServerStatus
) -> None:
    """Only `init` and `recover` say which cluster it is for."""
    assert after(tmp_path, before, status) == before


@pytest.mark.parametrize(
    "before",
    [None, CREATED, CREATING, CREATED._replace(cluster=RECOVERED._replace(epoch_id=b"x" * 16))],
)
def test_an_own_file_follows_the_cluster(tmp_path: Path, before: MarkerContent | None) -> None:
    """It is missing, or the cluster was recovered or replaced on another machine."""
    vacant = Membership((Member("ss-0", "ss-0:1", b"i" * 16), Member("ss-3", "ss-3:1", None)))
    for cluster, state in (
        (RECOVERED, MarkerState.RECOVERED),
        (CREATED.cluster._replace(cluster_id=b"n" * 16), MarkerState.CREATED),
    ):
        status = following()._replace(cluster=cluster, membership=vacant)
        content = after(tmp_path, before, status, is_own=True)
        assert (content.state, content.cluster) == (state, cluster)
        assert content.servers == [("ss-0", "ss-0:1"), ("ss-3", "ss-3:1")]


def test_an_own_file_keeps_what_a_command_has_begun(tmp_path: Path) -> None:
    """A cluster that is not open yet may still be given up, so it is not recorded either."""
    recovering = CREATED._replace(state=MarkerState.RECOVERING, cluster=RECOVERED)
    for before in (CREATING, recovering):
        assert after(tmp_path, before, following("ss-3"), is_own=True) == before
    assert after(tmp_path, None, following("ss-3")._replace(is_open=False), is_own=True) is None


def test_a_file_that_can_not_be_written_is_reported_once(tmp_path: Path) -> None:
    """The leader tries again at intervals."""
    tries = []
    now_us = 0

    class ReadOnly(FileMarker):
        def replace(self, expected: MarkerContent, content: MarkerContent) -> bool:
            tries.append(now_us)
            raise FoundingError("read-only")

    marker = ReadOnly(tmp_path / "marker")
    marker.create(CREATED)
    updater = MarkerUpdater(marker, lambda: now_us, at_once)
    with capture_logs() as lines:
        for now_us in (0, RETRY_US - 1, RETRY_US):  # noqa: B007  # the clock reads it
            updater.update(Telemetry("ss-0"), leading("ss-3"), CREATED)
    assert tries == [0, RETRY_US]
    assert [line["what_to_do"] for line in lines] == ["read-only"]
