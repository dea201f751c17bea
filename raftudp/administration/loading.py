"""Writes the keys of a backup into a cluster, for every kind of restore.

Revisions are raised first. Each key is written only if it still has the value that the caller has
seen, and gets its create revision, its version, and its lease or time to live. Keys that expire
come last, so that the others don't use up their time. The keys of etcd's snapshot keep their
revision too.

See raftudp/administration/README.md#restore.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Final, Protocol, TypeAlias

from raftudp.administration.administrative_command import CommandSettings
from raftudp.administration.backup_file import BackupFacts, SavedKey
from raftudp.client.requests import ConditionalChange
from raftudp.client.results import Administered, Found
from raftudp.common.login_record import decode_logins, encode_logins
from raftudp.errors import BackupError, ClientError
from raftudp.limits import ACCESS_PREFIX, LOGIN_RECORD_PREFIX
from raftudp.store.keys.items import Item
from raftudp.store.keys.records import KeyValue, checksum_with
from raftudp.store.keys.revisions import STEP

TELL_CHANGES: Final = 20_000
"""Changes between two lines of progress."""
LEVEL_TIMEOUT_S: Final = 10.0
"""How long to wait for members whose version is not known."""
ETCD_LEAD: Final = 1 << 32
"""etcd may have gone on after its snapshot. Revisions continue at least so far above it, even if
the leader's clock is wrong. That is more than a month of 1,000 writes a second.
"""

Pair: TypeAlias = tuple[SavedKey | None, SavedKey | None]
"""One key as the cluster has it, and as the backup has it. None: it is absent there."""


class LoadTarget(Protocol):
    """The requests that write a backup's keys; `Client` implements them."""

    def raise_feature_level(self, *, timeout: float) -> Administered:
        """Give the cluster the newest feature level."""

    def advance_revision(self, minimum: int, *, timeout: float) -> int:
        """Continue at this revision, or by the leader's time of day. Returns the new one."""

    def finish_restore(self, revision: int, checksum: int, *, timeout: float) -> None:
        """All keys of etcd's snapshot with this revision and checksum are written."""

    def raise_token(self, latest: int, *, timeout: float) -> None:
        """Give out only fencing tokens above this one from now on."""

    def grant_leases(self, ttls_ms: Mapping[int, int], *, timeout: float) -> None:
        """Create leases with these IDs, or renew them."""

    def change_all(
        self, changes: Iterable[ConditionalChange], *, timeout: float
    ) -> Iterator[tuple[ConditionalChange, Found | None]]:
        """Make changes; returns each with None, or with what another client wrote."""


def differs(present: SavedKey | None, wanted: SavedKey | None) -> bool:
    """Whether a restore changes the value of a key, or whether and with which lease it expires."""
    if present is None or wanted is None:
        return True
    old, new = present.item, wanted.item
    return (old.value, old.lease, present.expires) != (new.value, new.lease, wanted.expires)


def change_of(present: SavedKey | None, wanted: SavedKey | None) -> ConditionalChange:
    """The change from the one to the other."""
    before = None if present is None else present.item.value
    if wanted is None:
        assert present is not None, "one of the two has the key"
        return ConditionalChange(present.item.key, before, None)
    return ConditionalChange(wanted.item.key, before, wanted.item.value, *wanted)


def merged_access(key: bytes, present: bytes, saved: bytes) -> bytes:
    """A record of ended access with the endings of both. Either alone could give rights back."""
    if not key.startswith(LOGIN_RECORD_PREFIX):
        return present
    return encode_logins(decode_logins(present).merged(decode_logins(saved)))


