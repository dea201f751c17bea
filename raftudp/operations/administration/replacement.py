"""Fetches a cluster's current data for the preview of a restore, and saves that data before the
restore replaces it.
"""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

from raftudp.common.standard_streams import discarding_at_interrupt, surviving_lost_output
from raftudp.diagnosis.advice import SAVED_OTHER_CLUSTER
from raftudp.errors import BackupError, RestoreInProgress
from raftudp.limits import KIB
from raftudp.operations.administration.administrative_command import CommandSettings, Confirm
from raftudp.operations.administration.backup import BlockSource, back_up
from raftudp.operations.administration.backup_file import CheckedBackup, OwnBackup
from raftudp.operations.administration.backup_places import (
    NewFile,
    StandardOutput,
    TemporaryCopy,
    temporary_directory,
)
from raftudp.operations.administration.comparison import BackupComparison

_PIECE_BYTES: Final = 64 * KIB
"""The size of one write when the cluster's present data is saved to standard output. It is small,
so that the restore shows progress even if the output is read slowly.
"""
_OTHER_FILE: Final = "Name another file with --save-current FILE."
_OTHER_DIRECTORY: Final = (
    "Set TMPDIR to a writable directory with room for it. On Kubernetes, use the shell's pod."
)


class Replacement(NamedTuple):
    """The safeguards of a restore that overwrites existing data: how to ask for confirmation, and
    where to save that data first.
    """

    confirm: Confirm
    save_to: Path | StandardOutput
    """Where a backup of the cluster's present data is written before the restore replaces that
    data.
    """


def new_name(file: Path, now: datetime | None = None) -> Path:
    """Return an unused path `before-restore-TIME` in the directory of `file`."""
    time = (now or datetime.now(UTC)).strftime("%Y%m%dT%H%M%SZ")
    path = file.parent / f"before-restore-{time}"
    number = 1
    while path.exists():
        number += 1
        path = file.parent / f"before-restore-{time}-{number}"
    return path


class PresentData:
    """Copies and saves the data that a restore replaces. The methods raise BackupError."""

    def __init__(
        self,
        source: BlockSource,
        cluster_id: bytes,
        place: Path | StandardOutput,
        settings: CommandSettings,
        backup_bytes: int,
    ) -> None:
        self._source = source
        self._cluster_id = cluster_id
        self._place = place
        self._settings = settings
        beside = place.parent if isinstance(place, Path) else None
        self._copy = TemporaryCopy(temporary_directory(beside), backup_bytes)
        self._written: Path | None = None

    def fetch(self) -> CheckedBackup | None:
        """Fetch a copy of the cluster's current data. The copy is valid until the next call.
        Returns None if the cluster refuses reads because a restore is pending.
        """
        try:
            return self._fetch()
        except BackupError as error:
            if isinstance(error.__cause__, RestoreInProgress):
                return None
            raise BackupError(f"The present data can't be read. {error}") from None

    def check_place(self, present: CheckedBackup, *, is_resumed: bool) -> None:
        """Check that the present data can be saved, before the administrator is asked to
        confirm.
        """
        place = self._place
        if isinstance(place, Path):
            with self._saving():
                if not place.exists():
                    NewFile(place).abandon()
                elif not (is_resumed and _has_all_of(place, present)):
                    raise _exists(place)

    def save(self) -> None:
        """Save the cluster's current data. An existing file, as from an interrupted run, is
        accepted if it contains all of that data, and is never overwritten.
        """
        show = partial(self._settings.show_work, "saving the present data")
        place = self._place

        with self._saving():
            if isinstance(place, StandardOutput):
                self._fetch()  # a pipe can't begin again after a change of leader
                with discarding_at_interrupt():
                    for offset in range(0, self._copy.size_bytes, _PIECE_BYTES):
                        show(offset / self._copy.size_bytes)
                        place.write_now(self._copy.read_at(offset, _PIECE_BYTES))
                    place.finish()
            elif not place.exists():
                self._copy.restart()
                # While this command is blocked, another one may save a file of the same name.
                file = NewFile(place)
                back_up(self._source, file, self._settings, advice=_OTHER_FILE, show=show)
                self._written = place
            elif not _has_all_of(place, self._fetch()):
                raise _exists(place)
            self._copy.restart()

    def discard(self) -> None:
        """Delete the saved file after a cancelled restore. The file would make a repetition of the
        command fail.
        """
        if self._written is not None:
            with suppress(OSError):
                self._written.unlink()

    def _fetch(self) -> CheckedBackup:
        self._copy.restart()
        facts = back_up(
            self._source,
            self._copy,
            self._settings,
            advice=_OTHER_DIRECTORY,
            is_kept=False,
            show=partial(self._settings.show_work, "reading the present data"),
        )
        if (theirs := facts.cluster.cluster_id) != self._cluster_id:
            found = SAVED_OTHER_CLUSTER.found(cluster_id=theirs, ours=self._cluster_id.hex())
            raise BackupError(str(found))
        return OwnBackup(self._copy, facts)

    @contextmanager
    def _saving(self) -> Iterator[None]:
        try:
            with surviving_lost_output():
                yield
        except OSError as error:
            raise BackupError(
                f"The present data can't be saved: {self._place} can't be written"
                f" ({error.strerror}). {_OTHER_FILE}"
            ) from None
        except BackupError as error:
            raise BackupError(f"The present data can't be saved. {error}") from None


def _has_all_of(file: Path, present: CheckedBackup) -> bool:
    """Whether the saved file has all of the present data."""
    # The file may have more, because keys expire also during a restore.
    with suppress(BackupError):
        if file.is_file():
            saved = OwnBackup(file)
            return (
                saved.facts.cluster.cluster_id == present.facts.cluster.cluster_id
                and saved.facts.machine_digest == present.facts.machine_digest
                and not BackupComparison(present, saved).loses_data
            )
    return False


def _exists(file: Path) -> BackupError:
    return BackupError(
        f"{file} exists, and may have the data from before an earlier restore. {_OTHER_FILE}"
    )
