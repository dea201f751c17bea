"""A client that checks that its stale reads never return older data than it has already seen."""

from typing import Final

from raftudp.client.requests import ClientOperation, Get, ListKeys, ReadRange
from raftudp.client.results import Found, Listing, RangeKeys, Value
from raftudp.core.consensus.vocabulary import Cluster
from raftudp.core.store.keys.commands import GetRange
from raftudp.errors import ClientError
from raftudp.simulation.checks.violations import Violation
from raftudp.simulation.clients.clients import CallerEnvironment
from raftudp.simulation.clients.coroutine_caller import CoroutineCaller

PAUSE_US: Final = 200_000
_KEY: Final = b"last"
_STALE_READS: Final[tuple[ClientOperation, ...]] = (
    Get(_KEY, stale=True),
    ListKeys(_KEY, stale=True),
    ReadRange(GetRange(_KEY, b""), stale=True),
)


class StaleReader(CoroutineCaller):
    """A client that makes mostly stale reads at changing servers, and checks that their revisions
    never fall within a recovery epoch.
    """

    def __init__(self, name: str, environment: CallerEnvironment) -> None:
        super().__init__(name, environment)
        self._seen: dict[Cluster | None, int] = {}
        """The highest revision that this client has read in each recovery epoch. Reads that name
        their server are not counted.
        """
        self._is_directed = False

    async def _run(self) -> None:
        random = self._random
        while True:
            # A stale read goes to the server that answered last, so this makes it change servers.
            self._is_directed = True
            server = random.choice(self._servers)
            await self._result_of(ListKeys(_KEY, stale=True, server=server), 0.1)
            self._is_directed = False

            await self._result_of(random.choice(_STALE_READS))
            await self._sleep(random.randrange(PAUSE_US))
            await self._result_of(random.choice((Get(_KEY), *_STALE_READS)), 0.5)

    def _complete(self, handle: int, value: Value | ClientError, cluster: Cluster | None) -> None:
        super()._complete(handle, value, cluster)
        if self._is_directed or not isinstance(value, Found | Listing | RangeKeys):
            return

        revision = value.current if isinstance(value, RangeKeys) else value.applied_index
        seen = self._seen.get(cluster, 0)
        if revision < seen:
            raise Violation("monotonic reads", f"{self.name} got {value} after revision {seen}")
        self._seen[cluster] = revision
