"""The context managers that `present`, `lease` and `keep_lease_alive` return. They also work as
decorators.

They don't use `contextlib`, whose context managers exit when they are garbage-collected. Also,
before Python 3.15 its decorators exit before a decorated generator or coroutine runs.
"""

import inspect
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Coroutine, Generator
from contextlib import (
    AbstractAsyncContextManager,
    AsyncContextDecorator,
    ContextDecorator,
    asynccontextmanager,
)
from functools import wraps
from typing import TYPE_CHECKING, Any, Final, NamedTuple, Self

from raftudp.client.locks.keeper import Keeper
from raftudp.client.locks.keeper_job import GIVEN_UP_S, KeeperJob
from raftudp.client.locks.thread_keeper import ThreadKeeper
from raftudp.errors import ClientError, InvalidRequest

if TYPE_CHECKING:  # a blocking program does not load asyncio
    from raftudp.client.locks.task_keeper import TaskKeeper  # noqa: F401  # in a quoted type

type Decorated = Callable[..., Any]

_NOT_COVERED: Final = (
    "this decorator can't cover the whole run of {!r}. Put it directly above the `def`, or use a"
    " `with` block in the function. An `AsyncClient` needs an `async def`"
)
_KINDS_THAT_RUN_LATER: Final = (
    inspect.isgeneratorfunction,
    inspect.iscoroutinefunction,
    inspect.isasyncgenfunction,
)


class _Begun[KeeperT: Keeper, T](NamedTuple):
    """The job of a block that is being entered."""

    keeper: KeeperT
    job: KeeperJob
    value: T
    """The value for the block's `as` target."""


class _OneUse[KeeperT: Keeper, T]:
    """The base of the single-use context managers that run a `KeeperJob` during a `with` block. The
    job belongs to the process that enters the block.
    """

    def __init__(
        self, keeper: Callable[[], KeeperT], new_job: Callable[[], tuple[KeeperJob, T]]
    ) -> None:
        """Prepare the block. `keeper` returns the keeper of this process, and keeps the client
        alive. `new_job` returns a new job, and the value for the block's `as` target.
        """
        new_job()  # wrong arguments are refused now
        self._keeper = keeper
        self._new_job = new_job
        self._entered: tuple[KeeperT, KeeperJob] | None = None

    def _another(self) -> Self:
        return type(self)(self._keeper, self._new_job)

    def _begin(self) -> _Begun[KeeperT, T]:
        if self._entered is not None:
            raise ClientError("this object was used before: call the client again for each block")
        keeper = self._keeper()
        job, value = self._new_job()
        self._entered = keeper, job
        return _Begun(keeper, job, value)


class KeptBlock[T](_OneUse[ThreadKeeper, T]):
    """A context manager that keeps a lease or key alive, through a `KeeperJob`, while its block
    runs. As a decorator, it makes a new job for each call.
    """

    def __enter__(self) -> T:
        keeper, job, value = self._begin()
        try:
            keeper.enter(job)
        except BaseException:
            keeper.leave(job, GIVEN_UP_S)
            raise
        return value

    def __exit__(self, *_: object) -> None:
        if self._entered is not None:
            keeper, job = self._entered
            try:
                keeper.leave(job, job.end_s)
            except BaseException:  # Ctrl-C: the job must end all the same
                keeper.leave(job, 0)
                raise

    def __call__(self, function: Decorated) -> Decorated:
        if inspect.iscoroutinefunction(function) or inspect.isasyncgenfunction(function):
            return _cover_async(function, self._another_async)
        # Another decorator can hide that the body runs later. A plain function may return anything.
        original = inspect.unwrap(function)
        is_hidden = any(is_kind(original) for is_kind in _KINDS_THAT_RUN_LATER)

        def generate(*arguments: object, **options: object) -> Generator[object, object, object]:
            with self._another():
                return (yield from function(*arguments, **options))

        def call(*arguments: object, **options: object) -> object:
            with self._another():
                result = function(*arguments, **options)
            if is_hidden and _runs_later(result):
                if inspect.iscoroutine(result):
                    result.close()
                raise InvalidRequest(_NOT_COVERED.format(function))
            return result

        wrapper = generate if inspect.isgeneratorfunction(function) else call
        return wraps(function)(wrapper)

    @asynccontextmanager
    async def _another_async(self) -> AsyncIterator[None]:
        with self._another():
            yield


class AsyncKeptBlock[T](_OneUse["TaskKeeper", T]):
    """As `KeptBlock`, for `async with`."""

    async def __aenter__(self) -> T:
        keeper, job, value = self._begin()
        await keeper.enter(job)
        return value

    async def __aexit__(self, *_: object) -> None:
        if self._entered is not None:
            keeper, job = self._entered
            await keeper.leave(job, job.end_s)

    def __call__(self, function: Decorated) -> Decorated:
        if inspect.isgeneratorfunction(function):
            raise InvalidRequest(_NOT_COVERED.format(function))
        return _cover_async(function, self._another)


def _runs_later(result: object) -> bool:
    """Whether a decorated function's `result`, such as a generator or coroutine, shows that the
    function's body has yet to run.
    """
    kinds = (Generator, Coroutine, AsyncGenerator, ContextDecorator, AsyncContextDecorator)
    return isinstance(result, kinds)


def _cover_async(
    function: Decorated, new_block: Callable[[], AbstractAsyncContextManager[object]]
) -> Decorated:
    async def call(*arguments: object, **options: object) -> object:
        async with new_block():
            result = function(*arguments, **options)
            if not inspect.isawaitable(result):
                raise InvalidRequest(_NOT_COVERED.format(function))
            return await result

    async def generate(*arguments: object, **options: object) -> AsyncGenerator[object, object]:
        # This is `yield from`, which asynchronous generators lack.
        async with new_block():
            generator = function(*arguments, **options)
            step = generator.asend(None)
            while True:
                try:
                    value = await step
                except StopAsyncIteration:
                    return

                try:
                    sent = yield value
                    step = generator.asend(sent)
                except GeneratorExit:
                    await generator.aclose()
                    raise
                except BaseException as error:
                    step = generator.athrow(error)

    wrapper = generate if inspect.isasyncgenfunction(function) else call
    return wraps(function)(wrapper)
