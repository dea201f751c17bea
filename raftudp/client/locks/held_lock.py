"""The context managers that `lock` returns, and what their blocks get."""

from __future__ import annotations

import _thread
import asyncio
import threading
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from queue import Empty, SimpleQueue
from typing import Final, Generic, TypeAlias, TypeVar

from raftudp.client.locks.lock_attempt import (
    CLOCK_TOLERANCE_S,
    LockAttempt,
    LockWanted,
    next_renewal,
    take_renewal,
)
from raftudp.client.locks.lock_progress import LockProgress
from raftudp.client.locks.lost_events import AsyncLostEvent, LostEvent
from raftudp.client.not_copied import NotCopied
from raftudp.client.requests import Operation
from raftudp.client.results import Value
from raftudp.common.clock import boot_us
from raftudp.errors import ClientError, LockHeld, LockLost
from raftudp.wire.forks import fork_count

RELEASE_TIMEOUT_S: Final = 5.0
"""How long a release waits for its answer. Without a release, the lock ends by itself."""
GIVEN_UP_S: Final = 0.25
"""The same if the attempt has failed or was cancelled. The release goes on in the background."""
IN_USE: Final = (
    "this lock is already held by a `with` block: call `client.lock` for each block that runs at"
    " the same time"
)
NOT_ENTERED: Final = "this thread or task did not enter this lock, and no other one holds it"
STILL_INSIDE: Final = (
    "not done: another `with` block of this lock object has lost the lock, and has not ended. End"
    " a block when `held.lost` is set"
)
Ask: TypeAlias = Callable[[Operation, float], Value | ClientError]
AskAsync: TypeAlias = Callable[
    [Operation, float, Callable[[Value | ClientError], None]], Awaitable[Value | ClientError]
]
"""The function gets an answer that comes when the caller was cancelled."""
BlockT = TypeVar("BlockT", "_Block", "_AsyncBlock")


class _Validity(NotCopied):
    """Whether a lock is still held. It depends on the clock, and not on a thread or task that may
    be late.
    """

    def __init__(self, name: str, progress: LockProgress) -> None:
        self.name: Final = name
        """The name of the lock."""
        self.token: Final = progress.token
        """The fencing token: a number above those of all earlier holders of any lock.

        Send it along with each change that the lock protects. What you change should store the
        highest token that it has seen, and refuse lower ones. Then a holder that stood still, and
        does not know yet that it lost the lock, can do no harm.
        """
        self.progress: Final = progress
        """For `Lock`."""
        self.is_released = False
        """Set before the release is sent, for threads and tasks that outlive the block."""
        self._why_ending = ""
        """Why the block must end although it still has the lock."""
        self._fork_count = fork_count()

    @property
    def condition(self) -> Mapping[bytes, bytes]:
        """For `expect` of a transaction: it is then executed only if this client still holds the
        lock.
        """
        return {self.progress.key: self.progress.value}

    @property
    def left_s(self) -> float:
        """For how many seconds the lock is held at least. It is renewed long before."""
        if self.progress.is_lost or self.is_released or self.is_forked:
            return 0.0
        return max(self.progress.until_us - boot_us(), 0) / 1_000_000

    @property
    def is_forked(self) -> bool:
        """Whether this is a copy in a forked process. Only the parent process has the lock."""
        return self._fork_count != fork_count()

    def check(self) -> None:
        """Raise `LockLost` if this client may no longer hold the lock, or was closed."""
        if self.is_forked:
            raise LockLost(
                f"the lock {self.name!r} belongs to the parent process. A forked process can't see"
                " whether it is still held"
            )
        if self._why_ending:
            raise LockLost(f"the lock {self.name!r} ends with this block: {self._why_ending}")
        self.check_time()

    def check_time(self) -> None:
        """Raise `LockLost` if another client can have the lock."""
        if self.is_released:
            raise LockLost(f"the lock {self.name!r} was released: its block has ended")
        if not self.left_s:
            raise LockLost(
                f"the lock {self.name!r} is lost: {why_lost(self)}. Another client may hold it now"
            )


def why_lost(held: _Validity) -> str:
    """The reason for the end of a lock that was not released."""
    if not held.progress.has_missed_renewal:
        return "it could not be renewed in time, or its key was deleted"
    if isinstance(held, AsyncHeld):
        return (
            "the event loop was blocked, or the process paused, until its `ttl` was over. Run"
            " blocking code with `asyncio.to_thread`, or use a longer `ttl`"
        )
    return "the process stood still until its `ttl` was over"


