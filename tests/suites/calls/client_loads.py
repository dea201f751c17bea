"""The operations, through the Python clients. In a round, each caller makes one."""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from raftudp import AsyncClient, Client
from tests.suites.calls.programs import KEY_FILE, KEYS, VALUE, Cluster


def _call(client: Client | AsyncClient, operation: str, key: str) -> Any:
    return client.put(key, VALUE) if operation == "put" else client.get(key)


def _check(operation: str, result: Any) -> None:
    assert result.revision if operation == "put" else result.value == VALUE


@contextmanager
def blocking_load(cluster: Cluster, operation: str, _callers: int) -> Iterator[Callable[[], None]]:
    with Client(cluster.addresses, key_file=KEY_FILE) as client:
        yield lambda: _check(operation, _call(client, operation, KEYS[0]))


@contextmanager
def async_load(cluster: Cluster, operation: str, count: int) -> Iterator[Callable[[], None]]:
    loop = asyncio.new_event_loop()
    run = loop.run_until_complete
    client = run(cluster.async_client())

    async def call() -> None:
        for result in await asyncio.gather(*(_call(client, operation, k) for k in KEYS[:count])):
            _check(operation, result)

    yield lambda: run(call())
    run(client.close())
    loop.close()
