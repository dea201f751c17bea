"""A replica logs each feature level that is new to it, and knows the level on its disk."""

from pathlib import Path

import pytest
from structlog.testing import capture_logs

from raftudp.server.runtime.disk_storage import level_on_disk
from raftudp.server.runtime.log.level_log import LevelLog
from raftudp.server.runtime.log.telemetry import Telemetry
from raftudp.system.disk.files import RealFiles
from raftudp.system.disk.manifest import NAME, Manifest, write_manifest


@pytest.mark.parametrize(
    ("at_start", "updates", "logged"),
    [
        pytest.param(10, [(14, 10, True), (14, 14, True), (14, 14, True)], [14], id="raised"),
        pytest.param(14, [(14, 0, False), (14, 10, True), (14, 14, True)], [], id="replayed"),
        pytest.param(14, [(0, 0, False), (10, 10, False), (14, 14, True)], [14], id="emptied"),
        pytest.param(10, [(14, 10, True), (10, 10, True)], [], id="never committed"),
    ],
)
def test_a_new_level_is_logged_once(
    at_start: int, updates: list[tuple[int, int, bool]], logged: list[int]
) -> None:
    with capture_logs() as lines:
        log = LevelLog(Telemetry("ss-0"), at_start)
        for stored, applied, is_ready in updates:
            log.update(stored_level=stored, applied_level=applied, is_ready=is_ready)

    assert [line["feature_level"] for line in lines] == logged


def test_only_a_readable_manifest_has_a_level(tmp_path: Path) -> None:
    assert level_on_disk(tmp_path / "missing") is None
    assert level_on_disk(tmp_path) is None

    write_manifest(RealFiles(tmp_path), Manifest("ss-0", 1, level=12))
    assert level_on_disk(tmp_path) == 12

    (tmp_path / NAME).write_text("damaged")
    assert level_on_disk(tmp_path) is None
