"""Notices a `with` statement whose `__exit__` was interrupted before its first line.

Python handles signals when a function begins, where no `try` can catch Ctrl-C. But a `with`
statement gets `__exit__` just before it calls `__enter__`, and drops it however the block ends.
A weak reference reports that.
"""

from __future__ import annotations

import sys
import threading
import weakref
from collections.abc import Callable
from functools import partial
from typing import Final, TypeVar, cast

Exit = TypeVar("Exit", bound=Callable[..., object])

_LATEST: Final = threading.local()
"""Its `exit` is a weak reference to the `__exit__` that this thread got last."""


class _GuardedExit:
    def __init__(self, function: Callable[..., object]) -> None:
        self._function = function

    def __get__(self, manager: object, _kind: type | None = None) -> Callable[..., object]:
        if manager is None:
            return self._function
        bound = partial(self._function, manager)  # Python would drop a method before its call
        _LATEST.exit = weakref.ref(bound)
        return bound


def guarded(function: Exit) -> Exit:
    """Decorates the `__exit__` of a class that uses `guard_exit`."""
    return cast("Exit", _GuardedExit(function))


def guard_exit(manager: object, clean_up: Callable[[], None]) -> object:
    """Call this in `__enter__`. `clean_up` runs at the end of the `with` statement, unless the
    result was dropped before. It does nothing for other callers of `__enter__`.
    """
    latest = vars(_LATEST).pop("exit", None)
    if latest is None or (bound := latest()) is None or bound.args[0] is not manager:
        return None
    statement = _caller(2)

    def dropped(_: object) -> None:
        # An ExitStack or the garbage collector can drop it too, while the block still runs.
        if _caller(1) == statement:
            clean_up()

    return weakref.ref(bound, dropped)


def _caller(depth: int) -> object:
    """Identifies a running call. Its frame would keep the user's variables alive."""
    try:
        frame = sys._getframe(depth + 1)
    except ValueError:  # for example while Python shuts down
        return object()
    return id(frame), frame.f_code
