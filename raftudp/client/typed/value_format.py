"""Converts the values of one type to bytes and back.

A write that would lose data is refused. raftudp/docs/reference/typed-values.md lists the
differences that are allowed.
"""

import json
import math
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import is_dataclass
from decimal import Decimal
from functools import lru_cache
from itertools import dropwhile
from types import UnionType
from typing import Any, Final

import msgspec
from msgspec import inspect

from raftudp.client.calls import in_bytes
from raftudp.client.typed.class_fields import (
    ABSENT,
    fields_of,
    is_model,
    is_root_model,
    parts_of,
    places_in_json,
)
from raftudp.client.typed.declared_types import PathStep, hints_at
from raftudp.client.typed.differences import (
    ValueDifference,
    differences,
    has_complete_equality,
    is_equal,
    path_text,
)
from raftudp.client.typed.plain_values import CONVERT, full_name, plain_type_of, plain_value
from raftudp.errors import InvalidRequest

_TYPES: Final = "Use a dataclass, a model of pydantic, or a type such as str, int or dict[str, int]"
_UNIONS: Final = (
    "For a union of several such classes, make each a msgspec.Struct with tag=True, or put the"
    " union into pydantic's RootModel"
)


class ValueFormat:
    """The stored form of one type. Its methods raise any error that a user's validator raises."""

    def __init__(self, kind: Any) -> None:
        """Prepare to convert values of the type `kind`. Raises InvalidRequest if it can't be
        stored.
        """
        self.name: Final = kind.__name__ if isinstance(kind, type) else repr(kind)
        self.kind = kind
        self._is_text = self._has_complete_equality = False

        if is_model(kind):
            self._from_json = kind.__pydantic_validator__.validate_json
            return

        try:
            self._from_json = msgspec.json.Decoder(kind, dec_hook=_nested_model).decode
            described = inspect.type_info(kind)
        except (TypeError, NameError) as error:
            advice = f"{_TYPES}. {_UNIONS}" if isinstance(kind, UnionType) else _TYPES
            raise InvalidRequest(f"{self.name} can't be stored: {error}. {advice}") from None
        if isinstance(described, inspect.CustomType) and not is_model(described.cls):
            raise InvalidRequest(f"{self.name} can't be stored. {_TYPES}")

        self._is_text = _is_text(described)
        self._has_complete_equality = has_complete_equality(described)

    @property
    def is_json(self) -> bool:
        return not self._is_text and self.kind is not bytes

    def read(self, data: bytes) -> Any:
        if self._is_text:
            return msgspec.convert(data.decode(), self.kind)
        return data if self.kind is bytes else self._from_json(data)

    def write(self, value: Any) -> bytes:
        """Encode `value` as bytes for `read`. Raises ValueError if data would be lost."""
        if self.kind is bytes:
            if isinstance(value, str):
                raise TypeError("it is text. Encode it, or use a view of str")
            return bytes(memoryview(value))

        refusals: list[tuple[float, Exception]] = []
        adjusted: list[bytes] = []
        # A model may be readable only with the aliases of its fields, or only with their names.
        fallback = _by_name if is_model(type(value)) else _as_own_type
        for model_json in (_by_alias, fallback):
            data = self._bytes_of(value, model_json)
            try:
                data, changes = self._readable(value, data)
            except ValueError as error:
                refusals.append((math.inf, error))
                continue

            if changes:
                data, changes = self._with_fewer_changes(value, data, changes)
            if not changes:
                return data

            losses = [one for one in changes if not _is_set_by_class(one)]
            if not losses:
                # A class that changes the value at each reading would never return what is stored.
                losses = self._changes_when_written_again(data, model_json)
            if losses:
                explanation = _explanation(losses[0])
                refusals.append((len(losses), ValueError(explanation)))
            else:
                adjusted.append(data)

        if adjusted:
            return adjusted[0]
        _, mildest_refusal = min(refusals, key=lambda refusal: refusal[0])
        raise mildest_refusal

    def _with_fewer_changes(
        self, value: Any, data: bytes, changes: list[ValueDifference]
    ) -> tuple[bytes, list[ValueDifference]]:
        """Omit defaults from `data`, if that helps. Returns the JSON and its differences."""
        shorter = _without_defaults(value, data, changes)
        if not shorter:
            return data, changes

        remaining = self.changes(value, shorter)
        if len(remaining) >= len(changes) or any(map(_may_have_moved, remaining)):
            return data, changes
        return shorter, remaining

    def _changes_when_written_again(
        self, data: bytes, model_json: Callable[[Any], Any]
    ) -> list[ValueDifference]:
        """Decode `data`, and return how that copy changes in a round trip of its own."""
        copy = self.read(data)
        copy_json = self._bytes_of(copy, model_json)
        readable_json, changes = self._readable(copy, copy_json)
        if shorter := _without_defaults(copy, readable_json, changes):
            return self.changes(copy, shorter)
        return changes

    def _readable(self, value: Any, data: bytes) -> tuple[bytes, list[ValueDifference]]:
        """Return JSON for `value` that can be decoded, and the differences between `value` and the
        decoded copy.

        If `data` can't be decoded, omit the fields that hold a default of None, as in `name: str =
        None`.
        """
        try:
            return data, self.changes(value, data)
        except ValueError:
            nones = list(_nones(value, path=()))
            shorter = _without_defaults(value, data, nones)
            if not shorter:
                raise

            remaining = self.changes(value, shorter)
            if any(map(_may_have_moved, remaining)):
                raise
        return shorter, remaining

    def changes(self, value: Any, data: bytes) -> list[ValueDifference]:
        """Decode `data`, and return how the result differs from `value`, apart from allowed
        conversions. Raises ValueError if `data` can't be decoded.
        """
        copy = self.read(data)
        # A subclass of dict that keeps its items elsewhere, such as Flask's `request.values`, is
        # written as an empty dict, and equals one.
        if self._has_complete_equality and b"{}" not in data and is_equal(value, copy):
            return []

        found = differences(value, copy, as_base_class=True)
        return [one for one in found if not self._is_conversion(one)] if found else found

    def _is_conversion(self, difference: ValueDifference) -> bool:
        """Whether this difference is a conversion that raftudp/docs/reference/typed-values.md
        allows.
        """
        path, written, read = difference
        if written is ABSENT or read is ABSENT:
            return False
        if read is None and isinstance(written, float) and not math.isfinite(written):
            return not any(is_model(type(step.owner)) for step in path)
        if Any not in hints_at(self.kind, path):
            return False

        is_key = bool(path) and path[-1].is_key
        return _is_plain_json_of(written, read, is_key=is_key)

    def _bytes_of(self, value: Any, model_json: Callable[[Any], Any]) -> bytes:
        if self._is_text:
            return in_bytes(self._text_of(value))
        try:
            if is_model(type(value)):
                return bytes(model_json(value))
            return msgspec.json.encode(value, enc_hook=model_json)
        except (TypeError, ValueError) as error:
            raise ValueError(f"{error} - at `{path_text(_unwritable(value))}`") from error

    def _text_of(self, value: Any) -> Any:
        try:
            text = msgspec.convert(value, self.kind)
        except msgspec.ValidationError as error:
            if isinstance(value, str) or type(value).__module__ == "builtins":
                raise
            raise TypeError(f"it has the type {full_name(type(value))}. {CONVERT}") from error
        return msgspec.to_builtins(text, enc_hook=plain_value)


