"""Reads `.properties` files by the rules of `java.util.Properties`."""

import re
from collections.abc import Callable, Iterator
from typing import IO, Final, cast

import javaproperties

from raftudp_shell.running.key_files.file_warnings import FileWarnings, reason_of, shown_name
from raftudp_shell.running.key_files.text_window import TextWindow

_QUOTED = re.compile(r"""'(?:.*'|[^']*)|"(?:.*"|[^"]*)""")
"""Matches a value that has quotes as in a `.env` file, or the first line of such a value."""
_QUOTES_STAY: Final = (
    "the quotes stay in the value, as in Java. If the file is in the format of .env, add"
    " --format env."
)
_OTHER_SYNTAX = re.compile(r"export|\[.*")
_IS_A_KEY: Final = (
    "this is a key, as in Java. If the file is in the format of .env, add --format env. The"
    " [section] lines of INI are not read."
)
_XML: Final = (
    'this looks like XML, which is not read. Convert it to JSON, such as {"NAME": "VALUE"}'
)
_INVALID_CODE: Final = "\\u needs four hexadecimal digits. Write \\\\ for a backslash"


class _Lines:
    """The lines of a window, as a file. The window stays at the start of the entry that is being
    read, which limits the size of that entry.
    """

    def __init__(self, window: TextWindow) -> None:
        self._window = window
        self._end = window.position

    def readline(self) -> str:
        """Return the next line with its end, or '' at the end of the file."""
        window = self._window
        start = self._end
        self._end = window.text.find("\n", start) + 1 or len(window.text)
        if window.is_too_long(self._end - window.position):
            raise window.too_long()
        return window.text[start : self._end]

    def end_entry(self) -> None:
        """Move the window past the lines that were read."""
        self._window.skip_and_fill(self._end)
        self._end = self._window.position


def read_properties(
    window: TextWindow,
    add: Callable[[bytes, bytes], None],
    warnings: FileWarnings,
    *,
    is_guessed: bool,
) -> None:
    """Parse a `.properties` file, and call `add` with each key and value. `is_guessed` means that
    only the file's name gave the format. Raises ValueError, with the line number.
    """
    if is_guessed and window.text.lstrip().startswith("<"):
        raise ValueError(_XML)

    for line, key, value in _entries(window):
        try:
            add(key.encode(), value.encode())
        except ValueError as error:
            raise ValueError(f"line {line}, key {shown_name(key)}: {reason_of(error)}") from None

        if is_guessed and _QUOTED.fullmatch(value):
            warnings.add(_QUOTES_STAY, key)
        if is_guessed and _OTHER_SYNTAX.fullmatch(key):
            warnings.add(_IS_A_KEY, key)


def _entries(window: TextWindow) -> Iterator[tuple[int, str, str]]:
    """Yield the line number, the key and the value of each entry."""
    lines = _Lines(window)
    try:
        for element in javaproperties.parse(cast("IO[str]", lines)):
            if isinstance(element, javaproperties.KeyValue):
                yield window.line(), element.key, element.value
            lines.end_entry()
    except javaproperties.InvalidUEscapeError:
        # The library's message quotes a part of the value, which may be a secret.
        raise ValueError(f"line {window.line()}: {_INVALID_CODE}") from None