class Held(_Validity):
    """A lock that this client holds."""

    def __init__(self, name: str, progress: LockProgress) -> None:
        super().__init__(name, progress)
        self.lost: Final[threading.Event] = LostEvent(lambda: self.left_s)
        """Set when this client may no longer hold the lock, and before another one can get it. Also
        set when the client is closed. Then end the block, so that the lock is released.
        """

    def client_closed(self) -> None:
        """The lock is not renewed any more."""
        self._why_ending = "the client was closed"
        self.lost.set()

    def ask_to_stop(self) -> None:
        """Tell the block to end. The lock is renewed until it does."""
        self._why_ending = "the program stops"
        self.lost.set()


class AsyncHeld(_Validity):
    """As `Held`, for asyncio."""

    def __init__(self, name: str, progress: LockProgress) -> None:
        super().__init__(name, progress)
        self.lost: Final[asyncio.Event] = AsyncLostEvent(lambda: self.left_s)
        """As `Held.lost`."""

    def client_closed(self) -> None:
        """Tell the block to end, because nothing renews the lock any more."""
        self._why_ending = "the client was closed"
        self.lost.set()


class _Blocks(NotCopied, Generic[BlockT]):
    """The blocks that use one lock object. Each thread or task can have one."""

    def __init__(self) -> None:
        self._blocks: dict[object, BlockT] = {}
        """By the thread or task that entered it."""
        self._inside: dict[int, object] = {}
        """The one whose block runs, by `fork_count`: a forked process has no other threads."""

    def enter(self, who: object, block: BlockT) -> None:
        """A thread or task enters a block."""
        if self._blocks.setdefault(who, block) is not block:
            raise ClientError(IN_USE)

    def begin(self, who: object) -> None:
        """A block has got the lock. Only one may run, even if that has lost the lock. Otherwise
        `find` could not know which one is meant.
        """
        if self._inside.setdefault(fork_count(), who) is not who:
            raise LockHeld(STILL_INSIDE)

    def find(self, who: object) -> tuple[object, BlockT]:
        """Who entered the block that this thread or task leaves, and that block. It may have been
        another one, for example with an ExitStack.
        """
        if who not in self._blocks:
            who = self._inside.get(fork_count())
            if who not in self._blocks:
                raise ClientError(NOT_ENTERED)
        return who, self._blocks[who]

    def remove(self, who: object, block: BlockT) -> None:
        """The block has ended, or was not entered. This can be repeated."""
        if self._blocks.get(who) is block:
            if self._inside.get(fork_count()) is who:
                self._inside.pop(fork_count(), None)
            del self._blocks[who]


