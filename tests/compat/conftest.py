"""Old clients and replicas are tested with the fixtures for today's."""

from tests.client.conftest import pytest_generate_tests, session_class
from tests.replica.conftest import client, cluster, leader

__all__ = ["client", "cluster", "leader", "pytest_generate_tests", "session_class"]
