"""Reads the formats that are JSON: `jsonl`, `json`, `consul` and `etcd`."""

from __future__ import annotations

import json
import re
from base64 import b64decode
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any, Final, NamedTuple

from raftudp.client.inspection.json_fields import bytes_from_json
from raftudp_shell.key_files.file_warnings import FileWarnings, shown_name
from raftudp_shell.texts import bytes_of, text_of

ESCAPED_KEY: Final = r'"\u006bey"'
"""The JSON text "key" in another spelling, which shows that it is not the field of an entry."""
_SPACE = re.compile(r"[\s\ufeff]*")  # joined files can each have a byte-order mark
_SEPARATOR = re.compile(r"[\s,:]*")
_INCOMPLETE: Final = (
    'etcd left out keys when it wrote this file ("more": true). To get all keys, run'
    " `etcdctl get` without --limit."
)
_OTHER_FIELDS: Final = 'not imported: only the fields "key" and "value" are read.'
_AS_KEYS: Final = " To import each field as a key, add --format json."
_FLAGS: Final = "the flags of Consul are not stored."
_LEASE: Final = "the key has a lease in etcd. Here it stays until you delete it."


class _Number(str):
    """A JSON number as it was written, so that 1.10 stays 1.10."""

    __slots__ = ()


_DECODER: Final = json.JSONDecoder(parse_int=_Number, parse_float=_Number)


class _Entry(NamedTuple):
    """The JSON of one key with its value, and its place."""

    content: Any
    document_start: int
    path: tuple[str | int, ...]
    """The fields and list positions that lead to it in its document."""


def read_json(
    text: str, name: str | None, add: Callable[[bytes, bytes], None], warnings: FileWarnings
) -> bool:
    """Call `add` with each key and value. Without a `name`, the contents show the format.

    Returns True for a file of etcd that has keys but no values. Raises ValueError with the line.
    """
    try:
        documents = dict(_documents(text))
        name = name or _format_of([*documents.values()], text)
        entries = [each for pair in documents.items() for each in _entries(name, *pair)]
        for entry in entries:
            try:
                add(*_pair(name, entry.content))
            except ValueError as error:
                raise ValueError(f"{_place(text, name, entry)}: {_reason(error)}") from None
    except json.JSONDecodeError as error:
        where = f"line {error.lineno}, column {error.colno}"
        raise ValueError(f"{where}: this is not JSON ({error.msg})") from None
    except RecursionError:
        raise ValueError("the JSON is nested too deeply") from None
    _warn_of_unused(name, [entry.content for entry in entries], warnings)
    if name != "etcd":
        return False
    if any(isinstance(one, dict) and one.get("more") for one in documents.values()):
        warnings.add(_INCOMPLETE)
    return bool(entries) and not any("value" in entry.content for entry in entries)


def _documents(text: str) -> Iterator[tuple[int, object]]:
    """Each JSON value in the text, after its position."""
    end = 0
    while (space := _SPACE.match(text, end)) and space.end() < len(text):
        document, end = _DECODER.raw_decode(text, space.end())
        yield space.end(), document


def _format_of(documents: list[object], text: str) -> str:
    first = documents[0] if documents else {}
    listed = first if isinstance(first, list) else [first]
    match listed[0] if listed else None:
        case {"key": str(), "flags": _Number(), "value": _} | {"Key": str(), "Flags": _Number()}:
            return "consul"
        # In a single object, a text as "flags" is one of three keys of the format json.
        case {"key": _, "flags": _, "value": _} if listed is first or len(documents) > 1:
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
            return "json" if len(documents) == 1 else "jsonl"


def _entries(name: str, start: int, document: object) -> list[_Entry]:
    match name, document:
        case "json", dict(fields):
            return [_Entry(field, start, (field[0],)) for field in fields.items()]
        case "json", _:
            raise ValueError('the format json is one object, such as {"NAME": "VALUE"}')
        case "etcd", {"kvs": list(entries)}:
            return [_Entry(each, start, ("kvs", number)) for number, each in enumerate(entries)]
        case "etcd", {"header": _}:
            return []
        case _, list(entries):
            return [_Entry(each, start, (number,)) for number, each in enumerate(entries)]
        case _:
            return [_Entry(document, start, ())]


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
        case _Number():
            return value
        case list():
            return f"[{','.join(map(_json_text, value))}]"
        case dict():
            fields = (f"{_json_text(name)}:{_json_text(each)}" for name, each in value.items())
            return f"{{{','.join(fields)}}}"
        case _:
            return json.dumps(value, ensure_ascii=False)


def _warn_of_unused(name: str, entries: list[Any], warnings: FileWarnings) -> None:
    """Name what the entries have beside keys and values. Revisions mean nothing here."""
    if name == "jsonl":
        reason = _OTHER_FIELDS + (_AS_KEYS if len(entries) == 1 else "")
        for field in dict.fromkeys(field for entry in entries for field in entry):
            if field not in ("key", "value"):
                warnings.add(reason, field)
    elif name != "json":
        fields, reason = (("flags", "Flags"), _FLAGS) if name == "consul" else (("lease",), _LEASE)
        for entry in entries:
            if any(entry.get(field, "0") != "0" for field in fields):
                warnings.add(reason, _key_of(name, entry))


# -- errors ---------------------------------------------------------------------------------------


def _reason(error: ValueError) -> str:
    if isinstance(error, UnicodeEncodeError):
        return f"{error.object[error.start]!a} is only half of a character; remove it"
    return str(error)


def _place(text: str, name: str, entry: _Entry) -> str:
    """The line of an entry, and its key if it has one."""
    position = entry.document_start
    for step in entry.path:
        position = dict(_members(text, position))[step]
    line = text.count("\n", 0, position) + 1
    key = _key_of(name, entry.content)
    return f"line {line}" if key is None else f"line {line}, key {shown_name(key)}"


def _members(text: str, start: int) -> Iterator[tuple[str | int, int]]:
    """The names or numbers in the valid object or list at `start`, and where their values begin.

    The decoder tells no positions, so they are searched again for an error.
    """

    def next_token(position: int) -> int:
        separator = _SEPARATOR.match(text, position)
        return separator.end() if separator else position

    position, number = next_token(start + 1), 0
    while text[position] not in "]}":
        step: str | int = number
        if text[start] == "{":
            step, end = _DECODER.raw_decode(text, position)
            position = next_token(end)
        yield step, position
        position, number = next_token(_DECODER.raw_decode(text, position)[1]), number + 1


def _key_of(name: str, entry: Any) -> str | None:
    match name, entry:
        case ("json", (str(key), _)) | (_, {"key": str(key)} | {"Key": str(key)}):
            if name == "etcd":
                with suppress(ValueError):
                    return text_of(b64decode(key, validate=True))
            return key
        case _:
            return None
