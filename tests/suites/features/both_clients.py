"""Lets one test use `Client` or `AsyncClient`. The fixture `done` awaits a result if necessary."""

from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from typing import Any

import raftudp

NOTES = "tests.suites.integration.http_gateway.notes:Notes"
"""A state machine that keeps its last command."""
LONG_S = 600
"""For leases and locks that must not expire during a test."""


async def inside(block: Any, body: Callable[[Any], Awaitable[None]]) -> None:
    """Run `body` in a `with` or `async with` block."""
    if hasattr(block, "__aenter__"):
        async with block as value:
            await body(value)
    else:
        with block as value:
            await body(value)


def following(watch: Iterator[Any] | AsyncIterator[Any]) -> Any:
    return next(watch) if isinstance(watch, Iterator) else anext(watch)


def is_a(value: object, name: str, client: object) -> bool:
    """Whether `value` has this exported class, or for `AsyncClient` its twin."""
    prefix = "Async" if isinstance(client, raftudp.AsyncClient) else ""
    return isinstance(value, getattr(raftudp, prefix + name))
