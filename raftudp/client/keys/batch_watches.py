"""The watches of a `Keyspace`, which return changes in batches."""

from typing import Protocol

from raftudp.client import calls
from raftudp.client.calls import call_timeout, value_or_raise
from raftudp.client.keys.failures import error_of
from raftudp.client.keys.watches import WatchProgress
from raftudp.client.requests import ReadChanges, WatchedRange
from raftudp.client.results import Changes
from raftudp.core.consensus.vocabulary import Cluster
from raftudp.core.store.keys.commands import Failure
from raftudp.errors import ChangesLost, NoAnswer
from raftudp.formats.wire import client_messages as wire


class _Keyspace(calls.Driver, Protocol):
    def cluster(self) -> Cluster | None: ...

    async def revision(self, *, timeout: float | None) -> int: ...


class PrefixWatch:
    """A watch of a prefix. It needs no closing."""

    def __init__(self, keyspace: _Keyspace, progress: WatchProgress) -> None:
        self._keyspace = keyspace
        self._progress = progress

    async def read(self, *, wait: bool = True, prefers_leader: bool = False) -> Changes:
        """Return the next batch of changes. The batch is empty if nothing changes while the replica
        waits, which is normally about a second at most.

        Raises ChangesLost. After other errors it can be called again.
        """
        wait_s = self._keyspace.timeout_s if wait else 0
        request = self._progress.next_request(wait_s)
        if prefers_leader and isinstance(request, ReadChanges):
            request = request._replace(prefers_leader=True)

        changes = await calls.run(self._keyspace, request, Changes, None)
        self._progress.advance(changes)
        return changes


class RangeWatch:
    """A watch of a key range, for etcd's API. It is not tied to one cluster or recovery epoch: it
    continues from its revision in whichever cluster answers.
    """

    def __init__(self, keyspace: _Keyspace, watched: WatchedRange, after: int) -> None:
        self._keyspace = keyspace
        self._progress = WatchProgress(watched, max(after, 0))

    async def read(self, *, wait: bool = True, timeout: float | None = None) -> Changes:
        """As `PrefixWatch.read`, but it raises Compacted if changes are missing."""
        keyspace = self._keyspace
        progress = self._progress
        timeout_s = call_timeout(timeout, keyspace.timeout_s)
        wait_s = timeout_s if wait else 0

        while True:
            cluster = keyspace.cluster()
            if cluster is None:
                await keyspace.revision(timeout=timeout)  # any answer names the cluster
                continue

            progress.continue_in(cluster)
            request = progress.next_request(wait_s)
            answer = await keyspace.result_of(request, timeout_s)

            if isinstance(answer, wire.EventsAnswer):  # the session returns it only for a failure
                raise error_of(answer.failure, answer.revision)
            if isinstance(answer, ChangesLost):
                if answer.begins_after is not None:
                    raise error_of(Failure.COMPACTED, answer.begins_after + 1) from answer
                if keyspace.cluster() == cluster:
                    raise NoAnswer(f"no answer: {answer}", "other-cluster") from answer
                continue  # in the new cluster or epoch, whose replicas say if the watch can go on

            changes = value_or_raise(answer, Changes)
            progress.advance(changes)
            return changes
