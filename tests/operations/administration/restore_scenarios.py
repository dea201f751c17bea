"""Clusters with leases, which are saved and then restored."""

from datetime import UTC, datetime, timedelta
from pathlib import Path

from raftudp.core.store.commands import Operation, Put
from raftudp.core.store.keys.commands import GrantLease, PutKey, Txn
from raftudp.operations.administration.backup_file import BackupWriter
from raftudp.operations.administration.backup_places import NewFile
from tests.operations.administration.backup_source import CLUSTER
from tests.operations.administration.restore_target import HERE, Asked, Target, run_restore


def cluster_with(operations: list[Operation]) -> Target:
    target = Target()
    for operation in operations:
        target.apply(operation)
    return target


def leased(number: int, ttl_s: int, key: bytes) -> list[Operation]:
    return [GrantLease(number, 1_000 * ttl_s), Txn((), (PutKey(key, b"", number),))]


def patroni(leader: bytes, folder: bytes = b"/service/db/") -> list[Put]:
    return [
        Put(folder + b"initialize", b"7450000000000000001"),
        Put(folder + b"sync", b'{"leader":"%b","sync_standby":null}' % leader),
    ]


def values(target: Target) -> dict[bytes, bytes]:
    return {key: item.value for key, item in target.held.items()}


def save(
    place: Path,
    operations: list[Operation],
    hours: int = 0,
    member: str | None = None,
    is_own: bool = False,
) -> None:
    source = cluster_with(operations)
    source.cluster = HERE if is_own else CLUSTER
    made_at = datetime.now(UTC) - timedelta(hours=hours)
    (place / "backup").unlink(missing_ok=True)
    writer = BackupWriter(NewFile(place / "backup"), member, made_at)
    writer.write(source.stream())
    writer.finish()


def restored(place: Path, present: list[Operation], **options: object) -> tuple[dict, str]:
    """The values afterwards, and all that was shown."""
    target = cluster_with(present)
    confirm = Asked()
    told = []
    (place / "saved").unlink(missing_ok=True)
    done = run_restore(place, target, confirm, tell=told.append, **options)
    return values(target), "\n".join([*told, *confirm.lines, *done.next_steps])
