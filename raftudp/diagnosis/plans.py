"""What an administrator is about to do. `judge(evidence, plan)` returns the objection, if any."""

from __future__ import annotations

from collections.abc import Collection
from typing import NamedTuple, TypeAlias

from raftudp.diagnosis.commands import Site


class Init(NamedTuple):
    """Create a cluster of these servers, or finish or open the one in the marker file."""

    site: Site


class InitAfterLoss(NamedTuple):
    """Replace the cluster in the marker file by an empty one of these servers."""

    site: Site


class Recover(NamedTuple):
    """Start a new recovery epoch with the data of one server."""

    survivor: str


class FinishRecovery(NamedTuple):
    """Continue the recovery in the marker file."""

    survivor: str


class Wipe(NamedTuple):
    """Delete the data of these servers."""

    servers: Collection[str]


class SkipIndex(NamedTuple):
    """Let all replicas skip the command at this log index."""

    stopped_at: int


RepairPlan: TypeAlias = Init | InitAfterLoss | Recover | FinishRecovery | Wipe | SkipIndex
