"""Chooses the revision after which a new watch starts.

Java's client does not wait for `created`, so its next write follows the watch at once. A
linearizable read waits for a round of heartbeats, and its revision usually includes that write. The
leader answers a stale read without that wait, so a watch starts there if the answer proves to be
current.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Final, NamedTuple

from raftudp.client.async_client import cluster_and_term, leader_address
from raftudp.client.calls import status_answers
from raftudp.client.session.terms import rising_term
from raftudp.errors import ClientError
from raftudp.gateways.etcd.context.latest_revision import LatestRevision
from raftudp.gateways.shared.gateway import Gateway

TIMEOUT_S: Final = 0.5
"""How long to wait for the leader's stale read, and for its status. Without either, a watch starts
at the revision of the linearizable read.
"""


class _TermFloor(NamedTuple):
    """A revision that includes all writes of the terms before `term`."""

    term: tuple[bytes, int]
    """The cluster's ID and the term, as `cluster_and_term` returns them."""
    revision: int


class WatchStarts:
    """Finds the start of the watches that name no revision."""

    def __init__(self, gateway: Gateway, latest: LatestRevision) -> None:
        self._gateway = gateway
        self._client = gateway.client
        self._latest = latest
        self._floor = _TermFloor((b"", 0), 0)

    async def follow_terms(self) -> None:
        """Read the revision once in each term, until the task is cancelled. A new leader may answer
        a stale read before it has applied the writes of earlier terms.
        """
        while True:
            await self._gateway.readiness_checked.wait()
            term = cluster_and_term(self._client)
            if term != self._floor.term:
                with suppress(ClientError):
                    self._floor = _TermFloor(term, await self._gateway.keyspace.revision())

    async def find(self, *, requires_leader: bool) -> int:
        """Return a committed revision that includes every write that any gateway has acknowledged
        before this call, and as few later ones as possible.

        Without a quorum, this behaves like `LatestRevision.refresh`.
        """
        latest = self._latest
        floor = self._floor
        known = max(latest.revision, floor.revision)
        leader = leader_address(self._client)

        stale_read = asyncio.create_task(self._read_stale(leader))
        try:
            await latest.refresh(requires_leader=requires_leader)
            early = stale_read.result() if stale_read.done() else None
        finally:
            stale_read.cancel()

        # A former leader lacks the latest writes. It can't have answered the linearizable read.
        is_confirmed = not latest.is_late and leader == leader_address(self._client)
        if leader is None or early is None or not is_confirmed:
            return latest.revision

        start = max(early, known)
        if start < latest.revision and await self._leads_in(leader, floor.term):
            return start
        return latest.revision

    async def _read_stale(self, leader: str | None) -> int | None:
        if leader is not None:
            with suppress(ClientError):
                keyspace = self._gateway.keyspace
                return await keyspace.revision(stale=True, server=leader, timeout=TIMEOUT_S)
        return None

    async def _leads_in(self, server: str, term: tuple[bytes, int]) -> bool:
        """Whether `server` still leads in `term`. If so, it has led during both reads, and has
        itself acknowledged each write that the term's floor lacks.
        """
        outcomes = await self._client.ask_status([server], timeout=TIMEOUT_S)
        status = status_answers(outcomes).get(server)
        if status is None or status.cluster is None or status.role != "leader":
            return False
        return (status.cluster.cluster_id, rising_term(status.cluster, status.term)) == term
