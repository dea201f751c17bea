"""What the blocking client and the one for asyncio share: their settings and their state.

Users derive classes from both. So each new private name of a client begins with `_raftudp_`.
"""

import builtins
import sys
from abc import abstractmethod
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from pathlib import Path
from random import SystemRandom
from typing import TYPE_CHECKING, Any

from raftudp.client import calls
from raftudp.client.change_scope import call_outside
from raftudp.client.contention import CallLines
from raftudp.client.inspection.directory import Directory
from raftudp.client.locks.own_locks import OwnLocks
from raftudp.client.not_copied import NotCopied
from raftudp.client.requests import ClientOperation, TimedQuestions
from raftudp.client.results import Deleted, Items, Swapped, Value, Written
from raftudp.common.clock import monotonic_s
from raftudp.core.consensus.vocabulary import Cluster
from raftudp.core.store.keys.items import Item
from raftudp.diagnosis.environment import places_of
from raftudp.diagnosis.places import Places
from raftudp.errors import ClientError

if TYPE_CHECKING:
    from raftudp.client.connection.followed_up import FollowedUp
    from raftudp.client.connection.link import Link
    from raftudp.client.connection.pytest_run import FollowedRun
    from raftudp.client.keys import Keyspace
    from raftudp.common.connection import ConnectionSettings

type Overridable[T] = Callable[..., Awaitable[T] | T]
"""The type of a public client method that other methods call, because a subclass may override it,
for example to encrypt values. An override may lack newer parameters, so pass a new option only if
the user has given it.
"""


class ClientBase(NotCopied):
    """The base of `Client` and `AsyncClient`: their settings, the methods that never wait, and the
    abstract methods through which each client does its I/O.
    """

    get: Overridable[Item | None]
    put: Overridable[Written]
    lifetime: Overridable[float | None]
    list: Overridable[Items]
    watch: Callable[..., Any]
    lease: Callable[..., Any]
    close: Overridable[None]
    delete: Overridable[Deleted]
    compare_and_set: Overridable[Swapped]
    _raftudp_up: FollowedUp | None = None
    """The object that moves the client to the new cluster when `raftudp up` is restarted. None
    unless the client was given neither servers nor a key, and found a running `raftudp up`.
    """
    _raftudp_pytest: FollowedRun | None = None
    """The object that moves the client to the test cluster of `raftudp.testing`. None unless the
    client was created under pytest, without servers.
    """

    def __init__(
        self,
        servers: str | Sequence[str] | None = None,
        *,
        key: str | bytes | None = None,
        key_file: str | Path | None = None,
        marker: str | None = None,
        timeout: float = calls.TIMEOUT_S,
        on_recovery: Callable[[int], None] = calls.ignore,
    ) -> None:
        """Create a client. Nothing is sent before the first call. Raises ConfigurationError.

        `servers`: some of the servers, as `HOST:PORT`. `key`: 32 bytes, or the text of a key file.
        `key_file`: the path of a key file, which is read again when it changes. Without a key,
        datagrams are not encrypted; servers accept this only with `--insecure` or on loopback.
        `marker`: the path of the marker file, for the commands in error messages. `timeout`: for
        calls without a timeout of their own. `on_recovery` is called with the new epoch when the
        cluster was recovered. It runs in the client's thread or event loop, and must not block.

        Without `servers`, the client uses RAFTUDP_SERVERS and RAFTUDP_KEY_FILE, or else the cluster
        of this user's running `raftudp up`. In tests with `raftudp.testing`, it uses their cluster.
        """
        from raftudp.client.connection.link import Link

        self._timeout_s = calls.timeout_of(timeout)
        if servers is None:
            key, (servers, key_file, marker) = self._raftudp_find(key, key_file, marker)
        self._places = places_of(marker, key_file)._replace(is_found_up=bool(self._raftudp_up))
        # An event loop runs the session in the context of whichever call has woken it.
        on_recovery = partial(call_outside, on_recovery)
        self._raftudp_open(partial(Link, servers, key, self._places, on_recovery=on_recovery))

    def _raftudp_open(self, open_link: partial[Link]) -> None:
        self._open_link = open_link
        self._own_locks = OwnLocks()
        self._raftudp_work: set[Any] = set()
        """The running calls of a queue's `work`, which `close` must end first."""
        self._directory = Directory(self._start().servers)

    @property
    def _raftudp_lines(self) -> CallLines:
        """The queues in which this client's read-modify-write calls, such as `update`, wait for
        earlier calls on the same key.
        """
        lines: CallLines = vars(self).setdefault("_raftudp_own_lines", CallLines())
        return lines

    def _raftudp_find(
        self, key: str | bytes | None, key_file: str | Path | None, marker: str | None
    ) -> tuple[str | bytes | None, ConnectionSettings]:
        """Find the cluster for a client that was given no servers. Returns the shared key to use,
        and the connection settings.
        """
        from raftudp.common.connection import find_connection, is_found_up

        servers = None
        if is_test := "pytest" in sys.modules:
            from raftudp.client.connection.pytest_run import (
                FollowedRun,
                forced_connection,
                own_servers,
            )

            if shared := forced_connection():
                self._raftudp_pytest = FollowedRun(shared, is_test_cluster=True)
                return None, shared
            servers = own_servers()
        found = find_connection(servers, key_file, marker)
        if is_test:
            self._raftudp_pytest = FollowedRun(found, is_test_cluster=servers is not None)
        if key is None and key_file is None and is_found_up(found):
            from raftudp.client.connection.followed_up import FollowedUp

            self._raftudp_up = FollowedUp(found)
        return key, found if key is None or key_file else found._replace(key_file=None)

    def _raftudp_switch_to_tests(self, shared: ConnectionSettings) -> None:
        self._raftudp_up = None
        self._places = self._places._replace(is_found_up=False)
        self._raftudp_switch(shared)

    def _raftudp_switch(self, up: ConnectionSettings) -> None:
        """Switch the client to the local cluster that `up` describes."""
        from raftudp.client.connection.link import Link
        from raftudp.client.connection.server_addresses import parse_servers

        self._places = self._places._replace(key_file=up.key_file, marker=up.marker)
        self._open_link = partial(Link, up.servers, None, self._places, **self._open_link.keywords)
        self._directory = Directory(parse_servers(up.servers))
        self._begin_anew()

    @abstractmethod
    def _start(self) -> Link:
        """Open the client's first `Link` (its socket and session), and start running the
        session.
        """

    @abstractmethod
    def _cluster(self) -> Cluster | None:
        """The cluster that answered last."""

    @abstractmethod
    def _begin_anew(self) -> None:
        """Switch to the next cluster that answers. This implements `begin_anew`."""

    # The coroutines of `methods` wait only through the methods below, which block in `Client`.

    @abstractmethod
    async def _result_of(self, operation: ClientOperation, timeout_s: float) -> Value | ClientError:
        """Run an operation. It ends if its caller is interrupted or cancelled."""

    @abstractmethod
    async def _results_of(
        self, operations: Sequence[ClientOperation], timeout_s: float
    ) -> builtins.list[Value | ClientError]:
        """Run operations at the same time."""

    @abstractmethod
    async def _ask_servers(self, questions: TimedQuestions) -> dict[str, Value | ClientError]:
        """Send each server its request concurrently, and return the outcomes by server."""

    @abstractmethod
    def _raftudp_separate(self) -> ClientBase:
        """Create a client for one round of questions to unlisted servers: see `Link.separate`. It
        is never an instance of a user's subclass. Raises OSError.
        """

    @abstractmethod
    def _raftudp_link(self) -> Link:
        """The client's link in this process."""

    @abstractmethod
    async def _raftudp_sleep(self, seconds: float) -> None:
        """Pause."""

    @abstractmethod
    def _raftudp_new_event(self) -> Any:
        """Create a `threading.Event` or an `asyncio.Event`, whichever suits this client."""

    @abstractmethod
    async def _raftudp_wait(self, event: Any, seconds: float) -> None:
        """Pause until the event is set, or the time is over."""

    def _raftudp_now_s(self) -> float:
        """The monotonic clock."""
        return monotonic_s()

    def _raftudp_random(self) -> float:
        """A random number from 0 to 1. Forked processes get different ones."""
        return SystemRandom().random()

    @abstractmethod
    async def _raftudp_run_slow[T](self, function: Callable[[], T]) -> T:
        """Call a blocking function. `AsyncClient` runs it in a thread, to keep the event
        loop free.
        """

    @property
    @abstractmethod
    def _raftudp_keys(self) -> Keyspace:
        """The client's `Keyspace`, which offers etcd's ranges, transactions and leases."""

    def begin_anew(self) -> None:
        """Continue with the next cluster that answers, after a new one has replaced the old one.

        Pending calls end as if their time were over.
        """
        self._begin_anew()

    @property
    def cluster(self) -> Cluster | None:
        """The cluster that answered last, with its recovery epoch. None until it is known."""
        return self._cluster()

    @property
    def epoch(self) -> int | None:
        """The recovery epoch of the cluster. None before the first answer.

        It rises when the cluster is recovered after a majority lost its data. Writes of an older
        epoch may then be lost.
        """
        return cluster.epoch if (cluster := self._cluster()) else None

    @property
    def cluster_id(self) -> bytes | None:
        """The ID of the cluster. None until it is known."""
        return cluster.cluster_id if (cluster := self._cluster()) else None


