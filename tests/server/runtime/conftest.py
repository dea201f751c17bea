"""Fixtures for tests of the replica's process."""

from tests.system.conftest import server as server  # noqa: PLC0414  # the fixture
