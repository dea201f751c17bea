"""Checks passwords outside the event loop, and slows down callers that guess passwords.

An attempt passes up to three queues, one after the other. Each lets in one attempt at a time:

1. One queue per connection. A thousand guesses on one connection therefore take only one place in
   the next queue.
2. One queue per address and user, which delays attempts after failures. A correct password waits
   too, or a guesser could tell from the delay alone that a guess is wrong. After each failure, the
   newest attempts go first, so a real user overtakes the guesses queued from the same address.
3. One queue per address, only for attempts that need the slow hash. It shares the hashing threads
   fairly among addresses.

Failures are never counted per user alone, so a guesser can't lock a user out.
"""

import asyncio
import hmac
from collections import OrderedDict, deque
from collections.abc import AsyncIterator, Callable, Collection, Hashable
from contextlib import asynccontextmanager
from itertools import count
from typing import Final, NamedTuple

from starlette.requests import ClientDisconnect

from raftudp.gateways.shared.access.passwords import Password, slow_hash
from raftudp.gateways.shared.responses import HttpError

FREE_FAILURES: Final = 5
PAUSE_S: Final = 0.5
"""Minimum interval between the password attempts of one address for one user, after a burst of
`FREE_FAILURES` wrong ones.
"""
REMEMBERED_S: Final = 60.0
"""How long a correct password is accepted without hashing it again. This is also how long
`WAITING_MAXIMUM` applies to a connection after a failed attempt.
"""
WAITING_MAXIMUM: Final = 4
"""Maximum number of concurrent password attempts on a connection whose last attempt failed. While
there are more, each attempt that reaches the head of the queue is refused.
"""
WAIT_S_MAXIMUM: Final = 10.0
"""Waiting time after which a queued password attempt is refused. It is checked whenever an attempt
of the same address for the same user fails.
"""
THREADS_MAXIMUM: Final = 2
_NOBODY: Final = Password(b"", b"", is_plain=False)
"""A password that nothing matches. With it, unknown users take as long to check as known ones."""


class AttemptSource(NamedTuple):
    """Where a password attempt comes from. One connection of a proxy can carry the attempts of
    several addresses.
    """

    address: str
    peer: Hashable
    """The remote host and port of the TCP connection, which may be those of a proxy."""
    is_connected: Callable[[], bool]


class _Waiter(NamedTuple):
    number: int
    since_s: float
    turn: asyncio.Future[bool]
    """A future that becomes True when the password attempt acquires the queue's lock, or False if
    it has waited for too long.
    """


class _Queue:
    """A lock for password attempts, whose waiters can be reordered."""

    def __init__(self) -> None:
        self.length = 0
        """Number of password attempts that hold this lock or wait for it."""
        self._wrong: deque[bytes] = deque(maxlen=8)
        """The latest wrong passwords. Repeating one does not count as a new guess, because many
        programs may share one outdated password.
        """
        self._is_taken = False
        self._waiters: deque[_Waiter] = deque()
        self._numbers = count()

    @asynccontextmanager
    async def turn(self) -> AsyncIterator[None]:
        """Hold the lock during an `async with` block."""
        self.length += 1
        try:
            await self._enter()
            try:
                yield
            finally:
                self._leave()
        finally:
            self.length -= 1

    def is_repeated(self, text: bytes) -> bool:
        """Whether `text` is one of the latest wrong passwords."""
        return any(hmac.compare_digest(one, text) for one in self._wrong)

    def note_wrong(self, text: bytes) -> None:
        """Remember a wrong password, and let the newest attempts go first."""
        self._wrong.append(text)
        self._prefer_newest()

    async def _enter(self) -> None:
        """Acquire the lock. Raises HttpError if `_prefer_newest` refuses the attempt."""
        if not self._is_taken:
            self._is_taken = True
            return

        loop = asyncio.get_running_loop()
        turn: asyncio.Future[bool] = loop.create_future()
        self._waiters.append(_Waiter(next(self._numbers), loop.time(), turn))

        try:
            if not await turn:
                raise HttpError(429, "too many wrong passwords come from this address: try again")
        except asyncio.CancelledError:
            if not turn.cancelled() and turn.result():
                self._leave()
            raise

    def _leave(self) -> None:
        """Release the lock, and pass it to the next waiting attempt."""
        while self._waiters:
            turn = self._waiters.popleft().turn
            if not turn.done():
                turn.set_result(True)
                return
        self._is_taken = False

    def _prefer_newest(self) -> None:
        """Put the newest attempts first, and refuse those that have waited for `WAIT_S_MAXIMUM`."""
        oldest_s = asyncio.get_running_loop().time() - WAIT_S_MAXIMUM
        for waiter in self._waiters:
            if waiter.since_s <= oldest_s and not waiter.turn.done():
                waiter.turn.set_result(False)
        waiters = (waiter for waiter in self._waiters if not waiter.turn.done())
        self._waiters = deque(sorted(waiters, reverse=True))


