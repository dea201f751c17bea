"""The latest revision that a gateway knows. New watches start after it."""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from raftudp.errors import ClientError
from raftudp.gateways.shared.gateway import Gateway

PATIENCE_S: Final = 1.0
"""How long to wait for the leader's revision before asking any replica for a possibly stale one.
This is also the timeout of that second request.
"""


class LatestRevision:
    """Tracks the cluster's latest revision. At most one read of the revision runs at a time, and
    all streams share it.
    """

    def __init__(self, gateway: Gateway, on_new_cluster: Callable[[], None]) -> None:
        self._gateway = gateway
        self._on_new_cluster = on_new_cluster
        self._cluster_id: bytes | None = None

        self.revision = 0
        """The latest committed revision that this gateway knows. It is at least as high as any
        revision that the gateway has sent to a caller from the present cluster.
        """
        self.is_late = False
        """Whether the leader has left a read of the revision unanswered for `PATIENCE_S`. The
        leader's next answer, or `forget`, resets it.
        """
        self._is_recent = False
        """Whether any replica has reported its revision since the start or the last call of
        `forget`.
        """

        self._failure: ClientError | None = None
        self._begun = self._ended = 0
        """Numbers of reads of the revision that have begun and that have ended."""
        self._changed = asyncio.Event()

    def saw(self, revision: int) -> None:
        """Raise the known revision to at least `revision`. Call this for each answer before sending
        it.
        """
        self.revision = max(self.revision, revision)

    def forget(self) -> None:
        """Mark the known revision as outdated, and reset `is_late`. This is called while no stream
        is open, because the revision is not refreshed then.
        """
        self.is_late = self._is_recent = False

    async def refresh(self, *, requires_leader: bool) -> None:
        """Read the cluster's current revision. Afterwards, `revision` includes every write that any
        gateway has acknowledged before this call.

        Without a quorum, this may return with a stale `revision`. It raises ClientError instead if
        `requires_leader` is set or no revision is known.
        """
        wanted = self._begun + 1
        while self._ended < wanted:
            if self.is_late and not requires_leader and self._knows_this_cluster():
                return
            if self._begun == self._ended:
                self._begun += 1
                self._gateway.start_task(self._read())
            await self._changed.wait()
            # An earlier read may have had little time left. It only shows that there is no leader.
            is_unknown = self._ended >= wanted and not self._is_recent
            if self._failure is not None and (requires_leader or is_unknown):
                raise self._failure.with_traceback(None)

    async def wait_until_late(self) -> None:
        """Wait until `is_late` is set."""
        while not self.is_late:
            await self._changed.wait()

    def _knows_this_cluster(self) -> bool:
        """Whether the revision was read from the client's present cluster."""
        # The first read from a new cluster cancels all watches. A new watch must wait for it.
        return self._is_recent and self._cluster_id == self._gateway.client.cluster_id

    async def _read(self) -> None:
        self._failure = None
        before = self.revision
        fallback = asyncio.create_task(self._read_without_leader())

        try:
            found = await self._gateway.keyspace.revision()
        except ClientError as error:
            await fallback
            self._failure = error
        else:
            if self.revision == before:
                self.revision = found  # may be lower if the cluster was replaced
            self.is_late = False
            self._take(found)
        finally:
            fallback.cancel()
            self._ended += 1
            self._wake()

    async def _read_without_leader(self) -> None:
        await asyncio.sleep(PATIENCE_S)
        with suppress(ClientError):
            self._take(await self._gateway.keyspace.revision(stale=True, timeout=PATIENCE_S))
        self.is_late = True
        self._wake()

    def _take(self, revision: int) -> None:
        self._is_recent = True
        self.saw(revision)
        known = self._cluster_id
        self._cluster_id = self._gateway.client.cluster_id
        if known not in (None, self._cluster_id):
            self.revision = revision  # the revisions of a new cluster may be lower
            self._on_new_cluster()

    def _wake(self) -> None:
        self._changed.set()
        self._changed.clear()
