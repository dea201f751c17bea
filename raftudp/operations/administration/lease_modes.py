"""Decides which leases of a backup are restored, and explains why the others are not."""

from __future__ import annotations

from enum import StrEnum, auto
from typing import NamedTuple

from raftudp.common.durations import duration_text
from raftudp.core.store.restores.commands import LeaseRule, Source
from raftudp.operations.administration.backup_file import BackupFacts


class LeaseMode(StrEnum):
    """The values of the restore option `--leases`. Each value except the default corresponds to a
    `LeaseRule` that the replicas apply.
    """

    UNEXPIRED = auto()
    """The default: the cluster's current leases are kept, and a lease of the backup is restored
    only if it can't have ended since. A snapshot of etcd that is restored into an empty cluster
    keeps all its leases.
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
    if none is left out for having ended.
    """


def decide_leases(
    mode: LeaseMode, facts: BackupFacts, source: Source, age_ms: int | None, *, is_empty: bool
) -> LeaseDecision:
    """Decide which leases of the backup are restored. `age_ms` is None if the age of the backup is
    not known. `is_empty` says whether the cluster is empty.
    """
    if mode is LeaseMode.NONE:
        return LeaseDecision(LeaseRule.NONE, 0, "--leases none restores no lease.")
    if mode is not LeaseMode.UNEXPIRED:
        return LeaseDecision(LeaseRule[mode.name])

    if source is Source.SAME_CLUSTER:
        return LeaseDecision(LeaseRule.NONE, 0, "These leases have ended in this cluster.")
    if source is Source.ETCD and is_empty:
        return LeaseDecision(LeaseRule.BACKUP)
    # A member may have been cut off for long, and a restart or a copy renews its files.
    if source is Source.ETCD or age_ms is None or facts.from_member:
        why = "The file does not tell how old its data is, so its leases count as ended."
        return LeaseDecision(LeaseRule.NONE, 0, why)

    age = duration_text(age_ms // 1_000)
    why = f"The backup is {age} old, so the time to live of these leases is over."
    return LeaseDecision(LeaseRule.BACKUP if is_empty else LeaseRule.LIVE, max(1, age_ms), why)
