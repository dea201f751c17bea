"""The operations, through the Python clients. In a round, each caller makes one."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from itertools import cycle
from typing import Any

from raftudp import AsyncClient, Client
from tests.suites.calls.programs import KEY_FILE, KEYS, LIST_LENGTH, VALUE, WATCHED, Cluster


class Caller:
    """Makes one kind of call with either client, and checks the results."""

    def __init__(
        self, client: Client | AsyncClient, operation: str, key: str, revision: int
    ) -> None:
        self._client, self._operation, self._key, self._revision = client, operation, key, revision

    def call(self) -> Any:
        if self._operation == "put":
            return self._client.put(self._key, VALUE)
        if self._operation == "get":
            return self._client.get(self._key)
        if self._operation == "list":
            return self._client.list(f"{self._key}/")
        return self._client.transact({self._key: self._revision}, {self._key: VALUE})

    def check(self, result: Any) -> None:
        if self._operation == "list":
            assert len(result) == LIST_LENGTH
        elif self._operation == "get":
            assert result.value == VALUE
        else:
            assert result.revision > self._revision and getattr(result, "succeeded", True)
            self._revision = result.revision


@contextmanager
def blocking_load(cluster: Cluster, operation: str, _callers: int) -> Iterator[Callable[[], None]]:
    with Client(cluster.addresses, key_file=KEY_FILE) as client:
        caller = Caller(client, operation, KEYS[0], cluster.revisions()[KEYS[0]])
        changes = client.watch(WATCHED, after=cluster.helper.put(WATCHED, VALUE).revision)

        def watch() -> None:
            cluster.write_watched()
            assert next(changes).value == VALUE

        yield watch if operation == "watch" else lambda: caller.check(caller.call())


@contextmanager
def async_load(
    cluster: Cluster, operation: str, count: int, *, shares_client: bool = True
) -> Iterator[Callable[[], None]]:
    loop = asyncio.new_event_loop()
    run = loop.run_until_complete
    clients = [run(cluster.async_client()) for _ in range(1 if shares_client else count)]
    pairs, revisions = list(zip(cycle(clients), KEYS[:count])), cluster.revisions()
    callers = [Caller(client, operation, key, revisions[key]) for client, key in pairs]
    revision = cluster.helper.put(WATCHED, VALUE).revision
    watches = [client.watch(WATCHED, after=revision) for client, _ in pairs]

    async def call() -> None:
        results = await asyncio.gather(*(caller.call() for caller in callers))
        for caller, result in zip(callers, results, strict=True):
            caller.check(result)

    async def watch() -> None:
        changes = asyncio.gather(*map(anext, watches))
        await asyncio.sleep(0.001)  # until all wait at their replicas
        cluster.write_watched()
        assert all(change.value == VALUE for change in await changes)

    yield lambda: run(watch() if operation == "watch" else call())
    for client in clients:
        run(client.close())
    loop.close()
