"""Fixtures for tests of the code that talks to other systems."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.system.kubernetes.api_server import ApiServer, running_api_server


@pytest.fixture
def server(tmp_path: Path) -> Iterator[ApiServer]:
    """A stand-in for the API server of Kubernetes."""
    with running_api_server(tmp_path) as running:
        yield running
