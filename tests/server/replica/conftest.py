"""Fixtures for tests of requests."""

import pytest

from tests.in_memory_cluster import InMemoryClient, InMemoryCluster, Node


@pytest.fixture
def cluster() -> InMemoryCluster:
    """A cluster with three replicas."""
    return InMemoryCluster(3).create_cluster()


@pytest.fixture
def client(cluster: InMemoryCluster) -> InMemoryClient:
    """A client with an open session."""
    return cluster.connect()


@pytest.fixture
def leader(cluster: InMemoryCluster) -> Node:
    """The leader at the start of the test."""
    return cluster.leader()
