"""Converts between short keys with typed values, and the bytes in the store. It has no I/O."""

from __future__ import annotations

from dataclasses import is_dataclass
from typing import Any, Final, Generic, TypeVar

import msgspec
from msgspec import inspect

from raftudp.client.calls import in_bytes
from raftudp.errors import InvalidRequest, InvalidValue

T = TypeVar("T")
_TYPES: Final = "Use a dataclass, a model of pydantic, or a type such as str, int or dict[str, int]"


class TypedKeys(Generic[T]):
    """The keys with one prefix, and the type of their values."""

    def __init__(self, prefix: str | bytes, kind: Any) -> None:
        self.prefix: Final = in_bytes(prefix)
        self._kind = kind
        self._name = kind.__name__ if isinstance(kind, type) else repr(kind)
        self._is_text = False
        if _is_model(kind):
            self._from_json = kind.__pydantic_validator__.validate_json
            return
        try:
            self._from_json = msgspec.json.Decoder(kind, dec_hook=_nested_model).decode
            described = inspect.type_info(kind)
        except (TypeError, NameError) as error:
            raise InvalidRequest(f"{self._name} can't be stored: {error}. {_TYPES}") from None
        if isinstance(described, inspect.CustomType) and not _is_model(described.cls):
            raise InvalidRequest(f"{self._name} can't be stored. {_TYPES}")
        self._is_text = _is_text(described)

    def full(self, key: str) -> bytes:
        """The key in the store."""
        return self.prefix + key_bytes(key)

    def short(self, key: bytes) -> str:
        """The key without the prefix."""
        return key_text(key.removeprefix(self.prefix))

    def decode(self, key: bytes, data: bytes) -> T:
        """Raises InvalidValue."""
        try:
            value: T = self._decode(data)
        except Exception as error:  # a user's validator can raise any error
            raise self._invalid("the value of", key, error) from error
        return value

    def encode(self, key: bytes, value: T) -> bytes:
        """Raises InvalidValue."""
        try:
            data = self._encode(value)
            # Python does not check annotations, and each reader would fail.
            _require_same_class(value, self._decode(data))
        except Exception as error:
            raise self._invalid("not done: the new value of", key, error) from error
        return data

    def _decode(self, data: bytes) -> Any:
        if self._is_text:
            return msgspec.convert(data.decode(), self._kind)
        return data if self._kind is bytes else self._from_json(data)

    def _encode(self, value: Any) -> bytes:
        if self._kind is bytes:
            return bytes(memoryview(value))
        if self._is_text:
            return in_bytes(msgspec.to_builtins(msgspec.convert(value, self._kind)))
        if _is_model(type(value)):
            return bytes(_model_json(value))
        return msgspec.json.encode(value, enc_hook=_model_json)

    def _invalid(self, subject: str, key: bytes, error: Exception) -> InvalidValue:
        text = f"{subject} {key_text(key)!r} does not fit the type {self._name}: {error}"
        if type(error) is msgspec.DecodeError:
            text += '. Write JSON, such as true, 5, "text" or {"name": "Ada"}'
        return InvalidValue(text, key)


def key_text(key: bytes) -> str:
    """A key as text. Other clients can write keys that are not UTF-8."""
    return key.decode(errors="surrogateescape")


def key_bytes(key: object) -> bytes:
    """The reverse of `key_text`. Raises InvalidRequest."""
    if not isinstance(key, str):
        raise InvalidRequest(f"this key must be text, not {type(key).__name__}")
    try:
        return key.encode(errors="surrogateescape")
    except UnicodeEncodeError:
        raise InvalidRequest("this key can't be encoded as UTF-8") from None


def _require_same_class(value: object, copy: object) -> None:
    """The JSON of any object fits a class whose fields have defaults, but its data is lost."""
    kind = type(copy)
    has_fields = is_dataclass(kind) or _is_model(kind) or isinstance(copy, msgspec.Struct)
    # In pydantic, `Page[int]` is a subclass of `Page`.
    if has_fields and not (isinstance(value, kind) or isinstance(copy, type(value))):
        raise TypeError(f"its type is {type(value).__name__}")


def _is_text(described: inspect.Type) -> bool:
    """Whether all values are strings. They are stored without quotes, as people type them."""
    match described:
        case inspect.Metadata():
            return _is_text(described.type)
        case inspect.LiteralType():
            return all(isinstance(value, str) for value in described.values)
        case inspect.EnumType():
            return all(isinstance(member.value, str) for member in described.cls)
        case _:
            return isinstance(described, inspect.StrType)


def _is_model(kind: object) -> bool:
    """Whether pydantic validates this class. It need not be installed."""
    return hasattr(kind, "__pydantic_validator__")


def _nested_model(kind: Any, parsed: object) -> object:
    if kind is object:
        return parsed
    if not _is_model(kind):
        raise TypeError(f"{kind!r} can't be read from JSON")
    return kind.__pydantic_validator__.validate_json(msgspec.json.encode(parsed))


def _model_json(model: Any) -> msgspec.Raw:
    """A model as JSON from which it can be read again. A field may need its alias or its name, and
    a secret becomes asterisks.
    """
    if not _is_model(type(model)):
        raise TypeError(f"{type(model).__name__} can't be written as JSON")
    writer, reader = model.__pydantic_serializer__, model.__pydantic_validator__
    problem = ValueError("JSON would change a field, such as a SecretStr. Give it a serializer")
    for by_alias in (True, False):
        data = writer.to_json(model, by_alias=by_alias, round_trip=True, warnings=False)
        try:
            copy = reader.validate_json(data)
        except ValueError as error:
            problem = error
            continue
        if writer.to_python(copy) == writer.to_python(model, warnings=False):
            return msgspec.Raw(data)
    raise problem
