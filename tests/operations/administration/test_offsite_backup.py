"""What an upload keeps and deletes, if it fails or is not the latest in the repository."""

import json
import os
import shlex
import sys
from contextlib import nullcontext
from datetime import UTC, datetime, timedelta
from pathlib import Path
from unittest.mock import Mock

import pytest

from raftudp.errors import BackupError
from raftudp.operations.administration import offsite_backup, restic
from raftudp.operations.administration.administrative_command import CommandSettings
from raftudp.operations.administration.backup_file import BackupFacts, verify
from raftudp.operations.administration.offsite_backup import UploadSettings, back_up_offsite
from tests.operations.administration.backup_source import CLUSTER, ITEMS, Source, backed_up

OWN = CLUSTER.cluster_id.hex()
OTHER = "0" * 32
MADE_AT = datetime(2020, 1, 1, tzinfo=UTC)
DATING_RESTIC = """
import sys
from datetime import datetime
from pathlib import Path

if "--time" in sys.argv:
    local = datetime.fromisoformat(sys.argv[sys.argv.index("--time") + 1])
    Path("date").write_text(local.astimezone().isoformat())
"""
"""A stand-in for restic that records the date of an upload. Like restic, it reads `--time` in the
time zone of its process.
"""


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
        backed_up(Source(), tmp_path / f"raftudp-202001{name}")
    with pytest.raises(BackupError, match=error):
        back_up_offsite(Source(), tmp_path, UploadSettings(1, None, 60), CommandSettings())
    *earlier, latest = sorted(tmp_path.iterdir())
    assert [path.name for path in earlier] == [f"raftudp-202001{name}" for name in kept]
    assert verify(latest).keys == len(ITEMS)


@pytest.mark.parametrize(
    ("owner", "later_s", "is_accepted"),
    [(OWN, 1, True), (OWN, 0, False), (OWN, -1, False), (OTHER, 1, False), (None, 0, False)],
    ids=["newer data", "damaged upload", "older data", "another cluster", "no backup"],
)
def test_old_backups_stay_unless_a_restore_would_fetch_this_data_or_newer(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    owner: str | None,
    later_s: int,
    is_accepted: bool,
) -> None:
    """After the upload, the repository's latest backup differs from the uploaded file."""
    clock = Mock(**{"now.return_value": MADE_AT})
    found: list[restic.UploadedBackup] = []
    delete_old = Mock()

    def upload(*_: object) -> None:
        clock.now.return_value = MADE_AT + timedelta(minutes=1)
        if owner is not None:
            made_at = MADE_AT + timedelta(seconds=later_s)
            found.append(restic.UploadedBackup(made_at, "latest", owner, is_empty=False))

    monkeypatch.setattr(offsite_backup, "datetime", clock)
    monkeypatch.setattr(restic, "backups", lambda _: found)
    monkeypatch.setattr(restic, "upload", upload)
    monkeypatch.setattr(restic, "is_latest", lambda _: False)
    monkeypatch.setattr(restic, "delete_old", delete_old)

    with nullcontext() if is_accepted else pytest.raises(BackupError):
        back_up_offsite(Source(), tmp_path, UploadSettings(1, None, 60), CommandSettings())

    assert delete_old.called == is_accepted


def test_the_date_of_an_upload_does_not_depend_on_the_time_zone(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """An upload that is dated ahead would hide newer ones."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setenv("TZ", "PST8")

    command = shlex.join([sys.executable, "-c", DATING_RESTIC])
    Path("restic").write_text(f'#!/bin/sh\nexec {command} "$@"\n')
    Path("restic").chmod(0o700)
    Path("backup").touch()

    restic.upload(Path("backup"), OWN, 0, MADE_AT, print)

    assert datetime.fromisoformat(Path("date").read_text()) == MADE_AT


@pytest.mark.parametrize(
    ("id_offset", "is_unlocked"), [(0, True), (1, False)], ids=["own", "other"]
)
def test_an_upload_keeps_the_recent_lock_of_another_user(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, id_offset: int, is_unlocked: bool
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", str(tmp_path))
    lock = json.dumps({"time": datetime.now(UTC).isoformat(), "uid": os.getuid() + id_offset})
    Path("restic").write_text(
        f"#!/bin/sh\ncase $1 in list) echo 1;; cat) echo '{lock}';; unlock) : > unlocked;; esac\n"
    )
    Path("restic").chmod(0o700)
    Path("backup").touch()

    restic.upload(Path("backup"), OWN, 0, MADE_AT, print)

    assert Path("unlocked").exists() == is_unlocked


@pytest.mark.parametrize(("machine", "tagged_keys"), [(None, 0), ("Counter", None)])
def test_an_upload_with_a_state_machine_is_not_tagged_as_empty(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, machine: str | None, tagged_keys: int | None
) -> None:
    def back_up(source: Source, path: Path, *_: object, **__: object) -> BackupFacts:
        return backed_up(source, path)._replace(keys=0, machine=machine)

    upload = Mock()
    monkeypatch.setattr(offsite_backup, "back_up", back_up)
    monkeypatch.setattr(restic, "backups", lambda _: [])
    monkeypatch.setattr(restic, "upload", upload)
    monkeypatch.setattr(restic, "is_latest", lambda _: True)

    back_up_offsite(Source(), tmp_path, UploadSettings(0, None, 60), CommandSettings())

    assert upload.call_args.args[2] == tagged_keys
