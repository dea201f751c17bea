"""Reads the formats that are JSON: `jsonl`, `json`, `consul` and `etcd`."""

import json
import re
from abc import ABC, abstractmethod
from binascii import a2b_base64
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import suppress
from itertools import islice
from typing import Any, Final, assert_never

from raftudp.client.inspection.json_fields import bytes_from_json
from raftudp_shell.parsing.texts import bytes_of, text_of
from raftudp_shell.running.key_files.file_warnings import (
    FileWarnings,
    KeyFile,
    reason_of,
    shown_name,
)
from raftudp_shell.running.key_files.format_names import FileFormat
from raftudp_shell.running.key_files.json_detection import (
    EXPIRES,
    KNOWN_FIELDS,
    MEMBERS_READ_AHEAD,
    detect_format,
)
from raftudp_shell.running.key_files.json_tokens import (
    Number,
    documents,
    elements,
    field_names,
    next_character,
    read_value,
)
from raftudp_shell.running.key_files.text_window import TextWindow

type _Entries = Iterator[tuple[int, Any]]
"""The line number and the decoded JSON of each entry."""

_ENTRY_FIELDS: Final = ("key", "value")
_ETCD_ENTRY = re.compile(r'\{\s*"(?:key|create_revision)"[^{}\[]*\}')
"""Matches the JSON object of a single key as etcd usually writes it. Unlike a whole response of
etcd, it contains no list, and so is decoded in one step.
"""
_ENTRY_START = re.compile(r'\{\s*"(?:key|value)"')
_NO_ENTRY: Final = 'an object with "key" and "value" is expected'
_INCOMPLETE: Final = (
    'etcd left out keys when it wrote this file ("more": true). To get all keys, run'
    " `etcdctl get` without --limit."
)
_OTHER_FIELDS: Final = 'not imported: only the fields "key" and "value" are read.'
_AS_KEYS: Final = " To import each field as a key, add --format json."
_FLAGS: Final = "the flags of Consul are not stored."


def read_json(
    window: TextWindow,
    file_format: FileFormat | None,
    add: Callable[[bytes, bytes], None],
    on_expiring: Callable[[bytes], None],
    warnings: FileWarnings,
) -> KeyFile:
    """Parse a file in a JSON format, and call `add` with each key and value. If `file_format` is
    None, the format is detected from the beginning of the file. `on_expiring` is called with each
    key that the file marks as expiring, after `add`.

    Raises ValueError, usually with the line number, if the file is invalid.
    """
    try:
        reader = _reader_for(window, file_format, warnings)
        return reader.read(add, on_expiring)
    except RecursionError:
        raise ValueError("the JSON is nested too deeply") from None


def _reader_for(
    window: TextWindow, file_format: FileFormat | None, warnings: FileWarnings
) -> _Reader:
    is_guessed = file_format is None
    chosen = file_format or detect_format(window.text)
    match chosen:
        case FileFormat.JSON_LINES:
            return _JsonLinesReader(window, warnings)
        case FileFormat.JSON:
            return _JsonReader(window, warnings, is_guessed=is_guessed)
        case FileFormat.CONSUL:
            return _ConsulReader(window, warnings)
        case FileFormat.ETCD:
            return _EtcdReader(window, warnings, is_guessed=is_guessed)
        case FileFormat.ENV | FileFormat.PROPERTIES:
            raise AssertionError(f"the format {chosen} is not JSON")
        case _:
            assert_never(chosen)


