"""Most tests of the simulator are `thorough`."""

from collections.abc import Iterator
from pathlib import Path
from unittest import mock

import pytest

from raftudp.simulation.clients import clients
from raftudp.simulation.network.transport import ENVELOPE_BYTES
from raftudp.simulation.servers import process

QUICK = {
    "test_cautious_recovery.py",
    "test_determinism.py",
    "test_command.py",
    "test_exactly_once.py",
    "test_final_checks.py",
    "test_planned_actions.py",
    "test_two_holders.py",
}


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    for item in items:
        if item.path.parent == Path(__file__).parent and item.path.name not in QUICK:
            item.add_marker(pytest.mark.thorough)


@pytest.fixture(scope="module")
def ethernet() -> Iterator[None]:
    """All paths have datagrams of 1,472 bytes, as TCP has in the comparison."""
    with (
        mock.patch.object(process, "BODY_BYTES", 1_472 - ENVELOPE_BYTES),
        mock.patch.object(clients, "BODY_BYTES", 1_472 - ENVELOPE_BYTES),
    ):
        yield
