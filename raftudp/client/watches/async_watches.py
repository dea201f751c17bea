"""Watches and mirrors for `AsyncClient`."""

import asyncio
import inspect
from collections.abc import Awaitable, Callable, Generator, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any, Final, Self

from raftudp.client import calls
from raftudp.client.function_task import FunctionTask, cancellation_count
from raftudp.client.keys.watches import WatchProgress, WatchStep
from raftudp.client.results import Change, Value
from raftudp.client.watches.mirror import MirrorState, OnChange
from raftudp.client.watches.mirror_form import MirrorForm, PlainForm
from raftudp.client.watches.watch_iterator import WatchState, timeout_of
from raftudp.errors import ClientError

RESTARTING: Final = (
    "this mirror was started before the process was forked, or in another event loop, and has no"
    " current contents yet. Call `await mirror` here before you read it"
)
_CALLBACK_OF: Final[ContextVar[object]] = ContextVar("mirror", default=None)
"""The mirror whose `on_change` runs in the current task, or has created that task."""


@contextmanager
def _cancellation_as_error() -> Iterator[None]:
    """Turn a CancelledError from `on_change` into an ordinary error, which the mirror logs."""
    try:
        yield
    except asyncio.CancelledError as error:
        raise RuntimeError("the function was cancelled, or awaited a cancelled task") from error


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
        self._asked: list[asyncio.Future[Value | ClientError]] = []
        """The futures of the pending requests, one for each caller. `close` cancels them."""

    async def __aenter__(self) -> Self:
        await self._begin()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """End the iteration, even if another task is waiting for the next change."""
        self._key.close()
        for asked in self._asked:
            asked.cancel()

    def __aiter__(self) -> AsyncWatch:
        return self

    async def __anext__(self) -> Change:
        if self._key.is_closed:
            await asyncio.sleep(0)  # otherwise a loop around `async for` would stop the event loop

        while (change := self._take(StopAsyncIteration)) is None:
            await self._read()
        return change

    async def read(self) -> None:
        """Ask once for more changes. There may be nothing new."""
        await self._read()

    async def _ask(self, operation: WatchStep, timeout_s: float) -> Value | ClientError:
        if self._key.is_closed:
            await asyncio.sleep(0)  # otherwise a loop around `read` would stop the event loop
            return ClientError(calls.CLOSED)

        asked = asyncio.ensure_future(self._result_of(operation, timeout_s))
        self._asked.append(asked)
        cancellations = cancellation_count()
        try:
            return await asked
        except asyncio.CancelledError:
            if not self._key.is_closed or cancellation_count() > cancellations:
                raise
            return ClientError(calls.CLOSED)
        finally:
            self._asked.remove(asked)


@dataclass
class _Start:
    """The loading of a mirror's first contents, which all callers of `await mirror` share."""

    task: asyncio.Task[None]
    waiters: int = 0


class TaskMirror[K, V](MirrorState[AsyncWatch, K, V]):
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
        """The task that loads the first contents, and then the one that reads the changes. None if
        the mirror is not started.
        """

    @property
    def _is_abandoned(self) -> bool:
        """Whether the mirror's task belongs to the parent process, or to an earlier event loop."""
        if self._task is None:
            return False
        if self._is_forked:
            return True
        return self._task.get_loop().is_closed() and _is_in_loop()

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

        has_tried = self._has_tried
        self._task = asyncio.create_task(self._follow())
        self._task.add_done_callback(lambda _: has_tried.set())

    def _reset(self) -> None:
        self._has_tried: asyncio.Event = asyncio.Event()
        self._start: _Start | None = None
        """The loading of the first contents, while callers wait for it."""
        self._stopped: asyncio.Task[None] | None = None
        """The task that `_stop` has cancelled last. It runs until `on_change` has ended."""
        super()._reset()

    @property
    def _is_in_callback(self) -> bool:
        """Whether the caller is a running `on_change`, or a task that it has created. The mirror's
        task may be waiting for such a caller.
        """
        return self._notifier is not None and _CALLBACK_OF.get() is self

    async def __aenter__(self) -> Self:
        if self._is_abandoned:
            self._restart()
        if self._task is not None and self._is_in_callback:
            return self

        await self._wait_until_stopped()
        if self._task is None:
            self._begin()

        if self._start is not None:
            await self._wait_for_start(self._start)
        elif self._is_restarting and self._waits:
            await self._has_tried.wait()
            self._require_contents()
        self._is_restarting = False
        return self

    def _begin(self) -> None:
        """Start a mirror that is new, was closed, or whose last start did not succeed."""
        if self._is_forked:
            self._reset()
        self._watch = self._start_watch()
        self._is_closed.clear()

        if self._waits:
            self._task = asyncio.create_task(self._read_contents())
            self._start = _Start(self._task)
        else:
            self._task = asyncio.create_task(self._follow())

    async def _wait_for_start(self, start: _Start) -> None:
        """Wait for the first contents. The first caller that gets them starts the updates."""
        start.waiters += 1
        try:
            await asyncio.wait([start.task])
            if start.task.cancelled():
                self._require_contents()
                return
            start.task.result()

            if self._start is start:
                self._start = None
                self._task = asyncio.create_task(self._follow())
        finally:
            start.waiters -= 1
            # No block was entered, so none would close the mirror.
            if self._start is start and not start.waiters:
                await self._stop()

    def __await__(self) -> Generator[Any, None, Self]:
        return self.__aenter__().__await__()

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def _caller(self) -> object:
        return asyncio.current_task()

    def _require_syncable(self) -> None:
        super()._require_syncable()
        if self._task is None or self._is_abandoned:
            self._restart()

    async def sync(self, timeout: float | None = None) -> None:
        """As `Mirror.sync`. It starts a mirror that was not started yet."""
        timeout_s = calls.call_timeout(timeout, timeout_of(self._watch))
        self._require_syncable()
        await self._sync(timeout_s)

    async def close(self) -> None:
        """Stop the updates. The contents can still be read."""
        if self._is_abandoned:
            self._task = self._start = None
            self._close_copy()
        elif self._task is not None:
            self._is_closed.set()
            await self._stop()
        elif not self._is_in_callback:
            await self._wait_until_stopped()

    async def _stop(self) -> None:
        """Cancel the mirror's task, and wait for its end."""
        assert self._task is not None, "the mirror is started"
        self._stopped = self._task
        self._task = self._start = None

        self._stopped.cancel()
        await self._watch.close()
        await self._wait_until_stopped()

    async def _wait_until_stopped(self) -> None:
        if self._notifier is self._caller():  # `on_change` can't wait for its own end
            return
        while self._stopped is not None and not self._stopped.done():
            if self._stopped.get_loop() is not asyncio.get_running_loop():
                return
            await asyncio.wait([self._stopped])

    async def _notify(self, on_change: OnChange[K, V]) -> None:
        _CALLBACK_OF.set(self)
        with _cancellation_as_error():
            result = on_change(self.copy())
        if not inspect.isawaitable(result):
            return

        # With a task of its own, the function's cancellations differ from those of the mirror.
        call = FunctionTask(result)
        self._notifier = call.task
        await call.wait()
        with _cancellation_as_error():
            call.task.result()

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
