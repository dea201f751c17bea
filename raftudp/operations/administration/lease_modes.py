"""Decides which leases of a backup are restored, and explains why the others are not."""

from enum import StrEnum, auto
from heapq import merge
from itertools import pairwise
from typing import NamedTuple

from raftudp.common.durations import duration_text
from raftudp.core.store.restores.commands import LeaseRule, Source
from raftudp.operations.administration.backup_file import CheckedBackup
from raftudp.operations.administration.edited_backup import records_of


class LeaseMode(StrEnum):
    """The values of the restore option `--leases`. Each value except the default corresponds to a
    `LeaseRule` that the replicas apply.
    """

    UNEXPIRED = auto()
    """The default: the cluster's current leases are kept, and a lease of the backup is restored
    only if it can't have ended since. A snapshot of etcd brings all its leases into a cluster that
    has no lease and none of its keys.
    """
    LIVE = auto()
    NONE = auto()
    BACKUP = auto()


class LeaseDecision(NamedTuple):
    """How a restore treats leases: the result of applying a `LeaseMode` to a backup and a
    cluster.
    """

    rule: LeaseRule
    elapsed_ms: int = 0
    """The time that counts as elapsed since the backup was made. Only leases with a longer time to
    live are sent to the cluster; 0 sends all.
    """
    why_ended: str = ""
    """The sentence that tells the user why leases that only the backup has are not restored. Empty
    if the rule restores them all.
    """


def decide_leases(
    mode: LeaseMode,
    backup: CheckedBackup,
    source: Source,
    age_ms: int | None,
    present: CheckedBackup | None,
) -> LeaseDecision:
    """Decide which leases of the backup are restored. `age_ms` is None if the age of the backup is
    not known. `present` is the cluster's data, or None if it is empty. Raises BackupError.
    """
    if mode is LeaseMode.NONE:
        return LeaseDecision(LeaseRule.NONE, 0, "--leases none restores no lease.")
    if mode is not LeaseMode.UNEXPIRED:
        return LeaseDecision(LeaseRule[mode.name])

    if source is Source.SAME_CLUSTER:
        return LeaseDecision(LeaseRule.NONE, 0, "These leases have ended in this cluster.")
    if source is Source.ETCD:
        return _decide_for_etcd(backup, present)
    # A member may have been cut off for long, and a restart or a copy renews its files.
    if age_ms is None or backup.facts.from_member is not None:
        why = "The file does not tell how old its data is, so these leases may have ended."
        return LeaseDecision(LeaseRule.NONE, 0, why)

    age = duration_text(age_ms // 1_000)
    why = f"The backup is {age} old, so these leases have ended unless they were renewed."
    rule = LeaseRule.BACKUP if present is None else LeaseRule.LIVE
    return LeaseDecision(rule, max(1, age_ms), why)


def _decide_for_etcd(snapshot: CheckedBackup, present: CheckedBackup | None) -> LeaseDecision:
    """Restore the leases, unless etcd's programs may already use the cluster."""
    if present is None:
        return LeaseDecision(LeaseRule.BACKUP)
    if snapshot.facts.leases and not present.facts.leases and not _share_a_key(snapshot, present):
        return LeaseDecision(LeaseRule.BACKUP)

    why = (
        "This cluster already has leases, or keys of the snapshot, so etcd's locks and leaders may"
        " be outdated."
    )
    return LeaseDecision(LeaseRule.NONE, 0, why)


def _share_a_key(one: CheckedBackup, other: CheckedBackup) -> bool:
    keys = (key for key, _ in merge(records_of(one), records_of(other)))
    return any(first == second for first, second in pairwise(keys))
