"""Creates named tuples cheaply, for code that runs for each request."""

from collections.abc import Iterable
from typing import Any, Final, Protocol, cast


class _Make(Protocol):
    def __call__[TupleT: tuple[Any, ...]](
        self, kind: type[TupleT], fields: Iterable[object], /
    ) -> TupleT: ...


make: Final = cast("_Make", tuple.__new__)
"""Create the named tuple `kind` from all of its fields, in order.

Calling the class takes two to four times as long, because its constructor is written in Python. But
`make` checks nothing, and supplies no defaults.
"""
