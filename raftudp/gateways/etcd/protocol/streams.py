"""A call as the services see it, whether it came by gRPC or as JSON."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, NamedTuple, Protocol, TypeAlias

from raftudp.gateways.etcd.protocol.messages import Proto


class Encoded(NamedTuple):
    """A response that is encoded already. Many responses can share a part."""

    kind: Proto
    """The class of the message."""
    parts: list[bytes]
    """The encoded message in pieces. Sending empties the list, to free each part early."""


class JsonParts(NamedTuple):
    """Like `Encoded`, for a call in JSON. Together the parts are the text of one object."""

    parts: list[bytes]


Response: TypeAlias = Encoded | JsonParts


class MessageStream(Protocol):
    """The messages of one call, in both directions."""

    token_name: str
    """The name of the caller's token or user, for log lines and per-token accounting. Empty before
    the token check, and if the call needs no token.
    """

    async def receive(self) -> list[Proto]:
        """Wait for requests. The list is empty when the caller has sent its last one."""

    def release_requests(self) -> None:
        """Let other calls use the memory and the window that the received requests have taken."""

    async def send(self, *responses: Proto | Encoded | JsonParts) -> None:
        """Send responses. This waits while the caller does not read. Only one task may send."""


class UnaryStream(MessageStream, Protocol):
    """A call with one request and one response. Often neither has to wait."""

    def receive_now(self) -> Proto | None:
        """The request, if it is small and has arrived. Otherwise use `receive`."""

    def send_now(self, response: Proto | Response, /) -> Callable[[], Awaitable[None]] | None:
        """Send the response. If that has to wait, return a coroutine function that finishes it."""

    def end(self, error: Exception | None) -> None:
        """Called when the call is over. The error is ClientDisconnect if it was cancelled."""


async def until_first_ends(*works: Coroutine[Any, Any, None]) -> None:
    """Run the coroutines until one returns or raises an error. Then cancel the others."""
    tasks = [*map(asyncio.create_task, works)]
    try:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
    next(task for task in tasks if task in done).result()
