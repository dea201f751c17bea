"""A queue's failed jobs, and the records that say why they failed."""

import json
import logging
from contextlib import suppress
from datetime import UTC, datetime
from typing import Final, NamedTuple

from raftudp.client.coroutines import awaited
from raftudp.client.typed.typed_keys import key_text
from raftudp.client.typed.view import ViewCalls
from raftudp.errors import InvalidValue

REASON_CHARACTERS_MAXIMUM: Final = 1_000
_LOG: Final = logging.getLogger(__name__)


class JobFailure(NamedTuple):
    """A job that was moved to its queue's `failed` view. The last four fields are None if the store
    has no record of them, for example because it was full.
    """

    id: str
    data: bytes
    """The job's value, as the stored bytes. It may not be valid for the type of the queue."""
    reason: str | None = None
    """The error of the last attempt."""
    time: datetime | None = None
    """When the job was moved to `failed`, in UTC, by the worker's clock."""
    worker: str | None = None
    """The host name and process ID (`HOST:PROCESS`) of the worker that moved the job to
    `failed`.
    """
    attempts: int | None = None


def record_of(reason: str, time_ns: int, worker: str, attempts: int) -> bytes:
    """Encode the JSON record of a job's failure, which is stored in the key `why-failed/ID`."""
    if len(reason) > REASON_CHARACTERS_MAXIMUM:
        reason = reason[: REASON_CHARACTERS_MAXIMUM - 3] + "..."
    time = datetime.fromtimestamp(time_ns // 10**9, UTC).isoformat()
    record = {"reason": reason, "time": time, "worker": worker, "attempts": attempts}
    return json.dumps(record, ensure_ascii=False).encode(errors="backslashreplace")


def failure_of(job_id: bytes, data: bytes, record: bytes | None) -> JobFailure:
    """Build a `JobFailure` from a failed job and the record that `record_of` encoded. Any client
    can write the record's key, so an invalid record counts as missing.
    """
    failure = JobFailure(key_text(job_id), data)
    with suppress(ValueError, OverflowError, RecursionError):
        match json.loads(record or b"{}"):
            case {"reason": str(why), "time": str(at), "worker": str(who), "attempts": int(count)}:
                time = datetime.fromisoformat(at).astimezone(UTC)
                return failure._replace(reason=why, time=time, worker=who, attempts=count)
            case _:
                pass
    return failure


class FailedViewCalls[T](ViewCalls[T]):
    """The calls of a queue's `failed` view. Listing skips jobs that can't be decoded as the queue's
    type. Such jobs are common here, and an error for them would hide all other failed jobs.
    """

    async def _items(self, timeout: float | None) -> list[tuple[str, T]]:
        keys = self._keys
        fitting = []
        items = await awaited(self._client.list(keys.prefix, timeout=timeout))
        for key, data, _ in items:
            with suppress(InvalidValue):
                fitting.append((keys.short(key), keys.decode(key, data)))

        if len(fitting) < len(items):
            _LOG.warning(
                "%d of the jobs in %r do not fit the type, and are left out. `failures()` of the"
                " queue lists all",
                len(items) - len(fitting),
                key_text(keys.prefix),
            )
        return fitting
