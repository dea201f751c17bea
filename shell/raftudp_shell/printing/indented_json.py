"""Indents a JSON value for a terminal. Only the spaces between its tokens change."""

import json
import re
from typing import Final

from raftudp_shell.parsing.texts import text_of

DEPTH_MAXIMUM: Final = 20
"""The deepest nesting of a JSON value that is indented. A deeper value is printed unchanged,
because its lines would be mostly spaces.
"""
_INDENT: Final = "  "
_TOKEN: Final = r'"[^"\\]*(?:\\.[^"\\]*)*"|\{\s*\}|\[\s*\]|[{}\[\],:]|[^\s{}\[\],:"]+'  # noqa: S105  # of JSON


def indented_lines(value: bytes) -> list[str] | None:
    """Format a JSON object or array as indented lines. Returns None for any other value, and for
    nesting deeper than `DEPTH_MAXIMUM`.
    """
    text = text_of(value)
    try:
        # Only a check: to print the result would change numbers, escapes and duplicate keys.
        if not isinstance(json.loads(text, parse_int=str, parse_float=str), dict | list):
            return None
    except ValueError, RecursionError:
        return None

    lines = [""]
    depth = 0
    for token in re.findall(_TOKEN, text):
        if token in ("}", "]"):
            depth -= 1
            lines.append(_INDENT * depth)

        lines[-1] += ": " if token == ":" else token  # noqa: S105  # of JSON

        if token in ("{", "["):
            depth += 1
            if depth > DEPTH_MAXIMUM:
                return None
        if token in ("{", "[", ","):
            lines.append(_INDENT * depth)
    return lines
