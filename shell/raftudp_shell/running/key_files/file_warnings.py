"""Collects the warnings of an import or export, so that a large file gives only a few lines."""

from collections import Counter
from typing import Final, NamedTuple

from raftudp_shell.parsing.texts import visible

EXAMPLES: Final = 3
"""Maximum number of keys or fields that one warning names."""
NAME_CHARACTERS_SHOWN: Final = 60


class KeyFile(NamedTuple):
    """The result of reading a file for `import`, apart from its keys and values."""

    warnings: list[str]
    lacks_values: bool = False
    """Whether the file is in etcd's format and has keys but no values, like the output of
    `etcdctl get --keys-only`.
    """


class FileWarnings:
    """Collects warnings as one line for each reason, with the first keys or fields that
    it affects.
    """

    def __init__(self, examples: int = EXAMPLES) -> None:
        self._examples = examples
        self._counts: Counter[str] = Counter()
        self._places: dict[str, list[str]] = {}

    def add(self, reason: str, name: str | None = None) -> None:
        """Add a warning about the key or field `name`, or about the whole file if `name` is
        None.
        """
        places = self._places.setdefault(reason, [])
        if name is not None:
            self._counts[reason] += 1
            if len(places) < self._examples:
                places.append(shown_name(name))

    def lines(self, label: str = "Warning: ") -> list[str]:
        """The warnings, each after `label`, in the order in which they first occurred."""
        lines = []
        for reason, places in self._places.items():
            names = ", ".join(places)
            others = self._counts[reason] - len(places)
            if others:
                names += f" and {others:,} more"

            warning = f"{names}: {reason}" if names else reason
            lines.append(label + warning)
        return lines


def shown_name(name: str) -> str:
    """A key or field for a message: in quotes, and shortened if it is long."""
    rest = "…" if len(name) > NAME_CHARACTERS_SHOWN else ""
    return f"'{visible(name[:NAME_CHARACTERS_SHOWN])}{rest}'"


def reason_of(error: ValueError) -> str:
    """Why an entry of a file was refused, for a message."""
    if isinstance(error, UnicodeEncodeError):
        return f"{error.object[error.start]!a} is only half of a character; remove it"
    return str(error)
