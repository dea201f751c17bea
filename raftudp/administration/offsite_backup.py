"""Makes a backup in a directory, and uploads it to a restic repository."""

from __future__ import annotations

from datetime import UTC, datetime
from pathlib import Path
from typing import Final, NamedTuple

from raftudp.administration import restic
from raftudp.administration.administrative_command import CommandSettings
from raftudp.administration.backup import BlockSource, back_up
from raftudp.administration.backup_file import BackupFacts
from raftudp.errors import BackupError, ClientError
from raftudp.limits import IDENTIFIER_BYTES

NOT_UPLOADED_DAYS: Final = 3


class UploadSettings(NamedTuple):
    """How the repository is used."""

    keep: int
    """The number of backups and of days to keep; 0 keeps all."""
    replaces: str | None
    """The ID of the cluster whose repository this one may take over."""
    open_timeout_s: float


def back_up_offsite(
    source: BlockSource, directory: Path, upload: UploadSettings, settings: CommandSettings
) -> tuple[Path, BackupFacts]:
    """Return the local file and its facts. Raises BackupError.

    The backup counts for the metrics, and older ones are deleted, only after the upload.
    """
    path = directory / f"raftudp-{datetime.now(UTC):%Y%m%dT%H%M%SZ}"
    advice = "Use a directory that is writable and has free space."
    facts = back_up(source, path, settings, advice=advice, is_kept=False)
    cluster_id = facts.cluster[0].hex()
    saved = path
    try:
        saved = path.replace(path.with_suffix(f".not-uploaded-{cluster_id[:8]}"))
        delete_earlier_attempts(saved)
        _require_own_repository(cluster_id, upload)
        restic.upload(saved, cluster_id, facts.keys)
        saved.replace(path)
    except (BackupError, OSError) as error:
        raise BackupError(f"The backup was not uploaded, and is only in {saved}. {error}") from None
    try:
        token = settings.random_bytes(IDENTIFIER_BYTES)
        source.report_backup(token, None, timeout=settings.timeout_s)
    except ClientError as error:
        settings.progress(
            "Warning: the leader did not record this backup, so RaftudpBackupTooOld may fire"
            f" ({error.without_advice}). Check that all replicas run and are upgraded."
        )
    if upload.keep:
        try:
            restic.delete_old(cluster_id, upload.keep)
        except BackupError as error:
            # Another machine may be uploading, or the repository may be append-only.
            settings.progress(
                f"Warning: old backups were not deleted. The next run tries again. {error}"
            )
    return path, facts


def delete_earlier_attempts(latest: Path) -> None:
    """Of a cluster's files that were not uploaded, keep one for each of the latest days.
    Otherwise retries would fill the disk while the repository is down.
    """
    attempts = sorted(latest.parent.glob(f"raftudp-*{latest.suffix}"))
    by_day = {path.name.partition("T")[0]: path for path in attempts}
    kept = {latest, *list(by_day.values())[-NOT_UPLOADED_DAYS:]}
    for path in set(attempts) - kept:
        path.unlink(missing_ok=True)


def _require_own_repository(cluster_id: str, upload: UploadSettings) -> None:
    """A cluster that was installed after a loss must not become `latest` before it is restored.
    Its number of keys does not show that, because programs may already write to it.
    """
    owner = restic.latest_cluster(upload.open_timeout_s)
    if owner not in (None, cluster_id, upload.replaces):
        raise BackupError(
            f"The repository belongs to the cluster {owner}, and this is {cluster_id}. Each cluster"
            " needs its own repository. If this one replaces the other, restore the data first."
            f" Then set the chart's value backup.restic.replaces={owner}, or add this line to"
            f" /etc/raftudp/backup.env:\nRAFTUDP_REPLACES={owner}"
        )
