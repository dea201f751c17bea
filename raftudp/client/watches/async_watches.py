"""The drivers of watches and mirrors for asyncio."""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Awaitable, Callable, Generator
from typing import Any, Self

from raftudp.client import calls
from raftudp.client.keys.watches import WatchProgress, WatchStep
from raftudp.client.results import Change, Value
from raftudp.client.watches.mirror import MirrorState, OnChange
from raftudp.client.watches.watch_iterator import WatchState
from raftudp.errors import ClientError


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
        """What the iteration waits for."""

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """End the iteration, also one that waits in another task."""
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
        """Ask once for more. There may be nothing new."""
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


class AsyncMirror(MirrorState[AsyncWatch]):
    """As `Mirror`. It starts with `async with` or `await`. Reading it needs no `await`."""

    def __init__(
        self, start_watch: Callable[[], AsyncWatch], on_change: OnChange | None, *, wait: bool
    ) -> None:
        super().__init__(start_watch, on_change)
        self._waits = wait
        self._task: asyncio.Task[None] | None = None

    async def __aenter__(self) -> Self:
        if self._task is None:
            if self._is_closed.is_set():  # it is used again
                self._watch = self._start_watch()
                self._is_closed.clear()
            if self._waits:
                await self._read_contents()
            self._task = asyncio.create_task(self._follow())
        return self

    def __await__(self) -> Generator[Any, None, AsyncMirror]:
        return self.__aenter__().__await__()

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Stop the updates. The contents can still be read."""
        task, self._task = self._task, None
        if task is not None and not self._is_forked:
            self._is_closed.set()
            watch = self._watch
            task.cancel()
            await asyncio.wait([task])
            await watch.close()

    async def _notify(self, on_change: OnChange) -> None:
        if inspect.isawaitable(result := on_change(self.copy())):
            await result

    async def _pause(self, seconds: float) -> None:
        await asyncio.sleep(seconds)
