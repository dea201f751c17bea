"""Settings for the tests of the shell."""

import pytest

from raftudp.client import many_keys
from raftudp.client.inspection import explanation


@pytest.fixture(autouse=True)
def _no_probes(monkeypatch: pytest.MonkeyPatch) -> None:
    """The servers of these tests have no ports, and other programs may use their addresses."""
    monkeypatch.setattr(explanation, "listening", lambda servers: dict.fromkeys(servers, False))


@pytest.fixture(autouse=True)
def _fake_many_keys(monkeypatch: pytest.MonkeyPatch) -> None:
    """The clients of these tests have no session."""
    monkeypatch.setattr(many_keys, "keys_with_ttl", lambda fake, keys: fake.keys_with_ttl(keys))
