"""Formats keys for log lines: always as text, and only as many in a line as a log collector takes
without cutting it.
"""

import json
from collections.abc import Mapping, Sequence
from typing import Final

LISTED_BYTES_MAXIMUM: Final = 3_584
"""The size in JSON up to which one line lists keys or prefixes. With its other fields, the line
then has about 4 KiB, which a pipe takes in one piece. rsyslog cuts at 8 KiB, and journald at 48.
"""
_SEPARATOR_BYTES: Final = len(", ")

type LineFields = dict[str, object]


def key_text(key: bytes) -> str:
    r"""A key as text. A byte that is not UTF-8 becomes `\xNN`. So does a backslash before an `x`,
    so that different keys have different texts.
    """
    return key.replace(b"\\x", b"\\x5cx").decode(errors="backslashreplace")


def split_lists(lists: Mapping[str, Sequence[str]]) -> list[LineFields]:
    """Spread fields that are lists of texts over as many lines as `LISTED_BYTES_MAXIMUM` requires.
    Each line has all of these fields. A text is never cut, so a longer one gets a line of its own.
    """
    line: dict[str, list[str]] = {name: [] for name in lists}
    lines: list[LineFields] = []
    used_bytes = 0

    for name, texts in lists.items():
        for text in texts:
            size_bytes = len(json.dumps(text)) + _SEPARATOR_BYTES
            if used_bytes and used_bytes + size_bytes > LISTED_BYTES_MAXIMUM:
                lines.append(dict(line))
                line = {each: [] for each in lists}
                used_bytes = 0
            line[name].append(text)
            used_bytes += size_bytes

    lines.append(dict(line))
    return lines


def numbered(lines: list[LineFields]) -> list[LineFields]:
    """Add the fields `part` and `parts` to the lines of one event, if there are several."""
    if len(lines) == 1:
        return lines
    return [line | {"part": part, "parts": len(lines)} for part, line in enumerate(lines, 1)]
