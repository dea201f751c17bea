"""All planted bugs by name, including those of `raftudp simulate --plant`."""

from typing import Final

from raftudp.simulation.planted_bugs.planting import PlantedBug
from tests.simulation.planted_bugs import (
    budget_bugs,
    client_bugs,
    confirmed_read_bugs,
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

_MODULES: Final = (
    election_bugs,
    timeout_bugs,
    replication_bugs,
    path_bugs,
    piece_bugs,
    read_bugs,
    confirmed_read_bugs,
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


def all_planted_bugs() -> tuple[PlantedBug, ...]:
    """Every bug that can be planted. Related ones are next to each other."""
    defined = (value for module in _MODULES for value in vars(module).values())
    return tuple(value for value in defined if isinstance(value, PlantedBug))


def find_planted_bug(name: str) -> PlantedBug | None:
    """The planted bug with this name, or None."""
    return next((bug for bug in all_planted_bugs() if bug.name == name), None)
