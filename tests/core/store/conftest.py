"""Fixtures for tests of the store."""

from collections.abc import Iterator
from unittest import mock

import pytest

from raftudp.core.store import sessions as sessions_module
from tests.core.store.random_logs import OUTSTANDING, SESSIONS


@pytest.fixture(scope="module")
def few_sessions() -> Iterator[None]:
    """Few sessions with few results, so that random logs reach the limits."""
    with (
        mock.patch.object(sessions_module, "SESSIONS_MAXIMUM", SESSIONS),
        mock.patch.object(sessions_module, "SESSION_OUTSTANDING_MAXIMUM", OUTSTANDING),
    ):
        yield
