"""Detects which of the JSON formats a file has, from its beginning."""

import re
from contextlib import suppress
from typing import Final, NamedTuple

from raftudp_shell.running.key_files.format_names import FileFormat
from raftudp_shell.running.key_files.json_tokens import (
    Number,
    elements,
    field_names,
    find_document,
    next_character,
    read_value,
)
from raftudp_shell.running.key_files.text_window import TextWindow

ESCAPED_KEY: Final = r'"\u006bey"'
"""The JSON string "key", spelt with an escape sequence. `export` uses it so that a json file with
the two keys `key` and `value` is not mistaken for a jsonl entry.
"""
EXPIRES: Final = "expires"
"""The field of a jsonl entry that is `true` if the key had a lease or a time to live."""
KNOWN_FIELDS: Final = frozenset(
    ("key", "Key", "value", "flags", "Flags", "lease", "create_revision", "mod_revision")
) | {"header", "kvs", "more", EXPIRES}
"""The field names of a top-level JSON object that show the format or belong to an entry."""
MEMBERS_READ_AHEAD: Final = 1_000
_FORMAT_FIELD = re.compile(r'"(?:[kK]ey|header)"')
"""Matches a field name that suggests the format jsonl, consul or etcd. A large object in a text
without such a name is taken for the format json.
"""


class _Beginning(NamedTuple):
    document: object
    """As much of the first JSON document as is needed to detect the format."""
    has_more: bool = False
    """Whether a second document was seen."""


def detect_format(text: str) -> FileFormat:
    """Return the format of a file that begins with `text`. Raises ValueError if the text could have
    either of two.
    """
    first, has_more = _beginning_of(text)
    listed = first if isinstance(first, list) else [first]
    first_entry = listed[0] if listed else None
    match first_entry:
        case {"key": str(), "flags": Number(), "value": _} | {"Key": str(), "Flags": Number()}:
            return FileFormat.CONSUL
        # In a single object, a text as "flags" is one of three keys of the format json.
        case {"key": _, "flags": _, "value": _} if listed is first or has_more:
            return FileFormat.CONSUL
        case {"key": str(), "create_revision": _, "mod_revision": _}:
            return FileFormat.ETCD
        case _:
            pass

    match first:
        case [{"key": _, "value": _}, *_]:
            # Consul's values are base64, and those of another list may only look like it.
            raise ValueError(
                'it is not clear whether the values of this list are base64, because "flags" is'
                " missing. If they are, add --format consul. If they are text, add --format jsonl"
            )
        case list():
            return FileFormat.CONSUL
        case {"header": dict(), "kvs": list()} | {"header": {"cluster_id": _, "revision": _}}:
            return FileFormat.ETCD
        case {"key": _, "value": _, **others} if _is_only_mark(others) and ESCAPED_KEY not in text:
            return FileFormat.JSON_LINES
        case {"key": _, "value": _} if "\n" not in text.strip():
            return FileFormat.JSON_LINES
        case _:
            return FileFormat.JSON_LINES if has_more else FileFormat.JSON


def _beginning_of(text: str) -> _Beginning:
    window = TextWindow.of_whole(text)
    if find_document(window) and next_character(window) == "[":
        return _beginning_of_list(window)
    return _beginning_of_object(window)


def _beginning_of_list(window: TextWindow) -> _Beginning:
    with suppress(ValueError):  # the text is cut off, or the reader will report the fault
        for _ in elements(window):
            return _Beginning([read_value(window)])
    return _Beginning([])


def _beginning_of_object(window: TextWindow) -> _Beginning:
    fields: dict[str | None, object] = {}  # None stands for all unknown names
    with suppress(ValueError):  # as for a list
        for number, field in enumerate(field_names(window)):
            if number == MEMBERS_READ_AHEAD and not _FORMAT_FIELD.search(window.text):
                return _Beginning({})

            if field == "kvs" and next_character(window) == "[":
                fields[field] = []
                if isinstance(fields.get("header"), dict) or _read_past_long_list(window):
                    return _Beginning({"header": {}, "kvs": []})
            else:
                known_name = field if field in KNOWN_FIELDS else None
                fields[known_name] = read_value(window)
        return _Beginning(fields, has_more=find_document(window))
    return _Beginning(fields)


def _read_past_long_list(window: TextWindow) -> bool:
    """Read past the JSON list at the current position, and return whether it exceeds the size limit
    for one imported entry.

    If the list can't be parsed, the result is True if the buffered text from its start on exceeds
    that limit. Otherwise ValueError is raised.
    """
    start = window.position
    try:
        for _ in elements(window):
            read_value(window)
    except ValueError:
        # A short list may be cut off too, if it begins near the end of the text.
        if window.is_too_long(len(window.text) - start):
            return True
        raise
    return window.is_too_long(window.position - start)


def _is_only_mark(fields: dict[object, object]) -> bool:
    """Whether the fields are at most the mark of a key that expires."""
    return fields in ({}, {EXPIRES: True})
