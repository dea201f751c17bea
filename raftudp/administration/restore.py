"""Restores a backup: writes its keys and values into an empty cluster, or into one whose data the
administrator agrees to replace (`replacement`).

The cluster is created if it does not exist. In an empty cluster each key gets its value only if it
has none, so no write of another client is overwritten. An interrupted restore is continued by
running it again: a cluster that has only keys and values of the backup counts as partly restored.
`loading` writes the keys in all these cases.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from typing import Final, NamedTuple, Protocol

from raftudp.administration.administrative_command import (
    AdministrativeCommand,
    CommandSettings,
    Replicas,
)
from raftudp.administration.backup_file import Backup, BackupFacts, EtcdFacts
from raftudp.administration.backup_formats import open_backup
from raftudp.administration.backup_places import BackupSource
from raftudp.administration.cluster_creation import CreatedCluster, create_cluster
from raftudp.administration.loading import Loader, LoadTarget, Pair
from raftudp.administration.replacement import Replacement, ReplacementTarget, replace
from raftudp.client.calls import DIAGNOSIS_TIMEOUT_S, LOCK_TTL_S
from raftudp.client.inspection.data_use import data_use
from raftudp.client.locks.lock_progress import LOCK_PREFIX
from raftudp.common.sizes import size_text
from raftudp.consensus.vocabulary import Cluster
from raftudp.diagnosis import advice
from raftudp.errors import BackupError, ClientError, LockHeld, LockLost, NotDone
from raftudp.limits import ACCESS_PREFIX, KIB, LONG_PAGE_ITEMS, PROCESS_RECORD_PREFIXES
from raftudp.marker.content import Marker
from raftudp.store.keys.items import Item
from raftudp.store.slices import MachineSlice
from raftudp.wire.client_messages import DiagnosisAnswer

LOCK: Final = "raftudp-restore"
"""The lock that a restore holds."""
LOCK_WAIT_S: Final = 1.5 * LOCK_TTL_S
"""Longer than a restore that was killed keeps the lock."""
_LOCK_BYTES: Final = 1 * KIB
"""At most what the lock counts for the data limit."""


class RestoreTarget(Replicas, ReplacementTarget, LoadTarget, Protocol):
    """The requests of a restore; `Client` implements them."""

    def ask_diagnosis(
        self, servers: Iterable[str], *, timeout: float
    ) -> Mapping[str, DiagnosisAnswer]:
        """What these servers know about themselves; those that are silent are left out."""

    def list_page(self, after: bytes | None, limit: int, *, timeout: float) -> Sequence[Item]:
        """Up to `limit` keys after the key `after`."""

    def lock(self, name: str, *, timeout: float, wait: bool) -> AbstractContextManager[object]:
        """A lock that only one client can hold at a time."""


class _Held(NamedTuple):
    """The keys of the backup that a cluster has already."""

    keys: int = 0
    outdated: Container[bytes] = ()
    """Those that must be written again, because of their revisions."""


class Restored(NamedTuple):
    """The result: a cluster with the data of the backup."""

    created: CreatedCluster
    facts: BackupFacts


def restore(
    path: BackupSource,
    expected: Sequence[tuple[str, str]],
    marker: Marker,
    target: RestoreTarget,
    settings: CommandSettings,
    *,
    replacement: Replacement,
    keys_only: bool = False,
) -> Restored:
    """Restore the file into a cluster of the `expected` servers, (name, `host:port`) each.

    All of the file is checked before anything is changed. The timeout is the longest time without
    progress. `replacement` is used if the cluster has other data. Without `keys_only`, the state of
    the user's own state machine is restored too. Raises BackupError or FoundingError, whose texts
    say what to do.
    """
    with open_backup(path) as backup:
        etcd = backup.facts.etcd
        machine = None if keys_only else backup.machine()
        if etcd is not None:
            if etcd.refusal:
                raise BackupError(etcd.refusal)
            _require_room(backup, etcd, expected, target)
            for warning in etcd.warnings:
                settings.progress(warning)
        created = create_cluster(expected, marker, target, settings)
        _ClusterCheck(expected, marker, target, settings).require(created.cluster)
        if etcd is not None and created.is_new:  # some servers may have started only now
            _require_room(backup, etcd, expected, target)
        _write(backup, created, target, settings, replacement=replacement, machine=machine)
        return Restored(created, backup.facts)


def _require_room(
    backup: Backup, etcd: EtcdFacts, expected: Sequence[tuple[str, str]], target: RestoreTarget
) -> None:
    """Raises BackupError if the data limit of a server is too low. Each may become the leader."""
    answers = target.ask_diagnosis(
        [address for _, address in expected], timeout=DIAGNOSIS_TIMEOUT_S
    )
    for name, address in expected:
        use = data_use(answers.get(address))
        if use is not None and etcd.memory_bytes + _LOCK_BYTES > use.data_bytes_maximum:
            raise BackupError(
                f"No key was restored: the keys of {backup} need {size_text(etcd.memory_bytes)},"
                f" and the data limit of {name} is {size_text(use.data_bytes_maximum)}. The largest"
                f" keys are {', '.join(etcd.largest_keys)}. Give the replicas more memory: see"
                " raftudp/docs/replicas.md#the-data-limit."
            )


def _write(
    backup: Backup,
    created: CreatedCluster,
    target: RestoreTarget,
    settings: CommandSettings,
    *,
    replacement: Replacement,
    machine: MachineSlice | None,
) -> None:
    """Write a backup into a cluster that is empty, partly restored or in use."""
    timeout, progress = settings.timeout_s, settings.progress
    loader = Loader(backup.facts, created.cluster.cluster_id, target, settings)
    try:
        # Even the lock gets a high revision, unless the administrator may still refuse the restore.
        if created.is_new or (
            machine is None and _held(backup, loader, target, timeout) is not None
        ):
            loader.raise_revisions()
        with _without_other_restores(target, progress) as has_waited:
            is_empty = created.is_new and not has_waited
            held = _Held() if is_empty else _held(backup, loader, target, timeout)
            if held is not None and (machine is None or _restore_machine(machine, target, timeout)):
                if held.keys:
                    progress(f"{held.keys} keys are already restored; continuing")
                _load(backup, loader, held)
            else:
                replace(backup, loader, target, settings, replacement=replacement, machine=machine)
    except LockLost:
        raise BackupError(
            f"{backup} is restored, but another restore may have run at the same time. To check the"
            " data, run the same command again."
        ) from None
    except ClientError as error:
        if isinstance(error, BackupError):
            raise
        raise BackupError(
            f"Only a part of {backup} is restored ({error.without_advice}). Clients can see this"
            " part. To continue, run the same command again."
        ) from None


@contextmanager
def _without_other_restores(
    target: RestoreTarget, progress: Callable[[str], None]
) -> Iterator[bool]:
    """Hold a lock, because two restores at the same time would mix their keys. Returns whether
    another restore had it before.

    A cluster with members that don't support locks is restored without it.
    """
    with ExitStack() as stack:
        has_waited = False
        try:
            stack.enter_context(target.lock(LOCK, timeout=LOCK_WAIT_S, wait=False))
        except LockHeld:
            has_waited = True
        except ClientError:
            pass  # if there is another reason, the next request fails too
        if has_waited:
            progress("waiting for another restore into this cluster")
            try:
                stack.enter_context(target.lock(LOCK, timeout=LOCK_WAIT_S, wait=True))
            except LockHeld:
                raise BackupError(
                    "Nothing was changed: another restore into this cluster is running. Wait until"
                    " it has ended. To see then what it has changed, run the same command again."
                ) from None
        yield has_waited


class _ClusterCheck(AdministrativeCommand):
    """Checks that the servers belong to the cluster of the marker file."""

    _error = BackupError

    def require(self, cluster: Cluster) -> None:
        """Wait until a server answers that it belongs to the cluster. Raises BackupError if one
        belongs to another cluster, or if none answers in time.
        """
        cluster_id = cluster.cluster_id
        while True:
            joined = {
                name: answer.cluster.cluster_id
                for name, answer in self._ask(self._expected).items()
                if answer.cluster is not None
            }
            for name, other in joined.items():
                if other != cluster_id:
                    raise self._refusal(
                        advice.RESTORE_OTHER_MARKER,
                        name=name,
                        cluster_id=other,
                        ours=cluster_id.hex(),
                    )
            if joined:
                return
            if not self._pause():
                raise self._refusal(advice.RESTORE_SILENT, cluster_id=cluster_id)


def _held(backup: Backup, loader: Loader, target: RestoreTarget, timeout_s: float) -> _Held | None:
    """None if the cluster has any data that is not in the backup. Locks, and the records of
    running servers and of ended access, are not data.
    """
    if loader.is_same_cluster:
        return None  # keys that are missing in the cluster were deleted since the backup
    wanted = (saved.item for saved in backup.restored_keys())
    count, outdated = 0, set()
    after: bytes | None = None
    while page := target.list_page(after, LONG_PAGE_ITEMS, timeout=timeout_s):
        for item in page:
            if item.key.startswith((LOCK_PREFIX, ACCESS_PREFIX, *PROCESS_RECORD_PREFIXES)):
                continue
            if not loader.facts.is_replaced(item.key):
                continue
            same = next((one for one in wanted if one.key >= item.key), None)
            if same is None or (same.key, same.value) != (item.key, item.value):
                return None
            count += 1
            if loader.is_outdated(item, same):
                outdated.add(item.key)
        after = page[-1].key
    return _Held(count, outdated)


def _restore_machine(machine: MachineSlice, target: RestoreTarget, timeout_s: float) -> bool:
    """Load the state into a machine that has executed no command. Returns False if it has."""
    try:
        return target.restore_machine(machine, b"", timeout=timeout_s)
    except NotDone as error:
        raise BackupError(
            f"Nothing was changed: the state machine {machine.name} was not restored. {error}. To"
            " restore only the keys, add this to the same command:\n--keys-only"
        ) from None


def _load(backup: Backup, loader: Loader, held: _Held) -> None:
    """Write every key; raises BackupError if other clients wrote some of them."""
    facts = loader.facts

    def pairs() -> Iterator[Pair]:
        for saved in backup.restored_keys():
            present = None
            if saved.item.key in held.outdated:
                present = saved._replace(item=saved.item._replace(mod_revision=0))
            yield present, saved

    others = sum(1 for _ in loader.write(pairs))
    if others:
        raise BackupError(
            f"{others} of {facts.keys} keys were not restored, because other clients wrote them at"
            " the same time. All other keys are restored. Stop all clients during a restore."
        )
