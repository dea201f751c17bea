"""The network of an `InMemoryCluster`, which can delay or lose any datagram."""

import asyncio
from collections.abc import Callable
from typing import Any, NamedTuple

from raftudp.server.replica.received import Origin

DELAY_S = 0.0005

type End = str | Origin
"""The name of a replica, or a client."""


class Datagram(NamedTuple):
    sender: End
    receiver: End
    message: Any


class Network:
    def __init__(self, are_linked: Callable[[End, End], bool]) -> None:
        self.loop: asyncio.AbstractEventLoop | None = None
        """It exists during `InMemoryCluster.run_async`. Without it, no datagram is delayed."""
        self.delay_s: Callable[[Any], float | None] = lambda _: DELAY_S
        """For each message. None loses it."""
        self.keeps_order = True
        """Whether the datagrams of one path arrive as they were sent."""
        self.sent: list[str] = []
        """The name of the message in each datagram since the start of `run_async`."""
        self.latest: dict[type, Datagram] = {}
        """The latest of these datagrams for each type of message."""
        self._are_linked = are_linked
        self._arrival_s: dict[tuple[End, End], float] = {}

    def carry(self, datagram: Datagram, deliver: Callable[..., None], *arguments: Any) -> None:
        """Call `deliver` when the datagram arrives."""
        sender, receiver, message = datagram
        if not self._are_linked(sender, receiver):
            return

        if self.loop is not None:
            self.sent.append(type(message).__name__)
            self.latest[type(message)] = datagram

        delay_s = self.delay_s(message)
        if delay_s is None:
            return

        if self.loop is None:
            deliver(*arguments)
            return

        when_s = max(self.loop.time() + delay_s, self._arrival_s.get((sender, receiver), 0) + 1e-6)
        if self.keeps_order:
            self._arrival_s[sender, receiver] = when_s
        self.loop.call_at(when_s, deliver, *arguments)
