"""Puts load on a cluster: many clients in one thread, each with its own socket and session.

It is a closed loop: a new operation starts when another one ends. The cluster often runs on the
same machine, so the loop does little work: all sockets share one `epoll`, operations that end
together get one time stamp, and the next operations are sent at once, in as few datagrams as
possible.
"""

import resource
import select
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import islice
from pathlib import Path
from typing import Final

from raftudp.client.connection.link import Link
from raftudp.client.requests import Get
from raftudp.common.clock import monotonic_us
from raftudp.common.system import IS_LINUX
from raftudp.diagnosis.environment import places_of
from raftudp.errors import ClientError, ConfigurationError
from raftudp.operations.benchmark.latencies import Latencies
from raftudp.operations.benchmark.workload import LoadOperation

SWEEP_US: Final = 20_000
"""The interval at which all benchmark clients are checked for timeouts, and start new operations in
place of failed ones. A failed operation is replaced only then, so that failures can't repeat in a
tight loop.
"""
OTHER_DESCRIPTORS: Final = 64
"""The number of file descriptors that the benchmark reserves in addition to its clients'
sockets.
"""


ALL_CLIENTS: Final = slice(None)
OPENED_AT_A_TIME: Final = 64
"""The maximum number of client sessions that the benchmark opens concurrently. It is limited,
because each begins by asking several servers for the leader.
"""


@dataclass(slots=True)
class Tally:
    """The results of the reads, or of the writes, in one measurement (`Level`)."""

    latencies: Latencies = field(default_factory=Latencies)
    done: int = 0
    """The number of operations that succeeded within the measured time. Those that end later count
    only for the latencies.
    """
    errors: Counter[str] = field(default_factory=Counter)
    """The number of failed operations, by the class name of their error."""
    error: ClientError | None = None
    """The error of the first operation that failed; None if none has failed."""

    def note_failure(self, error: ClientError) -> None:
        """Count an operation that has failed."""
        self.errors[type(error).__name__] += 1
        if self.error is None:
            self.error = error


@dataclass(slots=True)
class Level:
    """One measurement with a fixed number of operations at a time."""

    clients: int
    outstanding: int
    """The number of concurrent operations of all clients together."""
    writes: Tally = field(default_factory=Tally)
    reads: Tally = field(default_factory=Tally)
    began_us: int = 0
    ended_us: int = 0
    """The monotonic time at which the measurement ended. While the measurement runs, it follows the
    current time.
    """

    @property
    def seconds(self) -> float:
        """The duration so far, or in total."""
        return max(self.ended_us - self.began_us, 1) / 1e6

    def rate(self, tally: Tally) -> float:
        """The successful operations in `tally` per second of this measurement."""
        return tally.done / self.seconds


class _Client:
    """One session and its current operations."""

    __slots__ = ("due_us", "failed", "idle", "link", "under_way")

    def __init__(self, link: Link) -> None:
        self.link = link
        self.under_way: dict[int, tuple[int, Tally]] = {}
        """The start time in microseconds and the `Tally` of each unfinished operation, by its
        handle.
        """
        self.idle = 0
        """How many more operations can be submitted now."""
        self.failed = 0
        """The number of operations that have failed since the last periodic check (`SWEEP_US`). The
        next check starts new ones in their place.
        """
        self.due_us: int | None = None
        """When the periodic check must look at the session's timers: its next deadline, or 0 if the
        session has run since that was computed. None if it has no deadline.
        """


