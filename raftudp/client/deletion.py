"""Defines `raftudp.DELETE`, which a callback of `update` returns to delete the key."""

import inspect
import warnings
from collections.abc import Callable
from enum import Enum
from functools import partial
from typing import Final


class Deletion(Enum):
    """The type of `raftudp.DELETE`, which a callback of `update` returns to delete the key."""

    DELETE = "DELETE"


DELETE: Final = Deletion.DELETE


def warn_of_none(function: Callable[..., object]) -> None:
    """Warn that the function of `update` returned None. The warning points at the function's
    definition, because `update` has no caller on the stack if it runs in its own task.
    """
    text = (
        "the function of `update` returned None, which deletes the key. Return raftudp.DELETE to"
        " delete it, or the value to keep it"
    )

    while isinstance(function, partial):
        function = function.func
    for one in (inspect.unwrap(getattr(function, "__func__", function)), type(function).__call__):
        if inspect.isfunction(one):
            file = one.__code__.co_filename
            line = one.__code__.co_firstlineno
            shown = one.__globals__.setdefault("__warningregistry__", {})
            warnings.warn_explicit(text, FutureWarning, file, line, one.__module__ or file, shown)
            return
    warnings.warn(text, FutureWarning, stacklevel=2)  # a built-in function has no source