class _Block:
    """A block that uses a lock. A thread gets, renews and releases the lock, because Ctrl-C can
    interrupt the thread of the block between any two steps.
    """

    def __init__(self, wanted: LockWanted, ask: Ask) -> None:
        self.held: Held | None = None
        self._begun: SimpleQueue[Held | BaseException] = SimpleQueue()
        """Gets the lock, or why there is none."""
        self._wanted = wanted
        self._ask = ask
        self._attempt = LockAttempt(wanted, wanted.start())
        self._left: SimpleQueue[None] = SimpleQueue()
        """Tells the thread that the block has ended."""
        self._has_left = False
        self._released: SimpleQueue[None] = SimpleQueue()
        self._is_client_closed = False

    @property
    def is_held(self) -> bool:
        """Whether the block has the lock."""
        return self.held is not None and not self._has_left and self.held.left_s > 0

    @property
    def is_ending(self) -> bool:
        """Whether the lock is wanted or being released."""
        return self.held is None or self._has_left

    def client_closed(self) -> None:
        """Tell the block to end."""
        self._is_client_closed = True
        if self.held is not None:
            self.held.client_closed()

    def begin(self) -> Held:
        """Get the lock. Raises ClientError."""
        try:
            # Ctrl-C in `Thread.start` can become a RuntimeError, or block the new thread for ever.
            _thread.start_new_thread(self._run, ())
        except RuntimeError as error:  # for example while Python shuts down
            raise ClientError(f"not done: a lock needs a thread: {error}") from None
        begun = self._begun.get()
        if isinstance(begun, BaseException):
            raise begun
        return begun

    def leave(self) -> None:
        """The block has ended, or was not entered: release the lock."""
        self._has_left = True
        self._left.put(None)

    def wait(self) -> None:
        """Wait until the lock is released. Without an answer, it ends by itself."""
        with suppress(Empty):
            self._released.get(timeout=_release_s(self._attempt.progress))

    # -- the thread -------------------------------------------------------------------------------

    def _run(self) -> None:
        progress, own_locks = self._attempt.progress, self._wanted.own_locks
        own_locks.add(self)
        try:
            self._get()
        except BaseException as error:  # the caller raises it
            self._begun.put(error)
        else:
            if progress.is_held:
                own_locks.begin(progress, boot_us())
                held = self.held = Held(self._wanted.name, progress)
                # `client_closed` may have run before `self.held` was set.
                if self._is_client_closed:
                    held.client_closed()
                self._begun.put(held)
                self._keep(held)
                # Before the release is sent: from then on another client can get the lock.
                held.is_released = True
                held.lost.set()
        finally:
            own_locks.end(progress, boot_us())
            self._release()
            own_locks.remove(self)
            self._released.put(None)

    def _pause(self, seconds: float | None) -> None:
        """Wait, but not after the end of the block."""
        with suppress(Empty):
            self._left.get(timeout=seconds)

    def _get(self) -> None:
        """Get the lock, unless the caller was interrupted."""
        while not (self._attempt.progress.is_held or self._has_left):
            wait_s, request = self._attempt.next()
            if request is not None:
                self._attempt.take(self._ask(request, wait_s))
                wait_s = 0
            self._pause(wait_s)

    def _keep(self, held: Held) -> None:
        """Renew the lock until its block has ended."""
        while held.left_s and not (self._is_client_closed or self._has_left):
            wait_s, request = next_renewal(held.progress)
            if request is not None:
                try:
                    value = self._ask(request, wait_s)
                except ClientError as error:  # the client is closed
                    value = error
                take_renewal(held.progress, value)
                wait_s = 0
            self._pause(wait_s)
        if not self._has_left:
            held.lost.set()  # until now only the clock said so
            # The release waits for the end of the block. The key may still exist, and releasing it
            # now would let another client in sooner, while the block still works.
            self._pause(None)

    def _release(self) -> None:
        progress = self._attempt.progress
        request = progress.release(boot_us(), self._wanted.cluster())
        if request is not None:
            with suppress(ClientError):  # the lock ends by itself
                self._ask(request, _release_s(progress))


class Lock(NotCopied):
    """Holds a lock during a `with` block. `Client.lock` returns it.

    At the end of the block the lock is released. If it was lost before, this raises `LockLost`,
    unless the block raises another error. Several threads can use one object. Then each waits until
    the others have released the lock.
    """

    def __init__(self, ask: Ask, wanted: LockWanted) -> None:
        self._ask = ask
        self._wanted = wanted
        self._blocks: _Blocks[_Block] = _Blocks()

    @property
    def is_client_closed(self) -> bool:
        """Whether the client was closed, so that the lock can't be taken any more."""
        return self._wanted.own_locks.is_closed

    def __enter__(self) -> Held:
        who, block = threading.current_thread(), _Block(self._wanted, self._ask)
        try:
            self._blocks.enter(who, block)
            held = block.begin()
            self._blocks.begin(who)
        except BaseException:
            self._leave(who, block)
            raise
        return held

    def __exit__(self, _: object, error: BaseException | None, *__: object) -> None:
        # Ctrl-C can interrupt any step. The steps are then repeated, or the lock would stay taken.
        found = None
        try:
            who, block = found = self._blocks.find(threading.current_thread())
            held = block.held
            assert held is not None, "the block was entered"
            if held.is_forked:
                self._blocks.remove(who, block)
                return
            try:
                if error is None:
                    held.check_time()
            finally:
                self._leave(who, block)
                block.wait()
        except ClientError:
            raise
        except BaseException:
            self._leave(*(found or self._blocks.find(threading.current_thread())))
            raise

    def _leave(self, who: object, block: _Block) -> None:
        self._blocks.remove(who, block)
        block.leave()


