"""Encodes the commands of `core.store.keys.commands`, and their results.

A command is a CBOR array of its fields. A transaction is one flat array, because CBOR's depth is
limited. Each element is an array with its kind and its fields. The fields of a transaction's
element count its comparisons and the steps in each branch. The comparisons and steps follow that
element, in this order.

The prefixes of `within` are a last field, which is left out if it is None.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from operator import call
from typing import Any, Final, TypeAlias

from raftudp.core.store.keys import commands
from raftudp.core.store.keys.commands import (
    Compare,
    Failure,
    KeyspaceOperation,
    Page,
    Prefixes,
    Receipt,
    Relation,
    RevokeLease,
    Target,
    Txn,
)
from raftudp.core.store.keys.records import LONG_HEAD_BYTES, head_bytes
from raftudp.errors import DecodeError, EncodeError
from raftudp.formats.encoding import cbor
from raftudp.formats.encoding.fields import array, array_up_to, boolean, each, integer, key, octets
from raftudp.formats.encoding.fields import stored_value as value_from
from raftudp.limits import (
    INTEGER_MAXIMUM,
    KEY_BYTES_MAXIMUM,
    LEASE_TTL_MS_MAXIMUM,
    LIST_ITEMS_MAXIMUM,
    REVISION_BYTES,
    REVISION_MINIMUM_MAXIMUM,
    TOKEN_PREFIXES_MAXIMUM,
    TRANSACTION_DEPTH_MAXIMUM,
    TRANSACTION_KEYS_MAXIMUM,
    TTL_MS_MAXIMUM,
    TTL_MS_MINIMUM,
    VALUE_BYTES_MAXIMUM,
)

_Checks: TypeAlias = tuple[Callable[[object], object], ...]
_FAILURES: Final = tuple(Failure)
_TARGETS: Final = tuple(Target)
_RELATIONS: Final = tuple(Relation)
"""The members of `Relation`, indexed by number. Calling an enum takes much longer."""


def signed(value: object) -> int:
    """Check that a value is a signed 64-bit integer, such as the ID of a lease."""
    return integer(value, minimum=-INTEGER_MAXIMUM - 1)


def bound(value: object) -> bytes:
    """Check that a value is a valid start or end of a key range.

    A bound may be one byte longer than the longest key, so that it can sort directly after that
    key.
    """
    return octets(value, KEY_BYTES_MAXIMUM + 1)


def failure_from(value: object) -> Failure:
    """The `Failure` with this number. Raises DecodeError if there is none."""
    return _FAILURES[integer(value, len(_FAILURES) - 1)]


def record_from(value: object) -> bytes:
    """Check the type and length of a key's record (metadata and value). Raises DecodeError."""
    record = octets(value, LONG_HEAD_BYTES + VALUE_BYTES_MAXIMUM)
    if len(record) < REVISION_BYTES or len(record) < head_bytes(record):
        raise DecodeError("not the record of a key")
    return record


def _lease(value: object) -> int:
    if value == 0:
        raise DecodeError("0 is not the ID of a lease")
    return signed(value)


def _revision(value: object) -> int:
    return integer(value, REVISION_MINIMUM_MAXIMUM)


def _positive(value: object) -> int:
    return integer(value, REVISION_MINIMUM_MAXIMUM, minimum=1)


def _own_ttl_ms(value: object) -> int:
    return integer(value) and integer(value, TTL_MS_MAXIMUM, TTL_MS_MINIMUM)


def _operand(value: object) -> int | bytes:
    return signed(value) if type(value) is int else value_from(value)


