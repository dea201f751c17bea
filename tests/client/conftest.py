"""The tests of sessions run with the ordinary session and with the fast path.

Both must give the same results.
"""

from collections.abc import Iterator

import pytest

from raftudp.client.session.client_session import Session
from raftudp.client.session.fast_path import FastPathSession
from raftudp.system.network.udp import UdpSocket
from tests.client.world import SessionWorld
from tests.server.replica.conftest import cluster as cluster  # noqa: PLC0414  # the fixture
from tests.suites.integration.scripted_servers import ScriptedServers


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    """Run each test that has a `SessionWorld` once with each kind of session."""
    if hasattr(metafunc.module, "SessionWorld"):
        kinds = [Session, FastPathSession]
        metafunc.parametrize("session_class", kinds, scope="module", indirect=True)


@pytest.fixture(scope="module", autouse=True)
def session_class(request: pytest.FixtureRequest) -> None:
    """The class of the session in each `SessionWorld`."""
    SessionWorld.session_class = getattr(request, "param", FastPathSession)


@pytest.fixture
def silent_server() -> Iterator[str]:
    """The address of a socket that never answers."""
    socket = UdpSocket("127.0.0.1", 0)
    yield f"127.0.0.1:{socket.local_address[1]}"
    socket.close()


@pytest.fixture
def servers() -> Iterator[ScriptedServers]:
    """Three replicas on real sockets."""
    with ScriptedServers() as running:
        yield running