class _AsyncBlock:
    """A block that uses a lock, for asyncio."""

    def __init__(self, wanted: LockWanted) -> None:
        self.attempt: Final = LockAttempt(wanted, wanted.start())
        self.held: AsyncHeld | None = None
        self.keeper: asyncio.Task[None] | None = None
        """Renews the lock during the block."""
        self.has_left = False

    @property
    def is_held(self) -> bool:
        """Whether the block has the lock."""
        return self.held is not None and not self.has_left and self.held.left_s > 0

    @property
    def is_ending(self) -> bool:
        """Whether the lock is wanted or being released."""
        return self.held is None or self.has_left

    def client_closed(self) -> None:
        """Tell the block to end."""
        if self.held is not None:
            self.held.client_closed()


class AsyncLock(NotCopied):
    """As `Lock`, for `async with`. Several tasks can use one object."""

    def __init__(self, ask: AskAsync, wanted: LockWanted) -> None:
        self._ask = ask
        self._wanted = wanted
        self._blocks: _Blocks[_AsyncBlock] = _Blocks()
        self.may_be_taken = False
        """Whether `take` has taken the lock, or may have. That is possible after an error too."""

    @property
    def is_client_closed(self) -> bool:
        """Whether the client was closed, so that the lock can't be taken any more."""
        return self._wanted.own_locks.is_closed

    async def __aenter__(self) -> AsyncHeld:
        wanted, who, block = self._wanted, asyncio.current_task(), _AsyncBlock(self._wanted)
        self._blocks.enter(who, block)
        try:
            held = block.held = await self._get(block)
            self._blocks.begin(who)
        except BaseException:
            self._blocks.remove(who, block)
            if block.held is not None:
                await self._release(block, GIVEN_UP_S)
            raise
        wanted.own_locks.begin(held.progress, boot_us())
        block.keeper = asyncio.create_task(self._keep(held.progress, held.lost))
        return held

    async def take(self) -> AsyncHeld:
        """Get the lock for someone else, who renews and releases it. For the HTTP gateway."""
        block = _AsyncBlock(self._wanted)
        try:
            held = await self._get(block)
        finally:
            self.may_be_taken = block.attempt.may_have_lock
        self._wanted.own_locks.remove(block)
        return held

    async def _get(self, block: _AsyncBlock) -> AsyncHeld:
        self._wanted.own_locks.add(block)
        attempt, progress = block.attempt, block.attempt.progress
        try:
            while not progress.is_held:
                wait_s, request = attempt.next()
                if request is None:
                    await asyncio.sleep(wait_s)
                else:
                    attempt.take(await self._ask(request, wait_s, attempt.take_late))
        except BaseException:
            await self._release(block, GIVEN_UP_S)
            raise
        return AsyncHeld(self._wanted.name, progress)

    async def __aexit__(self, _: object, error: BaseException | None, *__: object) -> None:
        who, block = self._blocks.find(asyncio.current_task())
        self._blocks.remove(who, block)
        held, keeper = block.held, block.keeper
        assert held is not None and keeper is not None, "the block was entered"
        if held.is_forked:
            return
        keeper.cancel()
        try:
            if error is None:
                held.check_time()
        finally:
            held.is_released = True
            held.lost.set()
            self._wanted.own_locks.end(held.progress, boot_us())
            await self._release(block, _release_s(held.progress))

    async def _release(self, block: _AsyncBlock, timeout_s: float) -> None:
        """Release the lock, if this client has it. That goes on if the task is cancelled."""
        block.has_left = True
        try:
            request = block.attempt.progress.release(boot_us(), self._wanted.cluster())
            if request is not None:
                with suppress(ClientError):  # the lock ends by itself
                    await self._ask(request, timeout_s, _ignore)
        finally:
            self._wanted.own_locks.remove(block)

    async def _keep(self, progress: LockProgress, lost: asyncio.Event) -> None:
        """Renew the lock until it is lost."""
        while not lost.is_set():
            wait_s, request = next_renewal(progress)
            if request is None:
                await asyncio.sleep(wait_s)
                continue
            try:
                value = await self._ask(request, wait_s, _ignore)
            except ClientError as error:  # the client is closed
                value = error
            take_renewal(progress, value)
        lost.set()  # until now only the clock said so


def _ignore(_value: Value | ClientError) -> None:
    """The lock needs no answer any more."""


def _release_s(progress: LockProgress) -> float:
    """How long to wait for a release."""
    left_s = (progress.until_us - boot_us()) / 1_000_000
    return min(max(left_s, CLOCK_TOLERANCE_S), RELEASE_TIMEOUT_S)
