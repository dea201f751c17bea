"""Lets the blocking client run the coroutines that both clients share."""

from collections.abc import Awaitable, Callable, Coroutine
from typing import Any

type MaybeAsync[T] = Callable[..., Awaitable[T] | T]
"""A function that blocks or is a coroutine function, depending on the client. See `awaited`."""


async def awaited[T](result: Awaitable[T] | T) -> T:
    """Return the result of a method of either client, awaiting it if it is awaitable."""
    return await result if isinstance(result, Awaitable) else result


class StoppedIteration(RuntimeError):
    """Carries the StopIteration of a user's function, which can't leave a coroutine."""


def run_blocking[**P, T](
    function: Callable[P, Coroutine[Any, Any, T]], /, *arguments: P.args, **options: P.kwargs
) -> T:
    """Run a coroutine function for a `Client`. Its requests block, so it never suspends.

    The coroutine is created here, just before it starts. If Ctrl-C came between the two, Python
    would warn that it was never awaited.
    """
    try:
        function(*arguments, **options).send(None)
    except StopIteration as end:
        result: T = end.value
        return result
    except StoppedIteration as carrier:
        raise carrier.args[0] from None
    raise AssertionError("only the calls of an `AsyncClient` suspend")


def blocking[T](call: Coroutine[Any, Any, T]) -> T:
    """Like `run_blocking`, for a coroutine that exists already."""
    return run_blocking(lambda: call)
