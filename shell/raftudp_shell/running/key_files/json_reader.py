"""Reads the formats that are JSON: `jsonl`, `json`, `consul` and `etcd`."""

import json
import re
from binascii import a2b_base64
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import suppress
from itertools import islice
from typing import Any, Final

from raftudp.client.inspection.json_fields import bytes_from_json
from raftudp_shell.parsing.texts import bytes_of, text_of
from raftudp_shell.running.key_files.file_warnings import FileWarnings, reason_of, shown_name
from raftudp_shell.running.key_files.json_tokens import (
    Number,
    documents,
    elements,
    field_names,
    has_document,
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
_KNOWN_FIELDS: Final = frozenset(
    ("key", "Key", "value", "flags", "Flags", "lease", "create_revision", "mod_revision")
) | {"header", "kvs", "more", EXPIRES}
"""The field names of a top-level JSON object that the reader uses to detect the format or to read
an entry.
"""
_ENTRY_FIELDS: Final = ("key", "value")
_ETCD_ENTRY = re.compile(r'\{\s*"(?:key|create_revision)"[^{}\[]*\}')
"""Matches the JSON object of a single key as etcd usually writes it. Unlike a whole response of
etcd, it contains no list, and so is decoded in one step.
"""
_ENTRY_START = re.compile(r'\{\s*"(?:key|value)"')
_FORMAT_FIELD = re.compile(r'"(?:[kK]ey|header)"')
"""Matches a field name that suggests the format jsonl, consul or etcd. A large object in a text
without such a name is taken for the format json.
"""
_MEMBERS_READ_AHEAD: Final = 1_000
_INCOMPLETE: Final = (
    'etcd left out keys when it wrote this file ("more": true). To get all keys, run'
    " `etcdctl get` without --limit."
)
_OTHER_FIELDS: Final = 'not imported: only the fields "key" and "value" are read.'
_AS_KEYS: Final = " To import each field as a key, add --format json."
_FLAGS: Final = "the flags of Consul are not stored."
_LEASE: Final = "the key has a lease in etcd. Here it never expires."


def read_json(
    window: TextWindow,
    name: str | None,
    add: Callable[[bytes, bytes], None],
    on_expiring: Callable[[bytes], None],
    warnings: FileWarnings,
) -> bool:
    """Parse a file in the JSON format `name`, and call `add` with each key and value. If `name` is
    None, the format is detected from the beginning of the file. `on_expiring` is called with each
    key that is marked with `EXPIRES`.

    Returns True for a file of etcd that has keys but no values. Raises ValueError, usually with the
    line number, if the file is invalid.
    """
    count = 0
    has_values = False
    fields: dict[str, None] = {}
    """An ordered set of the field names of those jsonl entries that have more fields than key and
    value. The extra fields get a warning.
    """

    try:
        is_guessed = name is None
        name = name or _format_of(window.text)
        entries = _entries(name, window, warnings, is_guessed=is_guessed)
        for line, entry in entries:
            try:
                key, value = _pair(name, entry)
                add(key, value)
            except ValueError as error:
                # A missing bracket makes an entry look wrong. The syntax after it shows the cause.
                deque(islice(entries, _MEMBERS_READ_AHEAD), maxlen=0)
                raise ValueError(f"{_place(line, name, entry)}: {reason_of(error)}") from None

            count += 1
            has_values = has_values or name != "etcd" or "value" in entry
            if name == "jsonl":
                if entry.get(EXPIRES) is True:
                    on_expiring(key)
                    del entry[EXPIRES]
                if len(entry) > len(_ENTRY_FIELDS):
                    fields.update(dict.fromkeys(entry))
            elif name != "json":
                _warn_of_unused(name, entry, warnings)
    except RecursionError:
        raise ValueError("the JSON is nested too deeply") from None

    for field in fields:
        if field not in _ENTRY_FIELDS:
            warnings.add(_OTHER_FIELDS + (_AS_KEYS if count == 1 else ""), field)
    return bool(count) and not has_values


def _first_document(text: str) -> tuple[object, bool]:
    """Parse enough of the first JSON document to detect the file's format. Returns that part, and
    whether a second document was seen.
    """
    window = TextWindow.of_whole(text)
    fields: dict[str, object] = {}
    is_list = has_document(window) and next_character(window) == "["
    with suppress(ValueError):  # the text is cut off, or the reader will report the fault
        if is_list:
            return next(([read_value(window)] for _ in elements(window)), []), False
        for number, field in enumerate(field_names(window)):
            if number == _MEMBERS_READ_AHEAD and not _FORMAT_FIELD.search(text):
                return {}, False
            if field == "kvs" and next_character(window) == "[":
                fields[field] = []
                if isinstance(fields.get("header"), dict) or _is_long_list(window):
                    return {"header": {}, "kvs": []}, False
            else:
                fields[field if field in _KNOWN_FIELDS else ""] = read_value(window)
        return fields, has_document(window)
    return ([] if is_list else fields), False


def _is_long_list(window: TextWindow) -> bool:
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


def _format_of(text: str) -> str:
    first, has_more = _first_document(text)
    listed = first if isinstance(first, list) else [first]
    match listed[0] if listed else None:
        case {"key": str(), "flags": Number(), "value": _} | {"Key": str(), "Flags": Number()}:
            return "consul"
        # In a single object, a text as "flags" is one of three keys of the format json.
        case {"key": _, "flags": _, "value": _} if listed is first or has_more:
            return "consul"
        case {"key": str(), "create_revision": _, "mod_revision": _}:
            return "etcd"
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
            return "consul"
        case {"header": dict(), "kvs": list()} | {"header": {"cluster_id": _, "revision": _}}:
            return "etcd"
        case {"key": _, "value": _, **others} if _is_only_mark(others) and ESCAPED_KEY not in text:
            return "jsonl"
        case {"key": _, "value": _} if "\n" not in text.strip():
            return "jsonl"
        case _:
            return "jsonl" if has_more else "json"


def _is_only_mark(fields: dict[object, object]) -> bool:
    """Whether the fields are at most the mark of a key that expires."""
    return fields in ({}, {EXPIRES: True})


def _entries(
    name: str, window: TextWindow, warnings: FileWarnings, *, is_guessed: bool
) -> Iterator[tuple[int, Any]]:
    """Yield the line number and the decoded JSON of each entry of a file in the format `name`."""
    for number, first in enumerate(documents(window)):
        if name == "json":
            if number and is_guessed and _ENTRY_START.match(window.text, window.position):
                raise ValueError(
                    f"line {window.line()}: more JSON follows after the end of the object. Remove"
                    " it, or add --format json to import the fields of all objects"
                )
            if first != "{":
                if first != "[":
                    read_value(window)  # it may be no JSON at all
                raise ValueError('the format json is one object, such as {"NAME": "VALUE"}')
            for field in field_names(window):
                yield window.line(), (field, read_value(window))
        elif first == "[":
            yield from _listed_entries(window)
        elif (
            name == "etcd" and first == "{" and not _ETCD_ENTRY.match(window.text, window.position)
        ):
            yield from _etcd_entries(window, warnings, needs_header=is_guessed and not number)
        else:
            yield window.line(), read_value(window)


def _listed_entries(window: TextWindow) -> Iterator[tuple[int, Any]]:
    return ((window.line(), read_value(window)) for _ in elements(window))


def _etcd_entries(
    window: TextWindow, warnings: FileWarnings, *, needs_header: bool
) -> Iterator[tuple[int, Any]]:
    """Yield the line number and JSON of each etcd entry in the object at the current position.

    The object is either a whole response of etcd with a `kvs` list, or a single entry.
    """
    line = window.line()
    has_list = False
    fields: dict[str, object] = {}
    for field in field_names(window):
        if field == "kvs" and next_character(window) == "[":
            has_list = True
            yield from _listed_entries(window)
        else:
            fields[field if field in _KNOWN_FIELDS else ""] = read_value(window)

    if fields.get("more"):
        warnings.add(_INCOMPLETE)
    if has_list and needs_header and "header" not in fields:
        raise ValueError(
            'the list "kvs" is too long for one value, and the "header" of etcd is missing. If the'
            " list has entries of etcd, add --format etcd"
        )
    if not has_list and "header" not in fields:
        yield line, fields


def _pair(name: str, entry: Any) -> tuple[bytes, bytes]:
    # Without `match`, whose patterns for dictionaries cost as much as the decoding of an entry.
    if name == "json":
        return bytes_of(entry[0]), _value(entry[1])
    if isinstance(entry, dict):
        if name == "jsonl" and "key" in entry and "value" in entry:
            key = entry["key"]
            key_bytes = key.encode() if isinstance(key, str) else bytes_from_json(key)
            return key_bytes, _value(entry["value"])
        if name == "etcd" and "key" in entry:
            value = entry.get("value", "")  # etcd leaves out an empty value
            return _from_base64(entry["key"], "key", name), _from_base64(value, "value", name)
        if name == "consul":
            # `consul kv export` writes the first form, and Consul's HTTP API the second.
            for key, value in (("key", "value"), ("Key", "Value")):
                if isinstance(entry.get(key), str) and value in entry:
                    return bytes_of(entry[key]), _from_base64(entry[value] or "", "value", name)
    raise ValueError('an object with "key" and "value" is expected')


def _from_base64(text: Any, field: str, name: str) -> bytes:
    try:
        return a2b_base64(text, strict_mode=True)
    except ValueError, TypeError:
        raise ValueError(
            f"the {field} is not base64, as the format {name} requires. If the entries are text,"
            " add --format jsonl"
        ) from None


def _value(value: object) -> bytes:
    if isinstance(value, str):
        return value.encode()
    if value is None:
        raise ValueError('the value is null; write "" for an empty one, or remove the entry')
    if isinstance(value, dict) and value.keys() == {"base64"}:
        return bytes_from_json(value)
    return _json_text(value).encode()


def _json_text(value: object) -> str:
    match value:
        case Number():
            return value
        case list():
            return f"[{','.join(map(_json_text, value))}]"
        case dict():
            fields = (f"{_json_text(name)}:{_json_text(each)}" for name, each in value.items())
            return f"{{{','.join(fields)}}}"
        case _:
            return json.dumps(value, ensure_ascii=False)


def _warn_of_unused(name: str, entry: Any, warnings: FileWarnings) -> None:
    """Add a warning if an entry has Consul flags or an etcd lease, which are not imported.
    Revisions are dropped without a warning.
    """
    fields, reason = (("flags", "Flags"), _FLAGS) if name == "consul" else (("lease",), _LEASE)
    for field in fields:
        if entry.get(field, "0") != "0":
            warnings.add(reason, _key_of(name, entry))
            return


# -- errors ---------------------------------------------------------------------------------------


def _place(line: int, name: str, entry: Any) -> str:
    """Describe an entry's position for an error: its line number, and its key if it has one."""
    key = _key_of(name, entry)
    return f"line {line}" if key is None else f"line {line}, key {shown_name(key)}"


def _key_of(name: str, entry: Any) -> str | None:
    match name, entry:
        case ("json", (str(key), _)) | (_, {"key": str(key)} | {"Key": str(key)}):
            if name == "etcd":
                with suppress(ValueError):
                    return text_of(a2b_base64(key, strict_mode=True))
            return key
        case _:
            return None