class PasswordChecks:
    """Checks and limits all password attempts at one gateway."""

    def __init__(self) -> None:
        self._queues: dict[Hashable, _Queue] = {}
        self._threads = asyncio.Semaphore(THREADS_MAXIMUM)
        self._due_s: OrderedDict[tuple[str, Password], float] = OrderedDict()
        """The event-loop time at which earlier failures stop counting against the rate limit, by
        caller address and the user's declared password. The least recently updated entry is first.
        """
        self._failed: dict[Hashable, asyncio.TimerHandle] = {}
        self._recent: dict[Password, bytes] = {}
        """The plain text that matched each declared password within the last `REMEMBERED_S`. That
        text is accepted without hashing it again.
        """
        self._digests: dict[Password, bytes] = {}
        """The scrypt hash of each declared password that has been hashed. Only passwords declared
        as plain text need it; the others contain their hash.
        """

    def keep_only(self, passwords: Collection[Password | None]) -> None:
        """Drop the cached hashes of all passwords that are not in `passwords`."""
        self._digests = {one: self._digests[one] for one in self._digests if one in passwords}

    async def digest_of(self, password: Password) -> bytes:
        """Return the scrypt hash of a password. A plain-text password is hashed on first use."""
        while password.is_plain and password not in self._digests:
            async with self._turn(password):
                if password not in self._digests:
                    await self._hash(password, password.secret)
        return self._digests[password] if password.is_plain else password.secret

    async def verify(self, password: Password | None, text: bytes, source: AttemptSource) -> bool:
        """Count an attempt, and return whether `text` matches the declared `password`; None matches
        nothing. The attempt may be delayed by the rate limits. Raises HttpError if it is refused,
        or ClientDisconnect.
        """
        password = password or _NOBODY
        connection = (source.address, source.peer)
        async with self._turn(("connection", connection)) as own:
            if connection in self._failed and own.length > WAITING_MAXIMUM:
                raise HttpError(429, "too many logins after a wrong password: send one at a time")

            async with self._turn((source.address, password)) as shared:
                self._mark(connection, has_failed=True)  # now, because the caller may cancel
                if shared.is_repeated(text):
                    return False
                if is_right := await self._attempt(password, text, source):
                    self._mark(connection, has_failed=False)
                else:
                    shared.note_wrong(text)
                return is_right

    async def _attempt(self, password: Password, text: bytes, source: AttemptSource) -> bool:
        """Wait as the rate limit requires, and return whether `text` matches `password`. The
        attempt counts as a failure until it has succeeded.
        """
        clock = asyncio.get_running_loop().time
        while self._due_s:
            oldest_due_s = next(iter(self._due_s.values()))
            if oldest_due_s > clock():
                break
            self._due_s.popitem(last=False)

        key = (source.address, password)
        due_s = max(self._due_s.get(key, 0.0), clock())

        if not source.is_connected():
            raise ClientDisconnect

        burst_s = (FREE_FAILURES - 1) * PAUSE_S
        wait_s = due_s - clock() - burst_s
        if wait_s > 0:
            await asyncio.sleep(wait_s)

        self._due_s[key] = due_s + PAUSE_S
        self._due_s.move_to_end(key)

        if not self._is_recent(password, text):
            async with self._turn(("address", source.address)):
                if not await self._hash(password, text):
                    return False
        self._due_s[key] = due_s
        return True

    def _is_recent(self, password: Password, text: bytes) -> bool:
        return password in self._recent and hmac.compare_digest(self._recent[password], text)

    async def _hash(self, password: Password, text: bytes) -> bool:
        """Hash `text` in a thread, and return whether it matches `password`. A match is cached even
        if the caller gives up, because the caller will try again.
        """
        loop = asyncio.get_running_loop()
        finished = asyncio.Event()

        def matches(digest: bytes) -> bool:
            attempted = text if password.is_plain else digest
            return hmac.compare_digest(password.secret, attempted)

        def finish(work: asyncio.Future[bytes]) -> None:
            finished.set()
            self._threads.release()
            if matches(work.result()):
                self._digests[password] = work.result()
                self._recent[password] = text
                loop.call_later(REMEMBERED_S, self._recent.pop, password, None)

        await self._threads.acquire()
        if self._is_recent(password, text) and password in self._digests:
            self._threads.release()
            return True
        work = loop.run_in_executor(None, slow_hash, text, password.salt)
        work.add_done_callback(finish)
        await finished.wait()  # `work` may be done already, before `finish` has run
        return matches(work.result())

    def _mark(self, connection: Hashable, *, has_failed: bool) -> None:
        if (timer := self._failed.pop(connection, None)) is not None:
            timer.cancel()
        if has_failed:
            loop = asyncio.get_running_loop()
            self._failed[connection] = loop.call_later(REMEMBERED_S, self._failed.pop, connection)

    @asynccontextmanager
    async def _turn(self, key: Hashable) -> AsyncIterator[_Queue]:
        queue = self._queues.setdefault(key, _Queue())
        try:
            async with queue.turn():
                yield queue
        finally:
            if not queue.length:
                del self._queues[key]
