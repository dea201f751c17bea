"""Makes a `Client()` that was given no servers use the test cluster of `raftudp.testing`.

pytest imports a program's modules before any fixture runs. So environment variables set by a
fixture would come too late for a module-level client, which would then use the real cluster.
"""

import threading
from collections.abc import Callable
from typing import Final, Protocol
from weakref import WeakValueDictionary

from raftudp.common.connection import ConnectionSettings
from raftudp.errors import ConfigurationError
from raftudp.formats.wire.forks import PerProcess


class PytestRun(Protocol):
    """What a client needs of the pytest plugin `raftudp.testing`."""

    tests: int
    """How many tests have begun to use the shared cluster."""

    @property
    def is_for_new_clients(self) -> bool:
        """Whether new clients must ignore the environment and their key, and use the shared test
        cluster. This holds while pytest imports the test modules, and in a test with that cluster
        whose variables were overwritten. It never holds if they name a cluster of this process.
        """

    @property
    def own_servers(self) -> str | None:
        """`RAFTUDP_SERVERS` if it names a `LocalCluster` of this process, and otherwise None."""

    def connection(self) -> ConnectionSettings:
        """Return the connection settings of the shared test cluster. The first call starts the
        cluster.
        """


class Syncable(Protocol):
    """The interface of `Mirror` that brings its local copy of the keys up to date."""

    def sync(self, timeout: float | None = None) -> None: ...


runs: Final[list[PytestRun]] = []
"""The active pytest runs, with the current run last. A test can start another run in the same
process.
"""
mirrors: Final[WeakValueDictionary[int, Syncable]] = WeakValueDictionary()
"""The blocking mirrors of clients that move to the shared test cluster under pytest, by `id()`.
They are synced before each test that uses that cluster.
"""
used_without_plugin: Final[set[str]] = set()
"""The servers to which clients without given servers have sent requests while pytest was imported
and the plugin was not loaded.
"""


def forced_connection() -> ConnectionSettings | None:
    """Return the connection settings of the shared test cluster if new clients must use it, and
    otherwise None.
    """
    if runs and runs[-1].is_for_new_clients:
        return runs[-1].connection()
    return None


def own_servers() -> str | None:
    """Return `RAFTUDP_SERVERS` if the tests have started that cluster themselves, or else None."""
    return runs[-1].own_servers if runs else None


class FollowedRun:
    """Moves one client to the shared test cluster of a pytest run, and never back. It is
    thread-safe.
    """

    def __init__(self, connection: ConnectionSettings, *, is_test_cluster: bool) -> None:
        """`is_test_cluster`: whether `connection` leads to a `LocalCluster` of this process."""
        self._connection = connection
        self._refuses_requests = bool(runs) and not is_test_cluster
        # A test may have chosen another cluster for its own client. That holds until the next test
        # with the shared cluster. A client from before the plugin was loaded moves at once.
        self._seen = (runs[-1], runs[-1].tests) if runs else None
        self._is_switching = False
        self._lock = PerProcess(threading.RLock)
        """The lock that is held while the client moves to another cluster."""

    def add_mirror(self, mirror: Syncable) -> None:
        """Register a mirror to be synced before each test, so that no test sees what an earlier one
        wrote.
        """
        mirrors[id(mirror)] = mirror

    def follow(self, switch: Callable[[ConnectionSettings], None]) -> None:
        """Call `switch` if the client does not use the shared test cluster of the current pytest
        run yet. Other threads wait until the switch is done.

        Raises ConfigurationError if the client was created with the plugin loaded, and its request
        would go to a cluster that may be real.
        """
        if not runs:
            self._require_test_cluster()
            used_without_plugin.add(self._connection.servers)
            return

        run = runs[-1]
        current_test = (run, run.tests)
        if self._seen == current_test:
            self._require_test_cluster()
            return

        with self._lock.get():
            if self._is_switching:
                return

            shared = run.connection()
            if shared != self._connection:
                self._is_switching = True
                try:
                    switch(shared)
                finally:
                    self._is_switching = False

            self._connection = shared
            self._refuses_requests = False
            self._seen = current_test

    def _require_test_cluster(self) -> None:
        if self._refuses_requests:
            raise ConfigurationError(
                f"the request was not sent to {self._connection.servers}, because a test's Client()"
                " without servers could change real keys there. Give the test the fixture"
                " raftudp_shared_cluster. To use those servers, write Client(servers, key_file=...)"
            )