def parse_exactly(data: bytes) -> Any:
    """Parse JSON, keeping floats as raw text so that `msgspec.json.encode` writes them again with
    all their digits.
    """
    return json.loads(data, parse_float=msgspec.Raw, parse_constant=msgspec.Raw)


def plain_json(value: object) -> bytes:
    """The JSON of a value, without any check. Raises TypeError and ValueError."""
    return msgspec.json.encode(value, enc_hook=_by_alias)


def _is_set_by_class(difference: ValueDifference) -> bool:
    """Whether `__post_init__`, a validator or a serializer has made this difference."""
    path, written, read = difference
    if read is ABSENT or hasattr(written, "get_secret_value"):
        return False

    for owner, name, _ in path:
        is_private = hasattr(owner, "__attrs_attrs__") and name.startswith("_")
        if is_private or name not in getattr(owner, "model_fields_set", [name]):
            return False  # the reader has not got this field

    hooks = ("__post_init__", "__attrs_attrs__", "__pydantic_validator__")
    if not any(hasattr(step.owner, hook) for step in path for hook in hooks):
        return False

    if type(written) is type(read) or written is None or written is ABSENT:
        return True
    if isinstance(written, float) and not math.isfinite(written):
        return False

    # A sum of no items is an int, and their maximum may be None.
    numbers = int | float | Decimal
    are_numbers = isinstance(written, numbers) and isinstance(read, numbers)
    if are_numbers:
        return float(written) != float(read)
    return read is None


