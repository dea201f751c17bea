"""All planted bugs by name, for `raftudp simulate --plant`."""

from __future__ import annotations

from typing import Final

from raftudp.simulation.planted_bugs import (
    budget_bugs,
    client_bugs,
    data_limit_bugs,
    disk_bugs,
    election_bugs,
    epoch_bugs,
    holder_bugs,
    keyspace_bugs,
    lease_bugs,
    long_time_bugs,
    membership_bugs,
    path_bugs,
    piece_bugs,
    read_bugs,
    replication_bugs,
    restore_bugs,
    revision_bugs,
    schedule_bugs,
    service_bugs,
    timeout_bugs,
    transfer_bugs,
    upgrade_bugs,
    watch_bugs,
)
from raftudp.simulation.planted_bugs.planting import PlantedBug

_MODULES: Final = (
    election_bugs,
    timeout_bugs,
    replication_bugs,
    path_bugs,
    piece_bugs,
    read_bugs,
    client_bugs,
    watch_bugs,
    lease_bugs,
    long_time_bugs,
    keyspace_bugs,
    revision_bugs,
    restore_bugs,
    holder_bugs,
    service_bugs,
    upgrade_bugs,
    budget_bugs,
    data_limit_bugs,
    membership_bugs,
    epoch_bugs,
    schedule_bugs,
    transfer_bugs,
    disk_bugs,
)

EARLIER_NAMES: Final = {
    "founding-after-total-loss": "created-after-total-loss",
    "founding-not-passed-on": "first-membership-not-forwarded",
    "founding-resumed-by-incarnations": "init-needs-first-instances",
    "incarnation-reused": "instance-id-reused",
    "key-range-as-get-below-its-level": "served-below-the-floor",
    "large-entry-below-its-level": "served-below-the-floor",
    "leave-of-another-term": "stop-permission-of-another-term",
    "no-guard": "change-without-running-quorum",
    "rebind": "second-cluster-joined",
    "recovery-keeps-its-level": "floor-only-in-new-clusters",
    "vacated-filled-again": "replaced-instance-returns",
    # Only the feature level keeps from the previous release what it can't read.
    "answer-not-translated": "level-raised-early",
    "rejection-translated-as-acceptance": "level-raised-early",
    "request-not-translated": "level-raised-early",
    "response-not-translated": "level-raised-early",
    "translated-watch-skips-a-revision": "level-raised-early",
}
"""The current name of a planted bug, by its name in earlier releases, which is still accepted. If
the rule that a bug broke was replaced, the old name leads to the bug that breaks the new rule.
"""


def all_planted_bugs() -> tuple[PlantedBug, ...]:
    """Every bug that can be planted. Related ones are next to each other."""
    defined = (value for module in _MODULES for value in vars(module).values())
    return tuple(value for value in defined if isinstance(value, PlantedBug))


def find_planted_bug(name: str) -> PlantedBug | None:
    """The planted bug with this current or earlier name, or None. The returned bug carries
    `name`.
    """
    current = EARLIER_NAMES.get(name, name)
    found = (bug._replace(name=name) for bug in all_planted_bugs() if bug.name == current)
    return next(found, None)
