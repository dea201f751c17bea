"""Marks the tests of the simulator as `thorough` or `slow`, by their file."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from unittest import mock

import pytest

from raftudp.simulation.clients import clients
from raftudp.simulation.network.transport import ENVELOPE_BYTES
from raftudp.simulation.servers import process

QUICK = {"test_determinism.py", "test_command.py", "test_exactly_once.py"}
SLOW = {
    "test_links_between_replicas.py",
    "test_links_to_clients.py",
    "test_out_of_memory.py",
    "test_own_machine.py",
    "test_planted_bugs.py",
    "test_restores.py",
    "test_service.py",
}


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Mark the tests of this folder as `thorough` and as `slow`, by their file."""
    for item in items:
        if item.path.parent != Path(__file__).parent:
            continue
        if item.path.name not in QUICK:
            item.add_marker(pytest.mark.thorough)
        if item.path.name in SLOW:
            item.add_marker(pytest.mark.slow)


@pytest.fixture(scope="module")
def ethernet() -> Iterator[None]:
    """All paths have datagrams of 1,472 bytes, as TCP has in the comparison."""
    with (
        mock.patch.object(process, "BODY_BYTES", 1_472 - ENVELOPE_BYTES),
        mock.patch.object(clients, "BODY_BYTES", 1_472 - ENVELOPE_BYTES),
    ):
        yield
