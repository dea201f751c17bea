"""Local files and messages after a failed upload."""

from __future__ import annotations

from pathlib import Path

import pytest

from raftudp.errors import BackupError
from raftudp.operations.administration.administrative_command import CommandSettings
from raftudp.operations.administration.backup_file import verify
from raftudp.operations.administration.offsite_backup import UploadSettings, back_up_offsite
from tests.operations.administration.backup_source import CLUSTER, ITEMS, Source


@pytest.mark.parametrize(
    ("address", "error"), [("", "Set RESTIC_REPOSITORY"), ("repository", "restic can't be started")]
)
def test_failed_uploads_keep_one_file_for_each_of_three_days(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, address: str, error: str
) -> None:
    """Uploaded backups stay, and so do the files of another cluster."""
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setenv("RESTIC_PASSWORD", "secret")
    monkeypatch.setenv("RESTIC_REPOSITORY", address)
    own = f".not-uploaded-{CLUSTER[0].hex()[:8]}"
    kept = ["01T01", "01T02.not-uploaded-0badcafe", f"03T01{own}", f"04T02{own}"]
    for name in (*kept, f"02T01{own}", f"04T01{own}"):
        (tmp_path / f"raftudp-202001{name}").touch()
    with pytest.raises(BackupError, match=error):
        back_up_offsite(Source(), tmp_path, UploadSettings(1, None, 60), CommandSettings())
    *earlier, latest = sorted(tmp_path.iterdir())
    assert [path.name for path in earlier] == [f"raftudp-202001{name}" for name in kept]
    assert verify(latest).keys == len(ITEMS)
