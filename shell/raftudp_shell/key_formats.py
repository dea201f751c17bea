"""The file formats of `export` and `import`. Each of them can hold any bytes."""

from __future__ import annotations

import json
import re
from base64 import b64decode, b64encode
from collections.abc import Callable, Iterable, Iterator
from itertools import chain, islice
from typing import Any, Final

from raftudp.client.inspection.json_fields import bytes_from_json, text_or_base64
from raftudp.store.commands import Item
from raftudp_shell import env_format
from raftudp_shell.arguments import WrongUsage
from raftudp_shell.texts import bytes_of, text_of

FORMATS: Final = ("jsonl", "json", "env", "consul", "etcd")
_SPACE = re.compile(r"[\s\ufeff]*")  # joined files can each have a byte-order mark
_ESCAPED_KEY: Final = r'"\u006bey"'
"""The JSON text "key" in another spelling, which shows that it is not the field of an entry."""
_INCOMPLETE: Final = (
    'Warning: etcd left out keys when it wrote this file ("more": true). To get all keys, run'
    " `etcdctl get` without --limit."
)


class _Number(str):
    """A JSON number as it was written, so that 1.10 stays 1.10."""

    __slots__ = ()


def check_format(name: str | None) -> None:
    """Raise `WrongUsage` if this is no value of `--format`."""
    if name is not None and name not in FORMATS:
        raise WrongUsage(f"--format is one of {', '.join(FORMATS)}, not '{name}'")


def lines_in(name: str, items: Iterable[Item]) -> Iterator[str]:
    """The lines of a file in the format `name`, with their ends."""
    dumps = json.dumps
    match name:
        case "env":
            return (env_format.line_of(key, value) for key, value, _ in items)
        case "json":
            return _enclosed("{", _json_fields(iter(items)), "}")
        case "consul":
            pairs = (
                {"key": text_of(one.key), "flags": 0, "value": _base64(one.value)} for one in items
            )
            return _enclosed("[", map(dumps, pairs), "]")
        case "etcd":
            pairs = ({"key": _base64(one.key), "value": _base64(one.value)} for one in items)
            return _enclosed('{"header": {}, "kvs": [', map(dumps, pairs), "]}")
        case _:
            pairs = (
                {"key": text_or_base64(one.key), "value": text_or_base64(one.value)}
                for one in items
            )
            return (f"{dumps(pair)}\n" for pair in pairs)


def _json_fields(items: Iterator[Item]) -> Iterator[str]:
    first = [*islice(items, 3)]
    looks_like_entry = {item.key for item in first} == {b"key", b"value"}
    for key, value, _ in chain(first, items):
        name = _ESCAPED_KEY if looks_like_entry and key == b"key" else json.dumps(text_of(key))
        yield f"{name}: {json.dumps(text_or_base64(value))}"


def _base64(data: bytes) -> str:
    return b64encode(data).decode()


def _enclosed(opening: str, members: Iterable[str], closing: str) -> Iterator[str]:
    """A JSON object or array with one member on each line."""
    line, comma = opening, ""
    for member in members:
        yield f"{line}{comma}\n"
        line, comma = f"  {member}", ","
    yield f"{line}\n{closing}\n"


def read_keys(
    text: str, name: str | None = None, warn: Callable[[str], None] = lambda _: None
) -> dict[bytes, bytes]:
    """The keys and values in a file. Without a `name`, the contents show the format.

    Raises ValueError, which names the place.
    """
    text = re.sub(r"\r\n?", "\n", text)
    if name == "env" or (name is None and not text.lstrip().startswith(("{", "["))):
        return dict(env_format.read_pairs(text))
    try:
        documents = [*_documents(text)]
        name = name or _format_of(documents, text)
        if name == "etcd" and any(isinstance(one, dict) and one.get("more") for one in documents):
            warn(_INCOMPLETE)
        return dict(_pairs(name, documents))
    except json.JSONDecodeError as error:
        where = f"line {error.lineno}, column {error.colno}"
        raise ValueError(f"{where}: this is not JSON ({error.msg})") from None
    except RecursionError:
        raise ValueError("the JSON is nested too deeply") from None


def _documents(text: str) -> Iterator[object]:
    decoder = json.JSONDecoder(parse_int=_Number, parse_float=_Number)
    end = 0
    while (space := _SPACE.match(text, end)) and space.end() < len(text):
        document, end = decoder.raw_decode(text, space.end())
        yield document


def _format_of(documents: list[object], text: str) -> str:
    match documents[0]:
        case list():
            return "consul"
        case {"header": dict(), "kvs": list()} | {"header": {"cluster_id": _, "revision": _}}:
            return "etcd"
        case {"key": _, "value": _, **others} if not others and _ESCAPED_KEY not in text:
            return "jsonl"
        case {"key": _, "value": _} if "\n" not in text.strip():
            return "jsonl"
        case _:
            return "json" if len(documents) == 1 else "jsonl"


def _pairs(name: str, documents: list[object]) -> Iterator[tuple[bytes, bytes]]:
    entries = (entry for document in documents for entry in _entries(name, document))
    for number, entry in enumerate(entries, 1):
        try:
            yield _pair(name, entry)
        except UnicodeEncodeError as error:
            half = f"{error.object[error.start]!a} is only half of a character; remove it"
            raise ValueError(f"entry {number} (format {name}): {half}") from None
        except ValueError as error:
            raise ValueError(f"entry {number} (format {name}): {error}") from None


def _entries(name: str, document: object) -> Iterable[object]:
    match name, document:
        case "jsonl", _:
            return [document]
        case "json", dict(fields):
            return fields.items()
        case ("consul", list(entries)) | ("etcd", {"kvs": list(entries)}):
            return entries
        case "etcd", {"header": _}:
            return []
        case _:
            raise ValueError(f"this is not the format {name}")


def _pair(name: str, entry: Any) -> tuple[bytes, bytes]:
    match name, entry:
        case "json", (key, value):
            return bytes_of(key), _value(value)
        case "jsonl", {"key": key, "value": value}:
            return bytes_from_json(key), _value(value)
        case "consul", {"key": str(key), "flags": _, "value": value}:
            return bytes_of(key), _from_base64(value or "")
        case "etcd", {"key": key}:  # etcd leaves out an empty value
            return _from_base64(key), _from_base64(entry.get("value", ""))
        case "consul", {"key": _, "value": _} if "flags" not in entry:
            # It is another list, whose values may only look like base64.
            raise ValueError(
                '"flags" is missing. If the list is not from Consul, write one object on each line,'
                " for example with `jq -c '.[]'`"
            )
        case _:
            flags = ', "flags"' if name == "consul" else ""
            raise ValueError(f'an object with "key"{flags} and "value" is expected')


def _from_base64(text: Any) -> bytes:
    try:
        return b64decode(text, validate=True)
    except (ValueError, TypeError):
        raise ValueError("base64 is expected") from None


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
