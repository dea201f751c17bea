"""Formats lists of names for use in the sentences of messages."""

from collections.abc import Iterable


def listed(names: Iterable[str], conjunction: str = "and") -> str:
    """Names in a sentence: `ss-0, ss-1 and ss-2`."""
    *others, last = names
    return f"{', '.join(others)} {conjunction} {last}" if others else last


class Names(tuple[str, ...]):
    """A tuple of names for a message. In a format string, `{names}` lists the names, and
    `{names:is|are}` chooses the singular or plural form.
    """

    __slots__ = ()

    def __format__(self, forms: str) -> str:
        if forms:
            index = 0 if len(self) == 1 else 1
            return forms.split("|")[index]
        return listed(self) if self else ""