def _may_have_moved(difference: ValueDifference) -> bool:
    """Whether a difference is in an item of a collection inside a pydantic model. The model's
    serializer may reorder the items, so `_without_defaults` may have omitted a field of the wrong
    item.
    """
    in_model = dropwhile(lambda step: not is_model(type(step.owner)), difference.path)
    return any(isinstance(step.name, int) for step in in_model)


def _nones(value: Any, path: tuple[PathStep, ...]) -> Iterator[ValueDifference]:
    """Yield a `ValueDifference` for each stored field or item of `value` that is None, at any
    depth.
    """
    fields = fields_of(value) or {}
    for name, part in parts_of(value) or ():
        if name in fields and not fields[name].is_stored:
            continue

        below = (*path, PathStep(value, name))
        if part is None:
            yield ValueDifference(below, written=None, read=ABSENT)
        else:
            yield from _nones(part, below)


def _without_defaults(value: Any, data: bytes, changes: list[ValueDifference]) -> bytes | None:
    """Return the JSON `data` without the fields in `changes` that hold their default value, so that
    decoding restores that default.

    Such a field can change in a round trip because classes don't convert a default to the field's
    type, as in `folder: Path = "/var/data"`. A default from a factory is never omitted, because the
    reader's factory may return another value.
    """
    if not any(change.path for change in changes):
        return None

    whole = parse_exactly(data)
    is_shorter = False
    known: dict[int, tuple[Any, dict[Any, Any], dict[Any, Any]]] = {}
    for change in changes:
        part = value
        parsed = whole
        for step in change.path:
            if is_root_model(part):
                part = part.root
                continue

            if id(parsed) not in known:
                places = places_in_json(part, parsed)
                parts = dict(parts_of(part) or ())
                known[id(parsed)] = parsed, places, parts
            _, places, parts = known[id(parsed)]
            if (place := places.get(step.name)) is None:
                break

            fields = fields_of(part) or {}
            field = fields.get(step.name)
            part = parts[step.name]
            if field and isinstance(parsed, dict) and not differences(part, field.default):
                del parsed[place], places[step.name]
                is_shorter = True
                break
            parsed = parsed[place]

    return msgspec.json.encode(whole) if is_shorter else None


def _is_plain_json_of(written: Any, read: Any, *, is_key: bool) -> bool:
    """Whether `read` holds the same data as `written`, converted to plain JSON types such as dict,
    list and str.
    """
    if is_key:
        return isinstance(read, str)

    try:
        if fields_of(written) is not None:
            with suppress(InvalidRequest):  # no reader can use its class
                _write_as_own_type(written)
            return isinstance(read, dict | list) or is_root_model(written)

        data = msgspec.json.encode(written, enc_hook=plain_value)
        return bool(msgspec.json.decode(data) == read)
    except TypeError, ValueError:
        return False


