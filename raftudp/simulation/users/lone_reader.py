"""A client that makes one small linearizable read after another, so that the leader invites it to
confirm its reads itself.

Partitions only part the servers. So this client stays with a deposed leader for as long as that one
answers, while other clients write at its successor. `checks.current_reads` checks its results.
"""

from typing import Final

from raftudp.client.requests import ClientOperation, Get, ListKeys, ReadRange
from raftudp.core.store.keys.commands import GetRange
from raftudp.simulation.clients.clients import KEYS
from raftudp.simulation.clients.coroutine_caller import CoroutineCaller

PAUSE_US: Final = 20_000
"""The longest pause between two reads. Without pauses, a run would have little else than reads."""


class LoneReader(CoroutineCaller):
    """A client that only reads, one key at a time."""

    async def _run(self) -> None:
        while True:
            await self._result_of(self._choose())
            await self._sleep(self._random.randrange(PAUSE_US))

    def _choose(self) -> ClientOperation:
        key = b"k%d" % self._random.randrange(KEYS)
        draw = self._random.random()
        if draw < 0.1:
            return ListKeys(key)
        if draw < 0.2:
            return ReadRange(GetRange(key, b""))
        return Get(key)
