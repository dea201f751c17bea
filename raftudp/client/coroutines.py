"""Lets the blocking client run the coroutines that both clients share."""

from collections.abc import Coroutine
from typing import Any, TypeVar

T = TypeVar("T")


def blocking(call: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine of a `Client`. Its requests block, so it never suspends."""
    try:
        call.send(None)
    except StopIteration as end:
        result: T = end.value
        return result
    raise AssertionError("only the calls of an `AsyncClient` suspend")
