"""Decides which leases of a backup come back, and says why the others don't."""

from __future__ import annotations

from enum import StrEnum, auto
from typing import NamedTuple

from raftudp.common.durations import duration_text
from raftudp.core.store.restores.commands import LeaseRule, Source
from raftudp.operations.administration.backup_file import BackupFacts


class LeaseMode(StrEnum):
    """The values of `--leases`. Each but the default is a `LeaseRule` of the replicas."""

    UNEXPIRED = auto()
    """The default: living leases stay, and only those come back that can't have ended."""
    LIVE = auto()
    NONE = auto()
    BACKUP = auto()


class LeaseDecision(NamedTuple):
    """What a mode means for one backup and one cluster."""

    rule: LeaseRule
    elapsed_ms: int = 0
    """The time that counts as elapsed since the backup. Only leases with a longer time to live are
    sent.
    """
    why_ended: str = ""
    """Why leases that only the backup has are left out. Empty if all come back."""


def decide_leases(
    mode: LeaseMode, facts: BackupFacts, source: Source, age_ms: int | None, *, is_empty: bool
) -> LeaseDecision:
    """Decide which leases of the backup come back. `age_ms` is None if the age of the backup is not
    known. `is_empty` says whether the cluster is empty.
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