class LoadGenerator:
    """A set of benchmark clients that put load on a cluster from one thread."""

    def __init__(
        self, servers: list[str], key_file: Path | None, *, clients: int, timeout_us: int
    ) -> None:
        """Open the sockets. `timeout_us` is the timeout of one operation. Raises
        ConfigurationError.
        """
        _allow_descriptors(clients + OTHER_DESCRIPTORS)
        self._timeout_us = timeout_us
        self._is_woken = False
        """Whether the lookup of a server's host name has ended on another thread. The next `_sweep`
        then runs all clients.
        """

        self._clients: list[_Client] = []
        self._by_descriptor: dict[int, _Client] = {}
        if IS_LINUX:
            self._poll: select.epoll | select.poll = select.epoll()
        else:
            self._poll = select.poll()

        self._under_way = 0
        self._operations: Iterator[LoadOperation] = iter(())
        self._level = Level(clients, outstanding=0)
        self._is_over = True
        """Whether the measurement has ended, because its time is over or its operations are used
        up. Pending operations are then completed, but no new ones are started.
        """

        places = places_of(None, key_file)
        try:
            for _ in range(clients):
                self._add(Link(servers, None, places, self._wake, lambda _epoch: None))
        except OSError as error:
            self.close()
            raise ConfigurationError(
                f"{len(self._clients)} clients have a socket, and there is none for the next"
                f" ({error.strerror}); choose fewer --clients"
            ) from None

    def _add(self, link: Link) -> None:
        client = _Client(link)
        self._clients.append(client)
        self._by_descriptor[link.socket.fileno()] = client
        self._poll.register(link.socket.fileno(), select.POLLIN)  # equal to EPOLLIN

    def _wake(self) -> None:
        self._is_woken = True

    def close(self) -> None:
        for client in self._clients:
            client.link.close()
        if hasattr(self._poll, "close"):
            self._poll.close()

    def run(
        self,
        operations: Iterator[LoadOperation],
        level: Level,
        seconds: float | None,
        tick: Callable[[], None] = lambda: None,
        among: slice = ALL_CLIENTS,
    ) -> None:
        """Start operations for `seconds`, or until `operations` is exhausted, and then wait for
        those still pending.

        The results are recorded in `level` as they arrive. `tick` is called regularly. `among`
        selects the clients.
        """
        self._operations = operations
        self._level = level
        self._is_over = False
        level.began_us = level.ended_us = sweep_us = monotonic_us()
        end_us = None if seconds is None else level.began_us + int(seconds * 1e6)

        clients = self._clients[among]
        share, rest = divmod(level.outstanding, len(clients))
        for place, client in enumerate(clients):
            client.idle = share + 1 if place < rest else share
            client.failed = 0
            self._turn(client, client.link.receive())

        timeout_unit_us = 1e6 if IS_LINUX else 1e3  # `epoll` takes seconds, `poll` milliseconds
        timeout = SWEEP_US / timeout_unit_us
        while self._under_way or not self._is_over:
            for descriptor, _ in self._poll.poll(timeout):
                client = self._by_descriptor[descriptor]
                link = client.link
                if link.session.awaits_answer:  # no other datagram is expected, and no timer
                    self._turn(client, link.receive_datagrams(1))
                else:
                    self._turn(client, link.receive())

            time_us = monotonic_us()
            if not self._is_over:
                level.ended_us = time_us
                self._is_over = end_us is not None and time_us >= end_us
            if time_us >= sweep_us:
                sweep_us = time_us + SWEEP_US
                self._sweep(time_us)
                tick()

    def open(
        self, operations: Iterator[LoadOperation], tick: Callable[[], None]
    ) -> ClientError | None:
        """Open the session of each client with one operation, a few clients at a time.

        Returns the error if that failed.
        """
        total = len(self._clients)
        for first in range(0, total, OPENED_AT_A_TIME):
            opened = slice(first, min(first + OPENED_AT_A_TIME, total))
            level = Level(total, opened.stop - opened.start)
            one_for_each = islice(operations, level.outstanding)
            self.run(one_for_each, level, seconds=None, tick=tick, among=opened)
            if level.writes.error is not None:
                return level.writes.error
        return None

    def _sweep(self, time_us: int) -> None:
        """Run the clients that have work without a new datagram: after a deadline, a failed
        operation or a host name lookup.
        """
        is_woken = self._is_woken
        self._is_woken = False

        for client in self._clients:
            if client.due_us == 0:
                self._record(client, time_us)  # an operation can fail while it is sent
                client.due_us = client.link.session.next_deadline()

            is_due = client.due_us is not None and client.due_us <= time_us
            if is_due or client.failed or is_woken:
                client.idle += client.failed
                client.failed = 0
                self._turn(client, client.link.receive())

    def _turn(self, client: _Client, time_us: int) -> None:
        """Record the operations of a client that have ended, and submit its next ones. `time_us` is
        when its answers were received.
        """
        self._record(client, time_us)
        if not self._is_over:
            self._submit(client, time_us)
        client.link.send(time_us)
        client.due_us = 0

    def _record(self, client: _Client, time_us: int) -> None:
        for handle, value in client.link.session.take_completions():
            self._under_way -= 1
            began_us, tally = client.under_way.pop(handle)
            if isinstance(value, ClientError):
                tally.note_failure(value)
                client.failed += 1
            else:
                tally.latencies.record(time_us - began_us)
                if not self._is_over:
                    tally.done += 1
                client.idle += 1

    def _submit(self, client: _Client, time_us: int) -> None:
        while client.idle:
            operation = next(self._operations, None)
            if operation is None:
                self._is_over = True
                return

            tally = self._level.reads if type(operation) is Get else self._level.writes
            handle = client.link.submit(operation, time_us, time_us + self._timeout_us)
            client.under_way[handle] = (time_us, tally)
            client.idle -= 1
            self._under_way += 1


def _allow_descriptors(wanted: int) -> None:
    """Raise the limit of open files if necessary. Raises ConfigurationError if that is not
    possible.
    """
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft == resource.RLIM_INFINITY or soft >= wanted:
        return
    with suppress(OSError, ValueError):
        resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
        return
    raise ConfigurationError(
        f"so many clients need {wanted} open files, and the system allows {hard};"
        " choose fewer --clients, or raise `ulimit -n`"
    )
