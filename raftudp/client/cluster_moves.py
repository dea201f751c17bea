"""Finds the cluster of a client that was given no servers, and moves the client to a later one:
the test cluster under pytest, or the new cluster of a restarted `raftudp up`.
"""

import sys
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple, Protocol

from raftudp.client.destination import Destination
from raftudp.client.locks.own_locks import OwnLocks
from raftudp.common.connection import ConnectionSettings, find_connection, is_found_up

if TYPE_CHECKING:
    from raftudp.client.connection.followed_up import FollowedUp
    from raftudp.client.connection.pytest_run import FollowedRun, Syncable


class _Client(Protocol):
    """The part of a `ClientState` that a move uses."""

    destination: Destination
    own_locks: OwnLocks

    def begin_anew(self) -> None: ...


class ClusterMoves:
    """Decides when one client moves to another cluster. It is thread-safe.

    It keeps no reference to the client's state, which must not be part of a cycle of references.
    """

    def __init__(
        self, *, followed_up: FollowedUp | None = None, followed_run: FollowedRun | None = None
    ) -> None:
        self._followed_up = followed_up
        """None unless the client was given no key, and uses a running `raftudp up`."""
        self._followed_run = followed_run
        """None unless the client was created under pytest."""

    @property
    def follows_up(self) -> bool:
        """Whether the client moves to the new cluster when `raftudp up` is restarted."""
        return self._followed_up is not None

    def is_unrelated_up(self, up: ConnectionSettings) -> bool:
        """Whether the client uses the cluster of a `raftudp up`, and `up` describes neither that
        cluster nor its replacement after a restart. The client will not move to such a cluster.
        """
        followed = self._followed_up
        return followed is not None and not (followed.is_used(up) or followed.is_successor(up))

    def add_mirror(self, mirror: Syncable) -> None:
        """Under pytest, have a mirror of the client synced before each test."""
        if self._followed_run is not None:
            self._followed_run.add_mirror(mirror)

    def follow(self, state: _Client) -> None:
        """Move the client to another cluster before a request, if necessary.

        Under pytest, the client moves to the test cluster. A client that uses `raftudp up` moves to
        the new cluster after a restart, unless a `with` block relies on a lock or lease of the old
        one.
        """
        if self._followed_run is not None:
            self._followed_run.follow(partial(self._move_to_tests, state))
        if self._followed_up is not None and not state.own_locks.has_blocks:
            self._followed_up.follow(partial(self._move, state))

    def _move_to_tests(self, state: _Client, shared: ConnectionSettings) -> None:
        self._followed_up = None
        self._move(state, shared)

    def _move(self, state: _Client, local: ConnectionSettings) -> None:
        state.destination.move_to(local, is_found_up=self.follows_up)
        state.begin_anew()


class FoundCluster(NamedTuple):
    """The result of `find_cluster`."""

    settings: ConnectionSettings
    key: str | bytes | None
    """The caller's shared key. None if there is none, or if the test cluster's key replaces it."""
    moves: ClusterMoves


def find_cluster(
    key: str | bytes | None, key_file: str | Path | None, marker: str | None
) -> FoundCluster:
    """Find the cluster for a client that was given no servers. Raises ConfigurationError."""
    is_test = "pytest" in sys.modules
    test_servers = None
    has_plugin = False
    if is_test:
        from raftudp.client.connection import pytest_run

        if shared := pytest_run.forced_connection():
            run = pytest_run.FollowedRun(shared, is_test_cluster=True)
            return FoundCluster(shared, None, ClusterMoves(followed_run=run))
        test_servers = pytest_run.own_servers()
        has_plugin = bool(pytest_run.runs)

    found = find_connection(test_servers, key_file, marker, has_plugin=has_plugin)

    followed_run = None
    if is_test:
        followed_run = pytest_run.FollowedRun(found, is_test_cluster=test_servers is not None)

    followed_up = None
    if key is None and key_file is None and is_found_up(found):
        from raftudp.client.connection.followed_up import FollowedUp

        followed_up = FollowedUp(found)

    if key is not None and not key_file:
        found = found._replace(key_file=None)
    moves = ClusterMoves(followed_up=followed_up, followed_run=followed_run)
    return FoundCluster(found, key, moves)
