"""Watches and mirrors for `AsyncClient`."""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Awaitable, Callable, Generator
from typing import Any, Final, Self

from raftudp.client import calls
from raftudp.client.keys.watches import WatchProgress, WatchStep
from raftudp.client.results import Change, Value
from raftudp.client.watches.mirror import MirrorState, OnChange
from raftudp.client.watches.mirror_form import K, MirrorForm, PlainForm, V
from raftudp.client.watches.watch_iterator import WatchState
from raftudp.errors import ClientError

RESTARTING: Final = (
    "this mirror was started before the process was forked, or in another event loop, and has no"
    " current contents yet. Call `await mirror` here before you read it"
)


def _is_in_loop() -> bool:
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return False
    return True


class AsyncWatch(WatchState):
    """As `Watch`, for `async for` and `async with`."""

    def __init__(
        self,
        ask: Callable[[WatchStep, float], Awaitable[Value | ClientError]],
        progress: WatchProgress,
        timeout_s: float,
    ) -> None:
        super().__init__(progress, timeout_s)
        self._result_of = ask
        self._asked: asyncio.Future[Value | ClientError] | None = None
        """The future of the pending request, which `close` cancels. None between requests."""

    async def __aenter__(self) -> Self:
        await self._begin()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """End the iteration, even if another task is waiting for the next change."""
        self._key.is_closed = True
        if self._asked is not None:
            self._asked.cancel()

    def __aiter__(self) -> AsyncWatch:
        return self

    async def __anext__(self) -> Change:
        while (change := self._take(StopAsyncIteration)) is None:
            await self._read()
        return change

    async def read(self) -> None:
        """Ask once for more changes. There may be nothing new."""
        await self._read()

    async def _ask(self, operation: WatchStep) -> Value | ClientError:
        asked = self._asked = asyncio.ensure_future(self._result_of(operation, self._timeout_s))
        try:
            return await asked
        except asyncio.CancelledError:
            if not self._key.is_closed:
                raise
            return ClientError(calls.CLOSED)
        finally:
            self._asked = None


class TaskMirror(MirrorState[AsyncWatch, K, V]):
    """Updates a mirror in an asyncio task."""

    def __init__(
        self,
        form: MirrorForm[K, V],
        start_watch: Callable[[], AsyncWatch],
        on_change: OnChange[K, V] | None,
        *,
        wait: bool,
    ) -> None:
        super().__init__(form, start_watch, on_change, wait=wait)
        self._task: asyncio.Task[None] | None = None

    @property
    def _is_abandoned(self) -> bool:
        """Whether the mirror's task belongs to the parent process, or to an earlier event loop."""
        if self._task is None:
            return False
        return self._is_forked or (self._task.get_loop().is_closed() and _is_in_loop())

    def _require_current(self) -> None:
        if self._is_abandoned:
            if not _is_in_loop():
                raise ClientError(RESTARTING)
            self._restart()
        if self._is_restarting and self._source is None:  # a read can't wait
            raise ClientError(RESTARTING)

    def _restart(self) -> None:
        self._is_restarting = True
        self._failure = None
        self._reset()
        self._task = asyncio.create_task(self._follow())
        self._task.add_done_callback(lambda _: self._has_tried.set())

    def _reset(self) -> None:
        self._has_tried: asyncio.Event = asyncio.Event()
        super()._reset()

    async def __aenter__(self) -> Self:
        if self._is_abandoned:
            self._restart()

        if self._task is not None:
            if self._is_restarting and self._waits:
                await self._has_tried.wait()
                self._require_contents()
            self._is_restarting = False
        else:
            if self._is_forked:
                self._reset()
            if self._is_closed.is_set():  # it is used again
                self._watch = self._start_watch()
                self._is_closed.clear()
            if self._waits:
                await self._read_contents()
            self._task = asyncio.create_task(self._follow())
        return self

    def __await__(self) -> Generator[Any, None, Self]:
        return self.__aenter__().__await__()

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def _caller(self) -> object:
        return asyncio.current_task()

    async def sync(self, timeout: float | None = None) -> None:
        """As `Mirror.sync`. It starts a mirror that was not started yet."""
        timeout_s = calls.call_timeout(timeout, self._watch._timeout_s)
        self._require_syncable()
        if self._task is None or self._is_abandoned:
            self._restart()
        await self._sync(timeout_s)

    async def close(self) -> None:
        """Stop the updates. The contents can still be read."""
        is_abandoned = self._is_abandoned
        task = self._task
        self._task = None
        if is_abandoned:
            self._close_copy()
        elif task is not None:
            self._is_closed.set()
            watch = self._watch
            task.cancel()
            await asyncio.wait([task])
            await watch.close()

    async def _notify(self, on_change: OnChange[K, V]) -> None:
        if inspect.isawaitable(result := on_change(self.copy())):
            await result

    async def _pause(self, seconds: float) -> None:
        await asyncio.sleep(seconds)


class AsyncMirror(TaskMirror[bytes, bytes]):
    """As `Mirror`. It starts with `async with` or `await`. Reading it needs no `await`."""

    def __init__(
        self,
        start_watch: Callable[[], AsyncWatch],
        on_change: OnChange[bytes, bytes] | None,
        *,
        wait: bool,
    ) -> None:
        super().__init__(PlainForm(), start_watch, on_change, wait=wait)
