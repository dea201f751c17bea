"""What a regular backup job reports about itself.

The job writes its report into a key, so that it outlasts restarts of the replicas. `why`, `status`
and the replicas' metric all read it there.
"""

import json
from collections.abc import Iterable
from contextlib import suppress
from typing import NamedTuple

from raftudp.common.durations import duration_text
from raftudp.limits import CERTIFICATE_REPORT_PREFIX


def report_key(*, is_offsite: bool) -> bytes:
    """Return the key of the local or the off-site report. The keys are separate, so that a local
    backup does not hide a failed upload.
    """
    # `why` reads this prefix anyway, and replicas of all versions know that it has no data.
    name = b"backups/off-site" if is_offsite else b"backups/local"
    return CERTIFICATE_REPORT_PREFIX + name


class BackupReport(NamedTuple):
    """The state of the local or the off-site backups, at the time of reading."""

    is_offsite: bool
    has_succeeded: bool = False
    """Whether any run of the backup job has succeeded."""
    age_s: int = 0
    """Seconds since the backup job last succeeded, or since its first run if it never has."""
    has_failed: bool = False
    """Whether the last run of the backup job has failed."""
    overdue_s: int = 0
    """The age in seconds above which a backup is overdue; 0 if it is not known."""

    @property
    def key(self) -> str:
        return report_key(is_offsite=self.is_offsite).decode()

    @property
    def is_overdue(self) -> bool:
        return 0 < self.overdue_s < self.age_s

    @property
    def text(self) -> str:
        """A sentence that states the age of the last backup."""
        kind = "off-site backup" if self.is_offsite else "regular backup"
        if not self.has_succeeded:
            return f"No {kind} has succeeded yet."
        return f"The last {kind} is {duration_text(self.age_s)} old."

    def encode(self, now_s: int) -> bytes:
        """Encode the report as the JSON value of its key, with a timestamp in place of the age."""
        fields = self._asdict()
        since_s = now_s - fields.pop("age_s")
        return json.dumps({"since_s": since_s, **fields}).encode()


def decode_backups(values: Iterable[bytes], now_s: int) -> list[BackupReport]:
    """Decode the backup reports. The off-site report comes first. Other reports and damaged values
    are left out.
    """
    reports = []
    for value in values:
        with suppress(ValueError, RecursionError):
            match json.loads(value):
                case {
                    "is_offsite": bool(is_offsite),
                    "has_succeeded": bool(has_succeeded),
                    "since_s": int(since_s),
                    "has_failed": bool(has_failed),
                    "overdue_s": int(overdue_s),
                }:
                    age_s = max(0, now_s - since_s)
                    reports.append(
                        BackupReport(is_offsite, has_succeeded, age_s, has_failed, overdue_s)
                    )
                case _:
                    pass
    return sorted(reports, reverse=True)


def last_backup_s(values: Iterable[bytes], now_s: int, *, unrecorded_s: int | None) -> int | None:
    """Return the Unix time of the last successful backup, from the encoded reports in `values`.

    The first report that has an overdue limit or a failure is used, or else the first of all. The
    result is None if its job has never succeeded. Without any report, the result is `unrecorded_s`,
    the time of a backup that wrote no report.
    """
    reports = decode_backups(values, now_s)
    if not reports:
        return unrecorded_s

    # One successful upload by hand must not take the place of a regular job.
    preferred = [one for one in reports if one.overdue_s or one.has_failed]
    report = preferred[0] if preferred else reports[0]
    return now_s - report.age_s if report.has_succeeded else None