def keyspace_of(client: ClientBase) -> Keyspace:
    """Return the client's `Keyspace`, which offers etcd's ranges, transactions and leases to other
    parts of raftudp.
    """
    return client._raftudp_keys


def settings_of(client: ClientBase) -> tuple[Places, float]:
    """Return the client's connection settings (such as servers and key file) and its default
    timeout in seconds, for use by the shell.
    """
    servers = ",".join(client._directory.servers)
    return client._places._replace(servers_option=servers), client._timeout_s


def begin_anew(client: ClientBase) -> None:
    """Do what `ClientBase.begin_anew` does. Other parts of raftudp call this function."""
    client._begin_anew()


def is_unrelated_up(client: ClientBase, up: ConnectionSettings) -> bool:
    """Whether the client uses the cluster of a `raftudp up`, and `up` describes neither that
    cluster nor its replacement after a restart. The client will not switch to such a cluster.
    """
    followed = client._raftudp_up
    return followed is not None and not (followed.is_used(up) or followed.is_successor(up))


def follow_up(client: ClientBase) -> None:
    """Switch the client to another cluster before a request, if necessary.

    Under pytest, the client moves to the test cluster. A client that uses `raftudp up` moves to the
    new cluster after a restart, unless a `with` block relies on a lock or lease of the old one.
    """
    if client._raftudp_pytest is not None:
        client._raftudp_pytest.follow(client._raftudp_switch_to_tests)
    if client._raftudp_up is not None and not client._own_locks.has_blocks:
        client._raftudp_up.follow(client._raftudp_switch)
