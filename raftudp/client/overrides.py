"""Finds the methods that a subclass overrides, and calls them.

A subclass's `status`, `ask_diagnosis` or `ask_history` is used only if its signature and result
match those of the original. Some subclasses filter or cache the answers of servers, and expect
`explain` to use their methods. Others have a `status` with a meaning of its own.
The manual allows both.
"""

import inspect
from annotationlib import Format
from collections.abc import Awaitable, Callable, Mapping
from contextvars import ContextVar
from typing import Final, cast

_RUNNING: Final[ContextVar[tuple[tuple[int, str], ...]]] = ContextVar("overrides", default=())
"""The overridable methods that `call_override` is running in this context, as pairs of the client's
`id()` and the method name. This prevents endless recursion if a subclass's `status` calls
`explain`.
"""


def overrides_any(client: object, names: frozenset[str]) -> bool:
    """Whether the client itself, a subclass or a mixin replaces one of these methods."""
    for owner in (client, *type(client).__mro__):
        if owner is not client and owner.__module__.startswith("raftudp.client."):
            return False  # the original methods come before all further classes
        if not vars(owner).keys().isdisjoint(names):
            return True
    return False


async def call_override[T](
    client: object,
    default: Callable[..., Awaitable[T]],
    fits: Callable[[object], bool],
    *arguments: object,
    **options: object,
) -> T:
    """Call the client's method that has the same name as the function `default`. Fall back to
    `default` if the method does not accept the arguments, or `fits(result)` is false.
    """
    name = default.__name__
    this_call = (id(client), name)
    running = _RUNNING.get()

    if this_call not in running:
        _RUNNING.set((*running, this_call))
        try:
            method = getattr(client, name)
            if _takes(method, arguments, options):
                result = method(*arguments, **options)
                if inspect.isawaitable(result):
                    result = await result
                if fits(result):
                    return cast("T", result)
        finally:
            _RUNNING.set(running)

    return await default(client, *arguments, **options)


def _takes(
    method: Callable[..., object], arguments: tuple[object, ...], options: Mapping[str, object]
) -> bool:
    try:
        signature = inspect.signature(method, annotation_format=Format.FORWARDREF)
        signature.bind(*arguments, **options)
    except TypeError:  # also if it is no function
        return False
    return True
