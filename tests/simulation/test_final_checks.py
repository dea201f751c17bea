"""A run ends with the checks of all its users and stores."""

from unittest.mock import Mock

import pytest

from raftudp.simulation import world
from raftudp.simulation.groups import clients, keyspace, programs
from raftudp.simulation.restores.fault import Restores
from raftudp.simulation.settings import Settings
from raftudp.simulation.users.keyspace_users import Observations

CHECKS = (
    (clients, "check_history"),
    (clients, "check_watch"),
    (keyspace, "check_rising"),
    (programs, "check_service"),
    (Observations, "check"),
    (Restores, "check"),
    (world, "check_store"),
)


def test_a_run_makes_each_final_check(monkeypatch: pytest.MonkeyPatch) -> None:
    """A run without one of them would pass as well, and have the same digest."""
    mocks = {(owner, name): Mock() for owner, name in CHECKS}
    for (owner, name), mock in mocks.items():
        monkeypatch.setattr(owner, name, mock)

    world.World(Settings(servers=1, seconds=1, rate=5, faults=()), 1).run()

    assert [check for check, mock in mocks.items() if not mock.called] == []
