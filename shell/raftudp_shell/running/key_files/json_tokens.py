"""Parses JSON of any size incrementally. Outer objects and lists are read member by member, and
each inner value is decoded whole.
"""

import json
import re
from collections.abc import Iterator
from copy import copy
from typing import Any, Final

from raftudp_shell.running.key_files.text_window import TextWindow

_SPACE = re.compile(r"[ \t\n]*")
_BETWEEN_DOCUMENTS = re.compile(r"[\s\ufeff]*")  # joined files can each have a byte-order mark
_COMMA = re.compile(r'[ \t\n]*,[ \t\n]*(?=["{])')
_PLAIN_NAME = re.compile(r'"([^"\\\x00-\x1f]*)": ?(?=\S)')
"""Matches a JSON field name without escape sequences, and its colon. This pattern and `_COMMA` are
the fast path for the usual text between two values.
"""
_TOKEN_CHARACTERS: Final = len(r"\ud83d\ude00")
"""The distance from the end of the buffered text within which a JSON error may only mean that the
rest has not been read yet. It is the length of an escaped surrogate pair. That is the longest token
for which the decoder, if the token is cut off, reports the error at the token's beginning.
"""


class Number(str):
    """A JSON number as it was written, so that 1.10 stays 1.10."""

    __slots__ = ()


_DECODER: Final = json.JSONDecoder(parse_int=Number, parse_float=Number)


def find_document(window: TextWindow) -> bool:
    """Advance to the next top-level JSON value. Returns False at the end of the file."""
    return bool(next_character(window, _BETWEEN_DOCUMENTS))


def documents(window: TextWindow) -> Iterator[str]:
    """Advance to each top-level JSON value, and yield its first character. The caller must read the
    value before it continues.
    """
    first = next_character(window, _BETWEEN_DOCUMENTS)
    while first:
        yield first
        if window.text.startswith("\n{", window.position):
            first = "{"
            window.skip_and_fill(window.position + 1)
        else:
            first = next_character(window, _BETWEEN_DOCUMENTS)
            if first not in '{["-0123456789tfn':
                raise _not_json(window, f"unexpected {first!r} after the end of the data")


def next_character(window: TextWindow, space: re.Pattern[str] = _SPACE) -> str:
    """Go to the next token, and return its first character; '' at the end of the file."""
    window.fill()
    while True:
        found = space.match(window.text, window.position)
        if found is None or found.end() == window.position:
            return window.text[window.position : window.position + 1]
        window.skip_and_fill(found.end())


def read_value(window: TextWindow) -> Any:
    """Decode the JSON value at the window's position, and advance past it. Raises ValueError with
    the line number if it is invalid, and RecursionError if it is nested too deeply.
    """
    try:
        value, end = _DECODER.raw_decode(window.text, window.position)
    except json.JSONDecodeError as error:
        is_cut = error.pos + _TOKEN_CHARACTERS >= len(window.text) or "Unterminated" in error.msg
        if is_cut and not window.has_end:
            raise window.too_long() from None
        raise _decoding_error(window, error) from None

    window.skip_to(end)
    return value


def elements(window: TextWindow, closing: str = "]") -> Iterator[None]:
    """Advance to each element of the list at the window's position, and yield there. The caller
    must read the element before it continues.
    """
    window.skip_to(window.position + 1)
    has_more = next_character(window) != closing
    while has_more:
        yield
        if comma := _COMMA.match(window.text, window.position):
            end = comma.end()
            del comma  # a match keeps the whole text in memory
            window.skip_and_fill(end)
        else:
            has_more = next_character(window) != closing
            if has_more:
                _skip_comma(window, closing)

    window.skip_to(window.position + 1)


def field_names(window: TextWindow) -> Iterator[str]:
    """Yield each field name of the object at the window's position. The caller must read the
    field's value before it continues.
    """
    for _ in elements(window, "}"):
        if plain := _PLAIN_NAME.match(window.text, window.position):
            name = plain[1]
            end = plain.end()
            del plain  # a match keeps the whole text in memory
            window.skip_and_fill(end)
        elif window.text.startswith('"', window.position):
            name = read_value(window)
            _skip(window, ":")
        else:
            raise _not_json(window, "Expecting property name enclosed in double quotes")
        yield name


def _skip(window: TextWindow, delimiter: str) -> None:
    if next_character(window) != delimiter:
        raise _not_json(window, f"Expecting '{delimiter}' delimiter")
    window.skip_to(window.position + 1)
    next_character(window)


def _skip_comma(window: TextWindow, closing: str) -> None:
    at_comma = copy(window)  # the spaces after it may be longer than the window
    _skip(window, ",")
    if window.text.startswith(closing, window.position):
        raise _last_comma(at_comma, closing)


def _decoding_error(window: TextWindow, error: json.JSONDecodeError) -> ValueError:
    """The error for invalid JSON."""
    window.skip_to(error.pos)
    if "trailing comma" in error.msg:
        closing = "}" if "object" in error.msg else "]"
        return _last_comma(window, closing)
    return _not_json(window, error.msg)


def _last_comma(window: TextWindow, closing: str) -> ValueError:
    return _not_json(window, f"remove this comma before '{closing}'")


def _not_json(window: TextWindow, reason: str) -> ValueError:
    if window.text.startswith(("//", "/*", "#"), window.position):
        reason = "remove this comment"
    where = f"line {window.line()}, column {window.column()}"
    return ValueError(f"{where}: this is not JSON ({reason})")
