"""Walks through JSON of any size: outer objects and lists member by member, the rest at once."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from typing import Any, Final

from raftudp_shell.key_files.text_window import TextWindow

_SPACE = re.compile(r"[ \t\n]*")
_BETWEEN_DOCUMENTS = re.compile(r"[\s\ufeff]*")  # joined files can each have a byte-order mark
_TOKEN_CHARACTERS: Final = len(r"\ud83d\ude00")
"""The decoder reports a token that was cut off at its beginning. This is the longest one."""


class Number(str):
    """A JSON number as it was written, so that 1.10 stays 1.10."""

    __slots__ = ()


_DECODER: Final = json.JSONDecoder(parse_int=Number, parse_float=Number)


def has_document(window: TextWindow) -> bool:
    """Go to the next JSON value of the file, if there is one."""
    return bool(next_character(window, _BETWEEN_DOCUMENTS))


def next_character(window: TextWindow, space: re.Pattern[str] = _SPACE) -> str:
    """Go to the next token, and return its first character; '' at the end of the file."""
    while True:
        window.fill()
        found = space.match(window.text, window.position)
        if found is None or found.end() == window.position:
            return window.text[window.position : window.position + 1]
        window.position = found.end()


def read_value(window: TextWindow) -> Any:
    """The whole value that begins here. Raises ValueError with the line, or RecursionError."""
    try:
        value, window.position = _DECODER.raw_decode(window.text, window.position)
    except json.JSONDecodeError as error:
        is_cut = error.pos + _TOKEN_CHARACTERS >= len(window.text) or "Unterminated" in error.msg
        if is_cut and not window.has_end:
            raise window.too_long() from None
        window.position = error.pos
        raise _not_json(window, error.msg) from None
    return value


def elements(window: TextWindow, closing: str = "]") -> Iterator[None]:
    """Stop at each element of the list that begins here. The caller reads it."""
    window.position += 1
    if next_character(window) != closing:
        yield
        while next_character(window) != closing:
            _skip(window, ",")
            yield
    window.position += 1


def field_names(window: TextWindow) -> Iterator[str]:
    """Stop at each value of the object that begins here, with its name. The caller reads it."""
    for _ in elements(window, "}"):
        if not window.text.startswith('"', window.position):
            raise _not_json(window, "Expecting property name enclosed in double quotes")
        name = read_value(window)
        _skip(window, ":")
        yield name


def _skip(window: TextWindow, delimiter: str) -> None:
    if next_character(window) != delimiter:
        raise _not_json(window, f"Expecting '{delimiter}' delimiter")
    window.position += 1
    next_character(window)


def _not_json(window: TextWindow, reason: str) -> ValueError:
    where = f"line {window.line()}, column {window.column()}"
    return ValueError(f"{where}: this is not JSON ({reason})")
