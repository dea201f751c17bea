"""Records the runs of a regular backup job in the cluster, for `status`, `why` and the metric."""

import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial
from typing import Any

from raftudp.client.blocking_client import Client
from raftudp.diagnosis.backup_reports import BackupReport, decode_backups, report_key
from raftudp.errors import ClientError, without_advice
from raftudp.limits import TTL_MS_MAXIMUM
from raftudp.operations.administration.administrative_command import CommandSettings


def update_report(
    client: Client, overdue_s: float | None, *, is_offsite: bool, **changes: Any
) -> None:
    """Create or update a backup job's report in the cluster. If `overdue_s` is None, the recorded
    age at which a backup is overdue stays unchanged.

    Raises ClientError.
    """
    key = report_key(is_offsite=is_offsite)
    item = client.get(key)
    now_s = int(time.time())
    values = [item.value] if item else []
    found = decode_backups(values, now_s)
    report = found[0] if found else BackupReport(is_offsite)

    report = report._replace(overdue_s=int(overdue_s or report.overdue_s), **changes)
    # With a time to live, the key is not restored into another cluster.
    client.put(key, report.encode(now_s), ttl=TTL_MS_MAXIMUM / 1000)
    if is_offsite and overdue_s:  # only a regular job takes the place of the local one
        client.delete(report_key(is_offsite=False))


@contextmanager
def recorded_run(
    client: Client, settings: CommandSettings, overdue_s: float | None, *, is_offsite: bool
) -> Iterator[None]:
    """Record in the cluster whether the backup in the `with` block succeeds.

    A report that can't be written never stops the backup.
    """
    record = partial(update_report, client, overdue_s, is_offsite=is_offsite)
    with suppress(ClientError):
        record()  # a job that is always killed becomes overdue too

    try:
        yield
    except Exception:
        with suppress(ClientError):
            record(has_failed=True)
        raise

    try:
        record(has_succeeded=True, age_s=0, has_failed=False)
    except ClientError as error:
        settings.progress(
            "Warning: `status`, `why` and RaftudpBackupTooOld may miss this backup"
            f" ({without_advice(error)})."
        )