class _Reader(ABC):
    """Reads one file. By default, each of its JSON documents is an entry or a list of entries."""

    def __init__(self, window: TextWindow, warnings: FileWarnings) -> None:
        self._window = window
        self._warnings = warnings
        self._count = 0
        """The number of entries that have been added."""

    def read(
        self, add: Callable[[bytes, bytes], None], on_expiring: Callable[[bytes], None]
    ) -> KeyFile:
        entries = self._entries()
        for line, entry in entries:
            try:
                key, value = self._pair(entry)
                add(key, value)
            except ValueError as error:
                # A missing bracket makes an entry look wrong. The syntax after it shows the cause.
                deque(islice(entries, MEMBERS_READ_AHEAD), maxlen=0)
                raise ValueError(f"{self._place(line, entry)}: {reason_of(error)}") from None

            self._count += 1
            if self._expires(entry):
                on_expiring(key)
            self._note_fields(entry)
        return self._result()

    def _entries(self) -> _Entries:
        for first in documents(self._window):
            if first == "[":
                yield from _listed_entries(self._window)
            else:
                yield self._window.line(), read_value(self._window)

    @abstractmethod
    def _pair(self, entry: Any) -> tuple[bytes, bytes]:
        """The key and the value of an entry. Readers avoid `match` here, because its patterns for
        dictionaries cost as much as the decoding of an entry.
        """

    def _expires(self, _entry: Any) -> bool:
        """Whether a valid entry is marked as expiring."""
        return False

    def _note_fields(self, entry: Any) -> None:  # noqa: B027 - json has no such fields
        """Handle what an added entry says besides its key and value."""

    def _result(self) -> KeyFile:
        return KeyFile(self._warnings.lines())

    def _place(self, line: int, entry: Any) -> str:
        key = self._key_text(entry)
        return f"line {line}" if key is None else f"line {line}, key {shown_name(key)}"

    def _key_text(self, entry: Any) -> str | None:
        """The key of an entry for a message. The entry may be invalid, and have none."""
        match entry:
            case {"key": str(key)} | {"Key": str(key)}:
                return key
            case _:
                return None


class _JsonReader(_Reader):
    """Reads `{"NAME": "VALUE", ...}`. An entry is the name of a field with its value."""

    def __init__(self, window: TextWindow, warnings: FileWarnings, *, is_guessed: bool) -> None:
        """`is_guessed` says that the format was detected, and not given by the user."""
        super().__init__(window, warnings)
        self._is_guessed = is_guessed

    def _entries(self) -> _Entries:
        window = self._window
        for number, first in enumerate(documents(window)):
            if number and self._is_guessed and _ENTRY_START.match(window.text, window.position):
                raise ValueError(
                    f"line {window.line()}: more JSON follows after the end of the object. Remove"
                    " it, or add --format json to import the fields of all objects"
                )
            if first != "{":
                if first != "[":
                    read_value(window)  # it may be no JSON at all
                raise ValueError('the format json is one object, such as {"NAME": "VALUE"}')

            for name in field_names(window):
                yield window.line(), (name, read_value(window))

    def _pair(self, entry: tuple[str, object]) -> tuple[bytes, bytes]:
        name, value = entry
        return bytes_of(name), _value(value)

    def _key_text(self, entry: tuple[str, object]) -> str:
        return entry[0]


class _JsonLinesReader(_Reader):
    """Reads `{"key": "NAME", "value": "VALUE"}` on each line."""

    def __init__(self, window: TextWindow, warnings: FileWarnings) -> None:
        super().__init__(window, warnings)
        self._seen_fields: dict[str, None] = {}
        """An ordered set of the field names of the entries that have more than a key and a value.
        """

    def _pair(self, entry: Any) -> tuple[bytes, bytes]:
        if not isinstance(entry, dict) or "key" not in entry or "value" not in entry:
            raise ValueError(_NO_ENTRY)
        key = entry["key"]
        key_bytes = key.encode() if isinstance(key, str) else bytes_from_json(key)
        return key_bytes, _value(entry["value"])

    def _expires(self, entry: Any) -> bool:
        return entry.get(EXPIRES) is True or _has_lease(entry)

    def _note_fields(self, entry: Any) -> None:
        if entry.get(EXPIRES) is True:
            del entry[EXPIRES]
        if len(entry) > len(_ENTRY_FIELDS):
            self._seen_fields.update(dict.fromkeys(entry))

    def _result(self) -> KeyFile:
        warning = _OTHER_FIELDS
        if self._count == 1:
            warning += _AS_KEYS

        for name in self._seen_fields:
            if name not in _ENTRY_FIELDS:
                self._warnings.add(warning, name)
        return KeyFile(self._warnings.lines())


