"""Makes a backup in a directory, and uploads it to a restic repository."""

from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path
from typing import Final, NamedTuple

from raftudp.core.store.slices import RevisionsSlice
from raftudp.errors import BackupError
from raftudp.operations.administration import restic
from raftudp.operations.administration.administrative_command import CommandSettings
from raftudp.operations.administration.backup import BlockSource, back_up
from raftudp.operations.administration.backup_file import BackupFacts, OwnBackup
from raftudp.operations.administration.backup_retention import delete_superseded, nightly_name

NOT_UPLOADED_DAYS: Final = 3


class UploadSettings(NamedTuple):
    """The settings for uploading backups to a restic repository."""

    keep: int
    """The retention in the repository: the cluster's latest `keep` backups stay, and one for each
    of the latest `keep` days with a backup. 0 keeps all.
    """
    replaces: str | None
    """The ID, in hexadecimal, of an earlier cluster whose repository the backed-up cluster may take
    over. None allows no takeover.
    """
    open_timeout_s: float


def back_up_offsite(
    source: BlockSource, directory: Path, upload: UploadSettings, settings: CommandSettings
) -> tuple[Path, BackupFacts]:
    """Make a backup and upload it. Returns the local file and its facts. Raises BackupError.

    Older backups are deleted from the repository only after a check that its latest backup is the
    uploaded file, or a later backup of the same cluster.
    """
    path = directory / nightly_name()
    advice = "Use a directory that is writable and has free space."
    facts = back_up(source, path, settings, advice=advice, is_kept=False)
    cluster_id = facts.cluster.cluster_id.hex()
    made_at = datetime.now(UTC)
    saved = path

    try:
        saved = path.replace(path.with_suffix(f".not-uploaded-{cluster_id[:8]}"))
        delete_earlier_attempts(saved, settings.progress)
        _require_own_repository(OwnBackup(saved, facts), upload)
        restic.upload(saved, cluster_id, _tagged_keys(facts), made_at, settings.progress)
    except (BackupError, OSError) as error:
        raise BackupError(f"The backup was not uploaded, and is only in {saved}. {error}") from None

    try:
        if not restic.is_latest(saved):
            _require_newer_data(restic.backups(upload.open_timeout_s), cluster_id, made_at)
        saved.replace(path)
    except (BackupError, OSError) as error:
        raise BackupError(
            f"The backup {saved} was uploaded, but `restic dump latest` does not fetch it. {error}"
        ) from None

    if upload.keep:
        try:
            restic.delete_old(cluster_id, upload.keep)
        except BackupError as error:
            # Another machine may be uploading, or the repository may be append-only.
            settings.progress(
                f"Warning: old backups were not deleted. The next run tries again. {error}"
            )
    return path, facts


def delete_earlier_attempts(latest: Path, tell: Callable[[str], None]) -> None:
    """Delete a cluster's superseded backups that were not uploaded, except one for each of the
    latest days. Otherwise retries would fill the disk while the repository is down.
    """
    attempts = sorted(latest.parent.glob(f"raftudp-*{latest.suffix}"))
    by_day = {path.name.partition("T")[0]: path for path in attempts}
    last_of_each_day = list(by_day.values())
    kept = {latest, *last_of_each_day[-NOT_UPLOADED_DAYS:]}
    if not kept.issuperset(attempts):
        delete_superseded(attempts, kept, tell)


def _tagged_keys(facts: BackupFacts) -> int | None:
    """The number of keys for an upload's tag. None if all data is in the user's own state machine,
    because a backup with 0 keys counts as empty.
    """
    keys = facts.keys - facts.dropped_keys
    if facts.machine and not keys:
        return None
    return keys


def _require_newer_data(
    found: list[restic.UploadedBackup], cluster_id: str, made_at: datetime
) -> None:
    """Raise BackupError unless restic's `latest` is a later backup of this cluster, which another
    machine may have uploaded.
    """
    now = datetime.now(UTC)
    if future := [one.short_id for one in found if one.made_at > now]:
        raise BackupError(
            f"The latest snapshot is dated {found[0].made_at:%Y-%m-%d %H:%M:%S %Z}, but this"
            f" machine's time is {now:%Y-%m-%d %H:%M:%S %Z}. Check the clocks. If this one is"
            " right, take the snapshots with a future date out of the backups:\n"
            f"restic tag --remove {restic.TAG} {' '.join(future)}"
        )
    if not found or found[0].cluster_id != cluster_id or found[0].made_at <= made_at:
        raise BackupError(
            "Check that no other cluster uses the repository, and run:\nrestic check --read-data"
        )


def _was_restored(backup: OwnBackup) -> bool:
    """Whether another cluster's data was ever restored into the cluster that this backup is from.

    The store records one jump of its revision for each such restore, and one for each recovery. So
    there was a restore if there are more jumps than recoveries.
    """
    found = (one.revisions for one in backup.slices() if isinstance(one, RevisionsSlice))
    return any(len(revisions.advances) >= revisions.epoch for revisions in found)


def _require_own_repository(backup: OwnBackup, upload: UploadSettings) -> None:
    """Raise BackupError if the restic repository belongs to another cluster, and this cluster may
    not take it over yet.

    A cluster that replaces a lost one may upload only after a restore, unless the lost cluster's
    latest backup is empty. Otherwise restic's `latest` would be a backup without the lost data.
    Merely having keys does not prove a restore, because applications may already be writing to the
    new cluster.
    """
    cluster_id = backup.facts.cluster.cluster_id.hex()
    found = restic.backups(upload.open_timeout_s)
    if not found or found[0].cluster_id == cluster_id:
        return

    owner = found[0].cluster_id
    if owner != upload.replaces:
        raise BackupError(
            f"The repository belongs to the cluster {owner}, and this is {cluster_id}. Each cluster"
            " needs its own repository. If this one replaces the other, restore the data first."
            f" Then set the chart's value backup.restic.replaces={owner}, or add this line to"
            f" /etc/raftudp/backup.env:\nRAFTUDP_REPLACES={owner}"
        )
    if not found[0].is_empty and not _was_restored(backup):
        raise BackupError(
            f"This cluster replaces {owner}, but its data is not restored yet. Follow"
            " raftudp/docs/guides/operate/recover.md#restore-a-lost-site. To go on without a"
            " restore, use a new"
            " repository."
        )