FIELD_CHECKS: Final[dict[commands.FieldKind, Callable[[object], object]]] = {
    "read key": key,
    "written key": key,
    "deleted key": key,
    "deleted prefix": key,
    "value": value_from,
    "value or None": lambda value: None if value is None else value_from(value),
    "unsigned": integer,
    "signed": signed,
    "positive": _positive,
    "revision": _revision,
    "lease": _lease,
    "ttl of lease": lambda value: integer(value, LEASE_TTL_MS_MAXIMUM, TTL_MS_MINIMUM),
    "ttl of key": _own_ttl_ms,
}
_FIELDS: Final[dict[type[Any], _Checks]] = {
    Compare: (
        bound,
        bound,
        lambda value: _TARGETS[integer(value, len(_TARGETS) - 1, minimum=Target.VERSION)],
        lambda value: _RELATIONS[integer(value, len(_RELATIONS) - 1)],
        _operand,
    ),
    commands.GetRange: (bound, bound, lambda v: None if v is None else integer(v), boolean),
    commands.PutKey: (key, value_from, signed, boolean, boolean),
    commands.DeleteRange: (bound, bound),
    commands.Refuse: (lambda v: Failure(integer(v, Failure.FUTURE_REVISION, Failure.COMPACTED)),),
    **{
        kind: tuple(FIELD_CHECKS[field] for field in declaration.fields)
        for kind, declaration in commands.DECLARATIONS.items()
    },
}
_OPTIONAL_FIELDS: Final[dict[type[Any], tuple[int, object]]] = {
    commands.RestoreKey: (2, 0),
    commands.AdvanceEpoch: (1, None),
}
"""Maps a command type to the number of trailing fields that were added after 0.5.0, and their
default. Trailing fields that have the default are not encoded.
"""
_KINDS: Final = (
    Txn,
    Compare,
    commands.GetRange,
    commands.PutKey,
    commands.DeleteRange,
    commands.Refuse,
)
"""The types of the elements of a transaction. A type's position is its code in the encoding."""
_STEP_KINDS: Final = tuple(kind for kind in _KINDS if kind is not Compare)
_BRANCH_KINDS: Final[tuple[Sequence[type[Any]], ...]] = ((Compare,), _STEP_KINDS, _STEP_KINDS)
"""The element types allowed in a transaction's comparisons and in each of its two branches."""


def encode_operation(operation: KeyspaceOperation) -> bytes:
    """Encode the fields of an operation."""
    if isinstance(operation, Txn):
        return cbor.encode(tuple(_elements_of(operation)))
    if isinstance(operation, RevokeLease):
        return cbor.encode((operation.lease, *_optional(operation.within)))
    if type(operation) in _OPTIONAL_FIELDS:
        return cbor.encode(_without_defaults(operation))
    return cbor.encode(operation)


def _without_defaults(operation: tuple[object, ...]) -> tuple[object, ...]:
    """The fields of a command without the trailing optional fields that have their default, so that
    older versions can read the command.
    """
    count, default = _OPTIONAL_FIELDS[type(operation)]
    end = len(operation)
    while end > len(operation) - count and operation[end - 1] == default:
        end -= 1
    return operation[:end]


def _optional(within: Prefixes | None) -> tuple[Prefixes, ...]:
    return () if within is None else (within,)


def _split_within(fields: object, count: int) -> tuple[object, Prefixes | None]:
    """Split a command's fields into the first `count` and the optional last field, `within`.

    The second result has the checked prefixes of `within`, or is None if that field is absent.
    """
    if type(fields) is tuple and len(fields) == count + 1:
        return fields[:count], each(key, fields[count], TOKEN_PREFIXES_MAXIMUM)
    return fields, None


def _elements_of(txn: Txn) -> list[tuple[Any, ...]]:
    """Flatten a transaction and its nested transactions into the list of elements to encode."""
    compares, success, failure, within = txn
    elements = [(0, len(compares), len(success), len(failure), *_optional(within))]
    for part in (*compares, *success, *failure):
        if isinstance(part, Txn):
            elements += _elements_of(part)
        else:
            elements.append((_KINDS.index(type(part)), *part))
    return elements


def has_deletion(txn: bytes) -> bool:
    """Whether an encoded transaction has a `DeleteRange`. Its fields are not checked."""
    try:
        elements = cbor.decode(txn)
    except DecodeError:
        return False
    start = (_KINDS.index(commands.DeleteRange),)
    return type(elements) is tuple and start in [e[:1] for e in elements if type(e) is tuple]


def decode_operation(kind: type[Any], data: bytes) -> KeyspaceOperation:
    """Decode and check the fields of an operation, or raise `DecodeError`."""
    fields = cbor.decode(data)
    if kind is Txn:
        elements = iter(array_up_to(fields, TRANSACTION_KEYS_MAXIMUM))
        operation = _element_from(elements, (Txn,), TRANSACTION_DEPTH_MAXIMUM)
        if list(elements):
            raise DecodeError("there are elements after the end of a transaction")
    elif kind is RevokeLease:
        lease, within = _split_within(fields, 1)
        operation = RevokeLease(signed(array(lease, 1)[0]), within)
    else:
        operation = _checked(kind, fields)

    if cbor.encode(fields) != data:
        raise DecodeError("a command with a longer encoding than necessary")
    decoded: KeyspaceOperation = operation
    return decoded