class _ConsulReader(_Reader):
    """Reads `[{"key": "NAME", "flags": 0, "value": "BASE64"}, ...]`, as `consul kv export` writes
    it. In Consul's HTTP API, the field names begin with a capital. Its `Session` is no mark of
    expiry, because a key usually outlives the session that has locked it.
    """

    _FORMAT: Final = FileFormat.CONSUL

    def _pair(self, entry: Any) -> tuple[bytes, bytes]:
        for key, value in (("key", "value"), ("Key", "Value")):
            if isinstance(entry, dict) and isinstance(entry.get(key), str) and value in entry:
                return bytes_of(entry[key]), _from_base64(entry[value] or "", "value", self._FORMAT)
        raise ValueError(_NO_ENTRY)

    def _note_fields(self, entry: Any) -> None:
        if entry.get("flags", "0") != "0" or entry.get("Flags", "0") != "0":
            self._warnings.add(_FLAGS, self._key_text(entry))


class _EtcdReader(_Reader):
    """Reads `{"header": {...}, "kvs": [{"key": "BASE64", "value": "BASE64"}, ...]}`, or only its
    entries. Revisions are dropped without a warning.
    """

    _FORMAT: Final = FileFormat.ETCD

    def __init__(self, window: TextWindow, warnings: FileWarnings, *, is_guessed: bool) -> None:
        """`is_guessed` says that the format was detected, and not given by the user."""
        super().__init__(window, warnings)
        self._is_guessed = is_guessed
        self._has_values = False

    def _entries(self) -> _Entries:
        window = self._window
        for number, first in enumerate(documents(window)):
            if first == "[":
                yield from _listed_entries(window)
            elif first == "{" and not _ETCD_ENTRY.match(window.text, window.position):
                yield from self._object_entries(needs_header=self._is_guessed and not number)
            else:
                yield window.line(), read_value(window)

    def _object_entries(self, *, needs_header: bool) -> _Entries:
        """Read an object that is either a whole response with a `kvs` list, or a single entry."""
        line = self._window.line()
        has_list = False
        fields: dict[str | None, object] = {}  # None stands for all unknown names
        for name in field_names(self._window):
            if name == "kvs" and next_character(self._window) == "[":
                has_list = True
                yield from _listed_entries(self._window)
            else:
                known_name = name if name in KNOWN_FIELDS else None
                fields[known_name] = read_value(self._window)

        if fields.get("more"):
            self._warnings.add(_INCOMPLETE)
        if has_list and needs_header and "header" not in fields:
            raise ValueError(
                'the list "kvs" is too long for one value, and the "header" of etcd is missing. If'
                " the list has entries of etcd, add --format etcd"
            )
        if not has_list and "header" not in fields:
            yield line, fields

    def _pair(self, entry: Any) -> tuple[bytes, bytes]:
        if not isinstance(entry, dict) or "key" not in entry:
            raise ValueError(_NO_ENTRY)

        key = _from_base64(entry["key"], "key", self._FORMAT)
        value = entry.get("value", "")  # etcd leaves out an empty value
        return key, _from_base64(value, "value", self._FORMAT)

    def _expires(self, entry: Any) -> bool:
        return _has_lease(entry)

    def _note_fields(self, entry: Any) -> None:
        self._has_values = self._has_values or "value" in entry

    def _result(self) -> KeyFile:
        return KeyFile(
            self._warnings.lines(), lacks_values=self._count > 0 and not self._has_values
        )

    def _key_text(self, entry: Any) -> str | None:
        key = super()._key_text(entry)
        if key is not None:
            with suppress(ValueError):
                return text_of(a2b_base64(key, strict_mode=True))
        return key


def _listed_entries(window: TextWindow) -> _Entries:
    return ((window.line(), read_value(window)) for _ in elements(window))


def _has_lease(entry: dict[str, object]) -> bool:
    """Whether an entry names a lease. For none, etcd omits the field or writes 0, and `jq` and
    `ls --json` write null.
    """
    lease = entry.get("lease")
    return bool(lease) and lease != "0"


def _from_base64(text: Any, part: str, file_format: FileFormat) -> bytes:
    try:
        return a2b_base64(text, strict_mode=True)
    except ValueError, TypeError:
        raise ValueError(
            f"the {part} is not base64, as the format {file_format} requires. If the entries are"
            " text, add --format jsonl"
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
