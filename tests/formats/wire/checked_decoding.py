"""Decodes any bytes, and checks the types in the result."""

import functools
from collections.abc import Callable
from types import NoneType, UnionType
from typing import Literal, TypeAliasType, get_args, get_origin, get_type_hints

from raftudp.core.consensus.vocabulary import EntryKind
from raftudp.core.store.commands import Outcome
from raftudp.errors import DecodeError
from raftudp.formats.wire import client_messages as w

PLAIN = {int, bool, bytes, str, NoneType, EntryKind, Outcome, w.RefusalReason}
hints_of = functools.cache(get_type_hints)


def is_exactly(value: object, hint: object) -> bool:
    """Whether a value has exactly the annotated type. True does not count as int."""
    if isinstance(hint, TypeAliasType):
        return is_exactly(value, hint.__value__)
    if isinstance(hint, UnionType):
        return any(is_exactly(value, each) for each in get_args(hint))
    if get_origin(hint) is Literal:  # a newer replica may send another word
        return type(value) is str
    if get_origin(hint) is tuple:
        element, _ = get_args(hint)
        return type(value) is tuple and all(is_exactly(each, element) for each in value)
    if type(value) is not hint:
        return False
    fields = {} if hint in PLAIN else hints_of(hint)
    return all(
        is_exactly(getattr(value, name), field)
        for name, field in fields.items()
        if not name.startswith("_")
    )


def decode_or_refuse(decode: Callable, encode: Callable, data: bytes) -> None:
    """Decode to a valid message, or raise nothing but DecodeError."""
    try:
        decoded = decode(data)
    except DecodeError:
        return
    assert is_exactly(decoded, type(decoded))
    assert type(decoded) is w.UnknownRequest or decode(encode(decoded)) == decoded