class Loader:
    """One backup on its way into one cluster."""

    def __init__(
        self, facts: BackupFacts, cluster_id: bytes, target: LoadTarget, settings: CommandSettings
    ) -> None:
        self.facts: Final = facts
        self.cluster_id: Final = cluster_id
        self.is_same_cluster: Final = facts.cluster.cluster_id == cluster_id
        """Whether the backup was made from this cluster, so that its revisions are high enough."""
        lead = STEP if facts.etcd is None else ETCD_LEAD
        self._revision_minimum: Final = 0 if self.is_same_cluster else facts.revision + lead
        self._target = target
        self._settings = settings
        self._has_raised = False
        self._checksum = 0
        """Of the keys of etcd's snapshot, when `_changes` has seen them all."""

    def is_outdated(self, present: Item, wanted: KeyValue) -> bool:
        """Whether a key must be written again, although it has the right value."""
        if self.facts.etcd is None:
            return present.revision < self._revision_minimum
        return (
            present.create_revision,
            present.revision,
            present.version,
            present.lease,
        ) != wanted[2:]

    def raise_revisions(self) -> None:
        """Let revisions continue above all that the backup's cluster gave out. This can't be
        undone. A second call does nothing.

        Raises BackupError if the cluster can't get the feature level.
        """
        if self._has_raised:
            return
        target, timeout_s = self._target, self._settings.timeout_s
        try:
            target.raise_feature_level(timeout=min(timeout_s, LEVEL_TIMEOUT_S))
        except ClientError as error:
            raise BackupError(
                "No key was restored: the cluster can't get the feature level that a restore needs"
                f" ({error.without_advice}). Run the same command again when that is solved."
            ) from None
        if self._revision_minimum:
            self._advance(timeout_s)
        self._has_raised = True

    def _advance(self, timeout_s: float) -> None:
        """The old cluster may have been recovered after the backup. That puts revisions ahead of
        the time of day, by one step for each recovery epoch.
        """
        reached = self._target.advance_revision(self._revision_minimum, timeout=timeout_s)
        ahead = STEP * (self.facts.cluster.epoch + 1)
        self._target.advance_revision(reached + ahead, timeout=timeout_s)

    def write(self, pairs: Callable[[], Iterable[Pair]]) -> Iterator[bytes]:
        """Give each key what the backup has. `pairs` may be called twice. Yields the keys that were
        left as they are, because other clients changed them at the same time.
        """
        self.raise_revisions()
        if self.facts.latest_token:  # clients see the keys at once, so this must be right before
            self._target.raise_token(self.facts.latest_token, timeout=self._settings.timeout_s)
        may_expire: set[bytes] = set()
        expired: list[ConditionalChange] = []
        access: list[tuple[ConditionalChange, Found]] = []
        for change, instead in self._make(self._changes(pairs, may_expire)):
            if instead.item is None and change.key in may_expire:
                expired.append(change._replace(before=None))
            elif change.key.startswith(ACCESS_PREFIX):  # running servers write these too
                access.append((change, instead))
            else:
                yield change.key
        while merges := [*_merges(access)]:
            access = [*self._make(merges)]
        yield from (change.key for change, _ in self._make(expired))
        if (facts := self.facts).etcd is not None:
            self._target.finish_restore(
                facts.revision, self._checksum, timeout=self._settings.timeout_s
            )

    def _make(
        self, changes: Iterable[ConditionalChange]
    ) -> Iterator[tuple[ConditionalChange, Found]]:
        """Yields the changes that were not made, each with what the cluster has instead."""
        made = self._target.change_all(changes, timeout=self._settings.timeout_s)
        for count, (change, instead) in enumerate(made, 1):
            if instead is not None:
                yield change, instead
            if count % TELL_CHANGES == 0:
                self._settings.progress(f"{count} keys are done; the backup has {self.facts.keys}")

    def _changes(
        self, pairs: Callable[[], Iterable[Pair]], may_expire: set[bytes]
    ) -> Iterator[ConditionalChange]:
        """All changes in their order. Adds the present keys that expire to `may_expire`."""
        has_expiring, self._checksum = False, 0
        for present, wanted in pairs():
            if wanted is not None and self.facts.etcd is not None:
                self._checksum = checksum_with(self._checksum, wanted.item)
            if present is not None and present.expires and wanted is not None:
                may_expire.add(present.item.key)
            if wanted is not None and wanted.expires:
                has_expiring = True
            elif not self._is_restored(present, wanted):
                yield self._change(present, wanted)
        if self.facts.leases:
            self._target.grant_leases(self.facts.leases, timeout=self._settings.timeout_s)
        for present, wanted in pairs() if has_expiring else ():
            if wanted is not None and wanted.expires:
                # An equal key may have expired since. If not, it only gets its whole time again.
                yield self._change(None if self._is_restored(present, wanted) else present, wanted)

    def _is_restored(self, present: SavedKey | None, wanted: SavedKey | None) -> bool:
        if present is None or wanted is None or differs(present, wanted):
            return False
        old, new = present.item, wanted.item
        if self.facts.etcd is not None:
            return old == new
        return self.is_same_cluster or (
            old.mod_revision >= self._revision_minimum
            and (old.create_revision, old.version) == (new.create_revision, new.version)
        )

    def _change(self, present: SavedKey | None, wanted: SavedKey | None) -> ConditionalChange:
        return change_of(present, wanted)._replace(keeps_revision=self.facts.etcd is not None)


def _merges(conflicts: Iterable[tuple[ConditionalChange, Found]]) -> Iterator[ConditionalChange]:
    """The changes that add a backup's endings to the records that the cluster has instead."""
    for change, instead in conflicts:
        if instead.item is not None and change.after is not None:
            present = instead.item.value
            if (merged := merged_access(change.key, present, change.after)) != present:
                yield ConditionalChange(change.key, present, merged)
