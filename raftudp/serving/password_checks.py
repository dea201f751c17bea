"""Checks passwords outside the event loop, and slows down callers that guess.

An attempt passes up to four queues, one after the other. Each lets in one attempt at a time:

1. Its connection's. So a thousand guesses on one connection take one place in the next queues.
2. Only if the connection has failed before: that of all such connections of its address. So they
   take one place together, and a real user at the same address is soon next.
3. That of its address and user. After some failures, it waits here. The right password waits too,
   because a quick answer would tell a guesser as much as a slow refusal.
4. Only if it needs the slow hash: its address's. So addresses take turns at the threads.

Nothing is counted for a user alone, so a guesser can't lock a user out.
"""

from __future__ import annotations

import asyncio
import hmac
from collections import OrderedDict, deque
from collections.abc import AsyncIterator, Callable, Collection, Hashable
from contextlib import asynccontextmanager, nullcontext
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from starlette.requests import ClientDisconnect

from raftudp.serving.access.passwords import Password, slow_hash
from raftudp.serving.responses import HttpError

FREE_FAILURES: Final = 5
PAUSE_S: Final = 0.5
"""After the free failures, an address has one attempt for a user in this time."""
REMEMBERED_S: Final = 60.0
"""For so long, a right password needs no new hash, and a connection counts as having failed."""
WAITING_MAXIMUM: Final = 4
"""Attempts of a connection that has failed. Further ones are refused."""
THREADS_MAXIMUM: Final = 2
_NOBODY: Final = Password(b"", b"", is_plain=False)
"""Nothing matches it. Unknown users take as long as known ones."""


class Source(NamedTuple):
    """Where an attempt comes from. A proxy's connection has several addresses."""

    address: str
    peer: Hashable
    """The host and port of its connection."""
    is_connected: Callable[[], bool]


@dataclass(slots=True)
class _Queue:
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)
    length: int = 0
    wrong: deque[bytes] = field(default_factory=lambda: deque(maxlen=8))
    """Its latest failures. Many programs with one outdated password are one guess."""


class PasswordChecks:
    """All attempts at one server."""

    def __init__(self) -> None:
        self._queues: dict[Hashable, _Queue] = {}
        self._threads = asyncio.Semaphore(THREADS_MAXIMUM)
        self._due_s: OrderedDict[tuple[str, Password], float] = OrderedDict()
        """When an address has all its free failures for a user again. The oldest change first."""
        self._failed: dict[Hashable, asyncio.TimerHandle] = {}
        self._recent: dict[Password, bytes] = {}
        """Texts that were right a short time ago."""
        self._digests: dict[Password, bytes] = {}
        """The slow hashes of plain passwords."""

    def keep_only(self, passwords: Collection[Password | None]) -> None:
        """Forget the hashes of other passwords."""
        self._digests = {one: self._digests[one] for one in self._digests if one in passwords}

    async def digest_of(self, password: Password) -> bytes:
        """The slow hash. That of a plain password is made when it is first needed."""
        while password.is_plain and password not in self._digests:
            async with self._turn(password):
                if password not in self._digests:
                    await self._hash(password, password.secret)
        return self._digests[password] if password.is_plain else password.secret

    async def is_right(self, password: Password | None, text: bytes, source: Source) -> bool:
        """Check one attempt. Raises HttpError or ClientDisconnect."""
        password, connection = password or _NOBODY, (source.address, source.peer)
        async with self._turn(("connection", connection)) as own:
            has_failed = connection in self._failed
            if has_failed and own.length > WAITING_MAXIMUM:
                raise HttpError(429, "too many logins after a wrong password: send one at a time")
            async with (
                self._turn(("failed", source.address)) if has_failed else nullcontext(),
                self._turn((source.address, password)) as shared,
            ):
                self._mark(connection, has_failed=True)  # now, because the caller may cancel
                if any(hmac.compare_digest(one, text) for one in shared.wrong):
                    return False
                if is_right := await self._attempt(password, text, source):
                    self._mark(connection, has_failed=False)
                else:
                    shared.wrong.append(text)
                return is_right

    async def _attempt(self, password: Password, text: bytes, source: Source) -> bool:
        """It counts as a failure until it has succeeded."""
        clock, key = asyncio.get_running_loop().time, (source.address, password)
        while self._due_s and next(iter(self._due_s.values())) <= clock():
            self._due_s.popitem(last=False)
        due_s = max(self._due_s.get(key, 0.0), clock())
        if not source.is_connected():
            raise ClientDisconnect
        if (wait_s := due_s - clock() - (FREE_FAILURES - 1) * PAUSE_S) > 0:
            await asyncio.sleep(wait_s)
        self._due_s[key] = due_s + PAUSE_S
        self._due_s.move_to_end(key)
        if not self._is_recent(password, text):
            async with self._turn(("address", source.address)):
                await self._hash(password, text)
            if not self._is_recent(password, text):
                return False
        self._due_s[key] = due_s
        return True

    def _is_recent(self, password: Password, text: bytes) -> bool:
        return password in self._recent and hmac.compare_digest(self._recent[password], text)

    async def _hash(self, password: Password, text: bytes) -> None:
        """Remember the text if it is right, also if the caller gives up: it will try again."""
        loop = asyncio.get_running_loop()

        def finish(work: asyncio.Future[bytes]) -> None:
            self._threads.release()
            if hmac.compare_digest(password.secret, text if password.is_plain else work.result()):
                self._digests[password] = work.result()
                self._recent[password] = text
                loop.call_later(REMEMBERED_S, self._recent.pop, password, None)

        await self._threads.acquire()
        if self._is_recent(password, text) and password in self._digests:
            self._threads.release()
            return
        work = loop.run_in_executor(None, slow_hash, text, password.salt)
        work.add_done_callback(finish)
        await asyncio.shield(work)

    def _mark(self, connection: Hashable, *, has_failed: bool) -> None:
        if (timer := self._failed.pop(connection, None)) is not None:
            timer.cancel()
        if has_failed:
            loop = asyncio.get_running_loop()
            self._failed[connection] = loop.call_later(REMEMBERED_S, self._failed.pop, connection)

    @asynccontextmanager
    async def _turn(self, key: Hashable) -> AsyncIterator[_Queue]:
        queue = self._queues.setdefault(key, _Queue())
        queue.length += 1
        try:
            async with queue.lock:
                yield queue
        finally:
            queue.length -= 1
            if not queue.length:
                del self._queues[key]
