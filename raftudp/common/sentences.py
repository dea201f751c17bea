"""Names in the sentences of messages."""

from __future__ import annotations

from collections.abc import Iterable


def listed(names: Iterable[str], conjunction: str = "and") -> str:
    """Names in a sentence: `ss-0, ss-1 and ss-2`."""
    *others, last = names
    return f"{', '.join(others)} {conjunction} {last}" if others else last


class Names(tuple[str, ...]):
    """Names for a message. In a format, `{names}` lists them, and `{names:is|are}` is the form for
    one or several.
    """

    __slots__ = ()

    def __format__(self, forms: str) -> str:
        if forms:
            return forms.split("|")[len(self) != 1]
        return listed(self) if self else ""
