"""Restores a backup: writes its keys and values into an empty cluster, or into one whose data the
administrator agrees to replace (`replacement`).

The cluster is created if it does not exist. The keys are written like those of any client, and each
key gets its value only if it has none, so no write of another client is overwritten. An interrupted
restore is continued by running it again: a cluster that has only keys and values of the backup
counts as partly restored.

Revisions are new, because they are indexes of the new cluster's log. Sessions are not restored,
because no client of the old cluster continues in another one. Nor are keys with a time to live,
such as locks: they were about processes that ran when the backup was made. But fencing tokens
continue above those of the backup.

What etcd's clients see is restored: shared leases with their whole time to live, create revisions
and versions. Their revisions continue above those of the backup.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from typing import Final, NamedTuple, Protocol

from raftudp.administration import backup_file
from raftudp.administration.administrative_command import (
    AdministrativeCommand,
    CommandSettings,
    Replicas,
)
from raftudp.administration.backup_file import BackupFacts
from raftudp.administration.backup_places import BackupSource
from raftudp.administration.cluster_creation import CreatedCluster, create_cluster
from raftudp.administration.replacement import (
    Replacement,
    ReplacementTarget,
    changes,
    replace,
    restore_keys,
)
from raftudp.client.calls import LOCK_TTL_S
from raftudp.client.locks.lock_progress import LOCK_PREFIX
from raftudp.consensus.vocabulary import Cluster
from raftudp.diagnosis import advice
from raftudp.errors import BackupError, ClientError, LockHeld, LockLost, NotDone
from raftudp.limits import CODE_PREFIX, LONG_PAGE_ITEMS, REQUEST_RECORD_PREFIX
from raftudp.marker.content import Marker
from raftudp.store.keys.items import Item
from raftudp.store.slices import MachineSlice

TELL_KEYS: Final = 20_000
"""Keys between two lines of progress."""
LOCK: Final = "raftudp-restore"
"""The lock that a restore holds."""
LOCK_WAIT_S: Final = 1.5 * LOCK_TTL_S
"""Longer than a restore that was killed keeps the lock."""


class RestoreTarget(Replicas, ReplacementTarget, Protocol):
    """The requests of a restore; `Client` implements them."""

    def list_page(self, after: bytes | None, limit: int, *, timeout: float) -> Sequence[Item]:
        """Up to `limit` keys after the key `after`."""

    def create_all(
        self, items: Iterable[Item], *, timeout: float
    ) -> Iterator[tuple[Item, Item | None]]:
        """Give each key its value if it has none, many at a time. Returns each key, in any order,
        with the value that it has instead, or None.
        """

    def lock(self, name: str, *, timeout: float, wait: bool) -> AbstractContextManager[object]:
        """A lock that only one client can hold at a time."""

    def raise_token(self, latest: int, *, timeout: float) -> None:
        """Give out only fencing tokens above this one from now on."""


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
    facts = backup_file.verify(path)
    machine = None if keys_only or not facts.machine else backup_file.machine(path)
    timeout, progress = settings.timeout_s, settings.progress
    created = create_cluster(expected, marker, target, settings)
    _ClusterCheck(expected, marker, target, settings).require(created.cluster)
    try:
        with _without_other_restores(target, progress) as has_waited:
            held: int | None = 0
            if facts.cluster.cluster_id == created.cluster.cluster_id:
                held = None  # keys that are missing in the cluster were deleted since the backup
            elif has_waited or not created.is_new:
                held = _count_held(path, facts, target, timeout)
            if held is not None and machine is not None:
                if not _restore_machine(machine, target, timeout):
                    held = None  # it has executed other commands
            if held is not None:
                if held:
                    progress(f"{held} keys are already restored; continuing")
                _load(path, facts, created.cluster.cluster_id, target, settings)
            else:
                replace(
                    path,
                    facts,
                    created.cluster.cluster_id,
                    target,
                    settings,
                    replacement=replacement,
                    machine=machine,
                )
                _raise_token(facts, target, timeout)
    except LockLost:
        raise BackupError(
            f"{path} is restored, but another restore may have run at the same time. To check the"
            " data, run the same command again."
        ) from None
    except ClientError as error:
        if isinstance(error, BackupError):
            raise
        raise BackupError(
            f"Only a part of {path} is restored ({error.without_advice}). Clients can see this"
            " part. To continue, run the same command again."
        ) from None
    return Restored(created, facts)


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


def _raise_token(facts: BackupFacts, target: RestoreTarget, timeout_s: float) -> None:
    """Give out only fencing tokens above those of the backup from now on."""
    if facts.latest_token:
        target.raise_token(facts.latest_token, timeout=timeout_s)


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


def _count_held(
    path: BackupSource, facts: BackupFacts, target: RestoreTarget, timeout_s: float
) -> int | None:
    """How many keys of the backup the cluster has; None if it has any other data. Locks,
    sign-in codes and the gateway's records of requests are not data.
    """
    wanted = backup_file.items(path, facts.leased)
    held = 0
    after: bytes | None = None
    while page := target.list_page(after, LONG_PAGE_ITEMS, timeout=timeout_s):
        for item in page:
            if item.key.startswith((LOCK_PREFIX, CODE_PREFIX, REQUEST_RECORD_PREFIX)):
                continue
            same = next((one for one in wanted if one.key >= item.key), None)
            if same is None or (same.key, same.value) != (item.key, item.value):
                return None
            held += 1
        after = page[-1].key
    return held


def _restore_machine(machine: MachineSlice, target: RestoreTarget, timeout_s: float) -> bool:
    """Load the state into a machine that has executed no command. Returns False if it has."""
    try:
        return target.restore_machine(machine, b"", timeout=timeout_s)
    except NotDone as error:
        raise BackupError(
            f"Nothing was changed: the state machine {machine.name} was not restored. {error}. To"
            " restore only the keys, add this to the same command:\n--keys-only"
        ) from None


def _load(
    path: BackupSource,
    facts: BackupFacts,
    cluster_id: bytes,
    target: RestoreTarget,
    settings: CommandSettings,
) -> None:
    """Write every key; raises BackupError if other clients wrote some of them.

    Clients see the keys at once, so the fencing tokens must be right before.
    """
    _raise_token(facts, target, settings.timeout_s)
    others = 0
    timeout_s = settings.timeout_s
    if facts.revision:
        wanted = changes(iter(()), backup_file.restored_keys(path, facts))
        made = restore_keys(wanted, facts, cluster_id, target, timeout_s)
        are_others = (instead is not None for _, instead in made)
    else:
        created = target.create_all(backup_file.items(path, facts.leased), timeout=timeout_s)
        are_others = (bool(instead and instead.value != item.value) for item, instead in created)
    for count, is_other in enumerate(are_others, 1):
        others += is_other
        if count % TELL_KEYS == 0:
            settings.progress(f"{count} of {facts.keys} keys")
    if others:
        raise BackupError(
            f"{others} of {facts.keys} keys were not restored, because other clients wrote them at"
            " the same time. All other keys are restored. Stop all clients during a restore."
        )
