"""Reads the formats that are JSON: `jsonl`, `json`, `consul` and `etcd`."""

from __future__ import annotations

import json
from base64 import b64decode
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any, Final

from raftudp.client.inspection.json_fields import bytes_from_json
from raftudp_shell.key_files.file_warnings import FileWarnings, shown_name
from raftudp_shell.key_files.json_tokens import (
    Number,
    elements,
    field_names,
    has_document,
    next_character,
    read_value,
)
from raftudp_shell.key_files.text_window import TextWindow
from raftudp_shell.texts import bytes_of, text_of

ESCAPED_KEY: Final = r'"\u006bey"'
"""The JSON text "key" in another spelling, which shows that it is not the field of an entry."""
_KNOWN_FIELDS: Final = frozenset(
    ("key", "Key", "value", "flags", "Flags", "lease", "create_revision", "mod_revision")
) | {"header", "kvs", "more"}
"""The fields of an outer object that can have a meaning."""
_INCOMPLETE: Final = (
    'etcd left out keys when it wrote this file ("more": true). To get all keys, run'
    " `etcdctl get` without --limit."
)
_OTHER_FIELDS: Final = 'not imported: only the fields "key" and "value" are read.'
_AS_KEYS: Final = " To import each field as a key, add --format json."
_FLAGS: Final = "the flags of Consul are not stored."
_LEASE: Final = "the key has a lease in etcd. Here it stays until you delete it."


def read_json(
    window: TextWindow,
    name: str | None,
    add: Callable[[bytes, bytes], None],
    warnings: FileWarnings,
) -> bool:
    """Call `add` with each key and value. Without a `name`, the beginning shows the format.

    Returns True for a file of etcd that has keys but no values. Raises ValueError with the line.
    """
    count, has_values = 0, False
    fields: dict[str, None] = {}
    """Those of all entries of the format jsonl."""
    try:
        name = name or _format_of(window.text)
        while has_document(window):
            for line, entry in _entries(name, window, warnings):
                try:
                    add(*_pair(name, entry))
                except ValueError as error:
                    raise ValueError(f"{_place(line, name, entry)}: {_reason(error)}") from None
                count, has_values = count + 1, has_values or name != "etcd" or "value" in entry
                if name == "jsonl":
                    fields.update(dict.fromkeys(entry))
                elif name != "json":
                    _warn_of_unused(name, entry, warnings)
    except RecursionError:
        raise ValueError("the JSON is nested too deeply") from None
    for field in fields:
        if field not in ("key", "value"):
            warnings.add(_OTHER_FIELDS + (_AS_KEYS if count == 1 else ""), field)
    return bool(count) and not has_values


def _first_document(text: str) -> tuple[object, bool]:
    """As much of the first document as shows the format, and whether another one follows."""
    window = TextWindow([text])
    fields: dict[str, object] = {}
    is_list = has_document(window) and next_character(window) == "["
    with suppress(ValueError):  # the text is cut off, or the reader will report the fault
        if is_list:
            return next(([read_value(window)] for _ in elements(window)), []), False
        for field in field_names(window):
            if field == "kvs" and next_character(window) == "[":
                fields[field] = []
                if isinstance(fields.get("header"), dict):
                    break
                for _ in elements(window):
                    read_value(window)
            else:
                fields[field if field in _KNOWN_FIELDS else ""] = read_value(window)
        return fields, has_document(window)
    return ([] if is_list else fields), False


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
        case {"key": _, "value": _, **others} if not others and ESCAPED_KEY not in text:
            return "jsonl"
        case {"key": _, "value": _} if "\n" not in text.strip():
            return "jsonl"
        case _:
            return "jsonl" if has_more else "json"


def _entries(name: str, window: TextWindow, warnings: FileWarnings) -> Iterator[tuple[int, Any]]:
    """The line and the JSON of each key in the document that begins here."""
    match name, next_character(window):
        case "json", "{":
            for field in field_names(window):
                yield window.line(), (field, read_value(window))
        case "json", _:
            raise ValueError('the format json is one object, such as {"NAME": "VALUE"}')
        case "etcd", "{":
            yield from _etcd_entries(window, warnings)
        case _, "[":
            yield from _listed_entries(window)
        case _:
            yield window.line(), read_value(window)


def _listed_entries(window: TextWindow) -> Iterator[tuple[int, Any]]:
    return ((window.line(), read_value(window)) for _ in elements(window))


def _etcd_entries(window: TextWindow, warnings: FileWarnings) -> Iterator[tuple[int, Any]]:
    """The object is an answer of etcd, or one of its entries."""
    line, has_list = window.line(), False
    fields: dict[str, object] = {}
    for field in field_names(window):
        if field == "kvs" and next_character(window) == "[":
            has_list = True
            yield from _listed_entries(window)
        else:
            fields[field if field in _KNOWN_FIELDS else ""] = read_value(window)
    if fields.get("more"):
        warnings.add(_INCOMPLETE)
    if not has_list and "header" not in fields:
        yield line, fields


def _pair(name: str, entry: Any) -> tuple[bytes, bytes]:
    match name, entry:
        case "json", (key, value):
            return bytes_of(key), _value(value)
        case "jsonl", {"key": key, "value": value}:
            return bytes_from_json(key), _value(value)
        # `consul kv export` writes the first form, and Consul's HTTP API the second.
        case "consul", {"key": str(key), "value": value} | {"Key": str(key), "Value": value}:
            return bytes_of(key), _from_base64(value or "", "value", name)
        case "etcd", {"key": key}:  # etcd leaves out an empty value
            value = entry.get("value", "")
            return _from_base64(key, "key", name), _from_base64(value, "value", name)
        case _:
            raise ValueError('an object with "key" and "value" is expected')


def _from_base64(text: Any, field: str, name: str) -> bytes:
    try:
        return b64decode(text, validate=True)
    except (ValueError, TypeError):
        raise ValueError(
            f"the {field} is not base64, as the format {name} requires. If the entries are text,"
            " add --format jsonl"
        ) from None


def _value(value: object) -> bytes:
    if value is None:
        raise ValueError('the value is null; write "" for an empty one, or remove the entry')
    if isinstance(value, str) or (isinstance(value, dict) and value.keys() == {"base64"}):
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
    """Name a key that has flags in Consul, or a lease in etcd. Revisions mean nothing here."""
    fields, reason = (("flags", "Flags"), _FLAGS) if name == "consul" else (("lease",), _LEASE)
    if any(entry.get(field, "0") != "0" for field in fields):
        warnings.add(reason, _key_of(name, entry))


# -- errors ---------------------------------------------------------------------------------------


def _reason(error: ValueError) -> str:
    if isinstance(error, UnicodeEncodeError):
        return f"{error.object[error.start]!a} is only half of a character; remove it"
    return str(error)


def _place(line: int, name: str, entry: Any) -> str:
    """The line of an entry, and its key if it has one."""
    key = _key_of(name, entry)
    return f"line {line}" if key is None else f"line {line}, key {shown_name(key)}"


def _key_of(name: str, entry: Any) -> str | None:
    match name, entry:
        case ("json", (str(key), _)) | (_, {"key": str(key)} | {"Key": str(key)}):
            if name == "etcd":
                with suppress(ValueError):
                    return text_of(b64decode(key, validate=True))
            return key
        case _:
            return None