def _explanation(difference: ValueDifference) -> str:
    """Describe a difference for an error message. The text shows no value, because that may be a
    secret.
    """
    path, written, read = difference
    place = f"`{path_text(path)}`"
    kind = type(written).__name__
    if plain_type_of(written) and type(written).__module__ not in ("builtins", "datetime"):
        kind = full_name(type(written))  # pendulum's DateTime would look like the plain type

    owner = path[-1].owner if path else None
    if hasattr(owner, "__attrs_attrs__") and path[-1].name.startswith("_"):
        return (
            f"{place} is a private attribute, which is not stored. Rename it, or declare it with"
            " eq=False if it need not be stored"
        )
    if read is ABSENT:
        return f"{place} would not be read back completely. Change the value, or its declared type"
    if hasattr(written, "get_secret_value"):
        return f"{place} is a {kind}, which is written as asterisks. Give it a serializer"
    if type(written) is type(read):
        if is_dataclass(owner) and not is_model(type(owner)):
            return (
                f"{place} would be read back with another value. If `__post_init__` sets it,"
                " declare it with init=False and compare=False, or use a default_factory"
            )
        return f"{place} would be read back with another value. Check its validator and serializer"
    return (
        f"{place} has the type {kind}, and would be read back as {type(read).__name__}."
        " Convert the value, or change its declared type"
    )


def _unwritable(value: Any) -> tuple[PathStep, ...]:
    """The path to the part that can't be written as JSON."""
    for name, part in parts_of(value) or ():
        try:
            if is_model(type(value)):
                value.__pydantic_serializer__.to_json(value, include={name}, warnings=False)
            elif part is not ABSENT:
                msgspec.json.encode(part, enc_hook=_by_alias)
        except TypeError, ValueError:
            step = PathStep(value, name)
            if is_model(type(value)):
                return (step,)
            return (step, *_unwritable(part))
    return ()


def _is_text(described: inspect.Type) -> bool:
    """Whether all values of the described type are strings. Such values are stored as plain text,
    without JSON's quotes.
    """
    match described:
        case inspect.Metadata():
            return _is_text(described.type)
        case inspect.LiteralType():
            return all(isinstance(value, str) for value in described.values)
        case inspect.EnumType():
            return all(isinstance(member.value, str) for member in described.cls)
        case _:
            return isinstance(described, inspect.StrType)


@lru_cache(maxsize=1024)
def _format_of(kind: Any) -> ValueFormat:
    return ValueFormat(kind)


def _write_as_own_type(record: object) -> bytes:
    kind: type = type(record)
    return _format_of(kind).write(record)


def _nested_model(kind: Any, parsed: object) -> object:
    if kind is object:
        return parsed
    # Under freezegun, a postponed annotation names its subclass of `datetime` or `date`. msgspec
    # keeps that type with the class, also after the clock runs again.
    if getattr(kind, "__module__", "") == "freezegun.api":
        return msgspec.convert(parsed, kind.__base__)
    if not is_model(kind):
        raise TypeError(f"{kind!r} can't be read from JSON")
    return kind.__pydantic_validator__.validate_json(msgspec.json.encode(parsed))


def _by_alias(model: Any, *, by_alias: bool = True) -> Any:
    """The hook for each object that msgspec can't write itself. Only models have aliases."""
    if not is_model(type(model)):
        return plain_value(model)
    writer = model.__pydantic_serializer__
    return msgspec.Raw(writer.to_json(model, by_alias=by_alias, round_trip=True, warnings=False))


def _by_name(model: Any) -> Any:
    return _by_alias(model, by_alias=False)


def _as_own_type(model: Any) -> Any:
    """Encode a pydantic model that is nested in another type, as JSON that the model's own class
    can read.
    """
    if not is_model(type(model)):
        return plain_value(model)

    try:
        return msgspec.Raw(_write_as_own_type(model))
    except ValueError:  # the check of the whole value reports it, with the whole path
        return _by_alias(model)