def fetch_from(value: object) -> commands.GetRange:
    """Check a decoded GetRange, or raise `DecodeError`."""
    fetch: commands.GetRange = _checked(commands.GetRange, value)
    return fetch


def decode_reading(data: bytes) -> Txn:
    """Decode a transaction that only reads, or raise `DecodeError`."""
    branches = decode_operation(Txn, data)
    assert isinstance(branches, Txn)
    if branches.may_write or branches.within is not None:
        raise DecodeError("a transaction that writes needs a session")
    return branches


def _checked(kind: type[Any], fields: object) -> Any:
    checks = _FIELDS[kind]
    if kind not in _OPTIONAL_FIELDS:
        return kind(*map(call, checks, array(fields, len(checks))))
    count = max(len(array_up_to(fields, len(checks))), len(checks) - _OPTIONAL_FIELDS[kind][0])
    operation = kind(*map(call, checks, array(fields, count)))
    if len(_without_defaults(operation)) != count:
        raise DecodeError("a command with a longer encoding than necessary")
    return operation


def _element_from(elements: Iterator[object], kinds: Sequence[type[Any]], depth_left: int) -> Any:
    fields = next(elements, None)
    if type(fields) is not tuple or not fields:
        raise DecodeError("an element of a transaction is missing")
    kind = _KINDS[integer(fields[0], len(_KINDS) - 1)]
    if kind not in kinds or (kind is Txn and not depth_left):
        raise DecodeError("an element of a transaction is in the wrong place")

    if kind is not Txn:
        element = _checked(kind, fields[1:])
        if kind is Compare and (element.target is Target.VALUE) != (type(element.operand) is bytes):
            raise DecodeError("the operand of a comparison has the wrong type")
        return element

    counts, within = _split_within(fields[1:], 3)
    if within is not None and depth_left < TRANSACTION_DEPTH_MAXIMUM:
        raise DecodeError("a nested transaction has prefixes")

    parts: list[tuple[Any, ...]] = []
    for allowed, count in zip(_BRANCH_KINDS, array(counts, 3), strict=True):
        places = range(integer(count))
        parts.append(tuple([_element_from(elements, allowed, depth_left - 1) for _ in places]))
    compares, success, failure = parts
    return Txn(compares, success, failure, within)


def encode_result(receipt: Receipt, pages: Sequence[Page | None]) -> bytes:
    """Encode the answer to a command: its receipt, and the first page of each range read that was
    executed. A page is None if the client must request it separately. Raises `EncodeError` if no
    client would accept the receipt.
    """
    if type(receipt.failure) is not Failure:
        raise EncodeError(f"a receipt has {receipt.failure!r} in place of a Failure")
    for number in (receipt.before, receipt.revision, *receipt.changes, *receipt.numbers):
        if type(number) is not int or not 0 <= number <= INTEGER_MAXIMUM:
            raise EncodeError(f"a receipt has {number!r:.40}, not an integer from 0 to 2^63 - 1")
    return cbor.encode((*receipt, tuple(pages)))


def decode_result(data: bytes) -> tuple[Receipt, tuple[Page | None, ...]]:
    """The reverse of `encode_result`. Raises `DecodeError`."""
    failure, before, revision, succeeded, changes, numbers, pages = array(cbor.decode(data), 7)
    most = TRANSACTION_KEYS_MAXIMUM
    receipt = Receipt(
        failure_from(failure),
        integer(before),
        integer(revision),
        array_up_to(succeeded, most),
        array_up_to(changes, most),
        array_up_to(numbers, most),
    )

    for outcome in succeeded:
        boolean(outcome)
    for number in changes + numbers:
        integer(number)

    pages = [None if page is None else page_from(page) for page in array_up_to(pages, most)]
    return receipt, tuple(pages)


def page_from(value: object) -> Page:
    """Check a decoded page, or raise `DecodeError`."""
    total, keys, records = array(value, 3)
    most = LIST_ITEMS_MAXIMUM
    keys = array_up_to(keys, most)
    records = array_up_to(records, most)
    page = Page(integer(total), keys, records)

    if len(keys) > 1 and set(map(type, keys + records)) == {bytes}:
        # It is enough to check the keys and records with extreme sizes.
        keys = (max(keys, key=len),)
        short = [record for record in records if len(record) < LONG_HEAD_BYTES]
        records = (*short, max(records, key=len, default=b""))
    for one in keys:
        key(one)
    for record in records:
        record_from(record)

    if not len(page.keys) == len(page.records) <= page.total:
        raise DecodeError("the numbers of keys and records differ")
    return page
