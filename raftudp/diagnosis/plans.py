"""What an administrator is about to do. `plan_rules.py` finds the objection, if any."""

from collections.abc import Collection
from typing import NamedTuple

from raftudp.diagnosis.commands import Site


class Init(NamedTuple):
    """The plan to create a cluster of the servers in `site`, or to finish or open the cluster that
    the marker file records.
    """

    site: Site
    in_memory: bool = False
    """Whether a first cluster may have servers without a data directory."""


class InitAfterLoss(NamedTuple):
    """The plan to replace the lost cluster that the marker file records by an empty cluster of the
    servers in `site`.
    """

    site: Site


class Recover(NamedTuple):
    """The plan to start a new recovery epoch with the data of the server `survivor`."""

    survivor: str


class FinishRecovery(NamedTuple):
    """The plan to finish the interrupted recovery that the marker file records."""

    survivor: str


class Wipe(NamedTuple):
    """The plan to delete the data of `servers`."""

    servers: Collection[str]


class SkipIndex(NamedTuple):
    """The plan to make all replicas skip the command at the log index `stopped_at`."""

    stopped_at: int


type RepairPlan = Init | InitAfterLoss | Recover | FinishRecovery | Wipe | SkipIndex
