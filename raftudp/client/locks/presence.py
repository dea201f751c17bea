"""`present`: a key with a time to live that is renewed during a `with` block.

Renewals name the value and not the revision. So they need no knowledge of earlier answers, and they
are also right after an unknown outcome or a recovery.

The deletion names the revision too. A process that restarts with overlap writes the same key and
value as its predecessor, which must not delete them when it ends.
"""

from __future__ import annotations

import asyncio
import logging
import threading
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from typing import Final

from raftudp.client import calls
from raftudp.client.locks.held_lock import RELEASE_TIMEOUT_S, Ask
from raftudp.client.locks.lock_progress import RENEWALS_PER_TTL
from raftudp.client.requests import Operation
from raftudp.client.results import Swapped, Value, Written
from raftudp.errors import ClientError, OutcomeUnknown
from raftudp.store.commands import RenewLease, Transaction
from raftudp.wire.forks import fork_count

RETRY_S: Final = 1.0
"""The longest pause after a failed request."""
_LOG: Final = logging.getLogger(__name__)


class Presence:
    """The requests for one key, and their times. It has no I/O."""

    def __init__(self, key: str | bytes, value: str | bytes, ttl: float) -> None:
        self._value = calls.in_bytes(value)
        self._renew = RenewLease(calls.in_bytes(key), self._value, calls.in_ms(ttl))
        self._create = calls.compare_and_set(key, None, value, ttl)
        self._interval_s = ttl / RENEWALS_PER_TTL
        self._is_failing = False
        self.first: Final = calls.put(key, value, ttl)
        self._revision: int | None = None
        """Of this client's latest write of the key. None if its outcome is unknown."""
        self.timeout_s: Final = min(ttl, RELEASE_TIMEOUT_S)
        """For all requests but the first."""
        self.request: Operation = self._renew
        self.pause_s = self._interval_s
        """How long to wait before `request` is sent."""

    @property
    def last(self) -> Transaction:
        """The request that deletes the key, unless another process has written it since."""
        key, value = self._renew.key, self._value
        revision = () if self._revision is None else ((key, self._revision),)
        return Transaction(((key, value), *revision), (), (key,))

    def begin(self, answer: Value | ClientError) -> None:
        """Handle the answer to `first`. Raises it if it is an error."""
        self._revision = calls.value_or_raise(answer, Written).revision

    def receive(self, answer: Value | ClientError) -> None:
        """Handle the answer to `request`. A key that has expired is created again."""
        if isinstance(answer, Swapped) and answer:
            self._revision = answer.revision
        elif isinstance(answer, OutcomeUnknown) and self.request is self._create:
            self._revision = None
        if isinstance(answer, ClientError):
            if not self._is_failing:
                _LOG.warning("the key %r can't be renewed: %s", self._renew.key, answer)
            self.request, self.pause_s = self._renew, min(self._interval_s, RETRY_S)
        elif self.request is self._renew and not answer:
            self.request, self.pause_s = self._create, 0.0
        else:
            self.request, self.pause_s = self._renew, self._interval_s
        self._is_failing = isinstance(answer, ClientError)


@contextmanager
def present(ask: Ask, presence: Presence, timeout_s: float) -> Iterator[None]:
    """See `Client.present`."""
    has_left, forks = threading.Event(), fork_count()

    def keep() -> None:
        with suppress(ClientError):  # the client is closed; the key expires
            while not has_left.wait(presence.pause_s):
                presence.receive(ask(presence.request, presence.timeout_s))
            ask(presence.last, presence.timeout_s)

    presence.begin(ask(presence.first, timeout_s))
    keeper = threading.Thread(target=keep, name="raftudp present", daemon=True)
    try:
        keeper.start()
        yield
    finally:
        if forks == fork_count() and keeper.ident is not None:
            has_left.set()
            keeper.join(presence.timeout_s)


@asynccontextmanager
async def present_async(
    ask: Callable[[Operation, float], Awaitable[Value | ClientError]],
    presence: Presence,
    timeout_s: float,
) -> AsyncIterator[None]:
    """See `AsyncClient.present`."""

    async def keep() -> None:
        with suppress(ClientError):  # the client is closed; the key expires
            while True:
                await asyncio.sleep(presence.pause_s)
                presence.receive(await ask(presence.request, presence.timeout_s))

    presence.begin(await ask(presence.first, timeout_s))
    keeper = asyncio.create_task(keep())
    try:
        yield
    finally:
        keeper.cancel()
        await asyncio.wait([keeper])  # from then on, its last write is not repeated
        with suppress(ClientError):
            await ask(presence.last, presence.timeout_s)
