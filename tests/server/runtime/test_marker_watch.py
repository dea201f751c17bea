"""How a replica reads the marker: a file at once, a ConfigMap on another thread."""

from collections.abc import Callable
from pathlib import Path

import pytest
from structlog.testing import capture_logs

from raftudp.core.consensus.vocabulary import Cluster
from raftudp.errors import FoundingError
from raftudp.server.runtime.log.telemetry import Telemetry
from raftudp.server.runtime.marker_file.marker_watch import INTERVAL_US, MISMATCH_US, MarkerWatch
from raftudp.server.runtime.stopping.stop_intent import at_once
from raftudp.system.marker.content import MarkerContent
from raftudp.system.marker.file_marker import FileMarker
from tests.system.marker.example_markers import CREATED, CREATING


class FarMarker:
    """A marker that is not a file."""

    def __init__(self) -> None:
        self.content: MarkerContent | None = None
        self.error: FoundingError | None = None

    def read(self) -> MarkerContent | None:
        if self.error is not None:
            raise self.error
        return self.content

    def create(self, content: MarkerContent) -> bool:
        raise AssertionError("a replica only reads")

    def replace(self, expected: MarkerContent, content: MarkerContent) -> bool:
        raise AssertionError("a replica only reads")


def test_a_marker_shows_that_a_cluster_exists(tmp_path: Path) -> None:
    """Not if the creation is not finished, or if there is no marker."""
    marker = FileMarker(tmp_path / "marker")
    watch = MarkerWatch(marker, lambda: 0)
    telemetry = Telemetry("ss-0")
    watch.check(telemetry, None)
    assert not watch.tells_of_cluster
    marker.create(CREATING)
    watch.check(telemetry, None)
    assert not watch.tells_of_cluster
    marker.replace(CREATING, CREATED)
    watch.check(telemetry, None)
    assert watch.tells_of_cluster
    nowhere = MarkerWatch(None, lambda: 0)
    nowhere.check(telemetry, CREATED.cluster)
    assert (nowhere.tells_of_cluster, nowhere.problem) == (False, None)


def test_a_config_map_is_read_on_another_thread() -> None:
    """Rarely, and the latest result is used.

    A failure is logged once, and then no cluster is assumed.
    """
    works: list[Callable[[], None]] = []
    now = [0]
    far = FarMarker()
    watch = MarkerWatch(far, lambda: now[0], start=works.append)
    telemetry = Telemetry("ss-0")
    far.content = CREATED
    watch.check(telemetry, None)
    assert not watch.tells_of_cluster
    works.pop()()
    assert watch.tells_of_cluster
    far.error = FoundingError("no right to read it")
    now[0] += INTERVAL_US - 1
    watch.check(telemetry, None)
    assert watch.tells_of_cluster
    assert not works
    now[0] += 1
    with capture_logs() as lines:
        watch.check(telemetry, None)
        works.pop()()
        for _ in range(2):
            watch.check(telemetry, None)
            assert not watch.tells_of_cluster
            assert watch.problem == "no right to read it"
    assert [line["what_to_do"] for line in lines] == ["no right to read it"]


@pytest.mark.parametrize(
    ("text", "why"),
    [
        (b"", "Expecting value"),
        (b"\xff\xfe\x00", "byte 0x00 is not UTF-16"),
        (b"[]", "it is not a JSON object"),
        (b"[" * 100_000, "it is no marker"),
        (b"{}", "'epoch' is missing"),
        (b'{"epoch": "1"}', "the epoch is not a number"),
    ],
)
def test_a_damaged_file_is_logged(tmp_path: Path, text: bytes, why: str) -> None:
    """In one line, until it is repaired. The replica continues."""
    path = tmp_path / "marker"
    path.write_bytes(text)
    watch = MarkerWatch(FileMarker(path), lambda: 0)
    telemetry = Telemetry("ss-0")
    with capture_logs() as lines:
        watch.check(telemetry, None)
        watch.check(telemetry, None)
    (line,) = lines
    assert (line["event"], line["log_level"]) == ("marker_is_wrong", "warning")
    assert f"The marker file {path} is damaged (" in watch.problem
    assert why in watch.problem
    path.unlink()
    watch.check(telemetry, None)
    assert watch.problem is None


@pytest.mark.parametrize(
    ("content", "told"),
    [
        (None, "is missing"),
        (CREATED._replace(cluster=Cluster(b"o" * 16, 9, b"e" * 16)), "is for epoch 9 of the"),
        (CREATED, "is for epoch 1 of the cluster"),
    ],
)
def test_the_marker_of_another_cluster_or_epoch_is_logged(
    content: MarkerContent | None, told: str
) -> None:
    """After a delay, because the files in a pod may be some minutes old."""
    now = [0]
    far = FarMarker()
    far.content = content
    watch = MarkerWatch(far, lambda: now[0], start=at_once)
    telemetry = Telemetry("ss-0")
    cluster = CREATED.cluster._replace(epoch=2)
    watch.check(telemetry, cluster)
    now[0] += MISMATCH_US - 1
    watch.check(telemetry, cluster)
    assert watch.problem is None
    now[0] += 1
    watch.check(telemetry, cluster)
    assert told in watch.problem
    assert f"belongs to epoch 2 of {cluster.cluster_id.hex()}" in watch.problem
    far.content = CREATED._replace(cluster=cluster)
    now[0] += INTERVAL_US
    watch.check(telemetry, cluster)
    assert watch.problem is None


def test_a_marker_may_be_ahead_of_its_replica() -> None:
    """The marker may have a higher recovery epoch than the replica, or belong to a cluster that an
    empty replica will join.
    """
    now = [0]
    far = FarMarker()
    far.content = CREATED._replace(cluster=CREATED.cluster._replace(epoch=2))
    watch = MarkerWatch(far, lambda: now[0], start=at_once)
    for cluster in (CREATED.cluster, None):
        for _ in range(3):
            watch.check(Telemetry("ss-0"), cluster)
            now[0] += MISMATCH_US
        assert watch.problem is None
