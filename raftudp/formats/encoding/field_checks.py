"""Builds the decoder of a message or a command from the checks of its fields.

msgspec checks the numbers, byte strings and arrays of a whole message in one call. Python runs only
to make named tuples, and for rules that msgspec can't express.
"""

from collections.abc import Callable, Mapping
from functools import reduce
from operator import or_
from types import GenericAlias
from typing import Annotated, Any, Final, NamedTuple

from msgspec import NODEFAULT, Meta, ValidationError, convert, defstruct
from msgspec.structs import astuple

from raftudp.common.tuples import make
from raftudp.errors import DecodeError
from raftudp.limits import IDENTIFIER_BYTES, INTEGER_MAXIMUM, KEY_BYTES_MAXIMUM, VALUE_BYTES_MAXIMUM

type Decode[T] = Callable[[Any], T]
"""A function that returns a decoded value if it is valid, and raises `DecodeError` if not."""
type DecoderRow[T] = tuple[type[T], Decode[T]]
"""A message class, and the function that decodes its fields."""
_AS_THEY_ARE: Final = (bytes,)
"""Without this, msgspec would take a text for a byte string in base64."""


class Form(NamedTuple):
    """What a field must look like."""

    annotation: Any
    """The type to which msgspec converts the field."""
    finish: Decode[Any] | None = None
    """A function that then checks and converts it further."""


type Check = Form | Decode[Any]


def _form_of(check: Check) -> Form:
    return check if isinstance(check, Form) else Form(Any, check)


def in_range(minimum: int, maximum: int = INTEGER_MAXIMUM) -> Form:
    """An integer from `minimum` to `maximum`, both included."""
    return Form(Annotated[int, Meta(ge=minimum, le=maximum)])


def bytes_up_to(length_maximum: int, length_minimum: int = 0) -> Form:
    """A byte string of at most `length_maximum` bytes."""
    return Form(Annotated[bytes, Meta(min_length=length_minimum, max_length=length_maximum)])


INTEGER: Final = in_range(0)
BOOLEAN: Final = Form(bool)
IDENTIFIER: Final = bytes_up_to(IDENTIFIER_BYTES, IDENTIFIER_BYTES)
KEY: Final = bytes_up_to(KEY_BYTES_MAXIMUM)
VALUE: Final = bytes_up_to(VALUE_BYTES_MAXIMUM)


def array_of(check: Check, length_maximum: int) -> Form:
    """An array of at most `length_maximum` elements that each pass `check`."""
    element, finish = _form_of(check)
    array = GenericAlias(tuple, (element, ...))
    limit = Meta(max_length=length_maximum)
    annotation = Annotated[array, limit]  # type: ignore[valid-type]  # it is built at run time
    if finish is None:
        return Form(annotation)

    def finish_each(elements: tuple[Any, ...]) -> tuple[Any, ...]:
        return tuple(map(finish, elements))

    return Form(annotation, finish_each)


def either(*forms: Form) -> Form:
    """One of several forms that differ in their type, and need no further check."""
    assert not any(form.finish for form in forms), "msgspec doesn't say which form it took"
    annotations = [form.annotation for form in forms]
    return Form(reduce(or_, annotations))


def tagged(*records: Form) -> Form:
    """One of several forms of `exact_record` that differ in their tag."""
    finishes: dict[Any, Any] = dict(records)

    def finish_by_type(converted: Any) -> Any:
        finish = finishes[type(converted)]
        return finish(converted)

    return Form(reduce(or_, finishes), finish_by_type)


def or_none(check: Check) -> Form:
    """Extend `check` so that it also accepts None."""
    annotation, finish = _form_of(check)
    if finish is None:
        return Form(annotation | None)

    def finish_unless_none(value: Any) -> Any:
        return None if value is None else finish(value)

    return Form(annotation | None, finish_unless_none)


def or_empty(check: Decode[str]) -> Decode[str]:
    """Extend `check` so that it also accepts an empty text."""
    return lambda value: "" if value == "" else check(value)


def record[RecordT: tuple[Any, ...]](kind: type[RecordT], /, **checks: Check) -> Form:
    """An array that becomes the named tuple `kind`. A field without an entry in `checks` must be an
    integer.

    Extra fields are ignored, and fields with a default may be missing, so that later versions can
    add fields to a message.
    """
    return _record(kind, checks, vars(kind)["_field_defaults"])


def exact_record[RecordT: tuple[Any, ...]](
    kind: type[RecordT], *checks: Check, optional_count: int = 0, tag: int | None = None
) -> Form:
    """Like `record`, with one check for each field, in order. Extra fields are refused, and only
    the last `optional_count` may be missing, so that all versions agree on what is valid.

    If `tag` is given, that number precedes the fields.
    """
    names = vars(kind)["_fields"]
    optional = names[len(names) - optional_count :]
    defaults = {name: vars(kind)["_field_defaults"][name] for name in optional}
    by_name = dict(zip(names, checks, strict=True))
    return _record(kind, by_name, defaults, forbid_unknown_fields=True, tag=tag)


def _record[RecordT: tuple[Any, ...]](
    kind: type[RecordT], checks: dict[str, Check], defaults: Mapping[str, object], **options: Any
) -> Form:
    fields: list[Any] = []
    finishes = []
    for place, name in enumerate(vars(kind)["_fields"]):
        annotation, finish = _form_of(checks.pop(name, INTEGER))
        default = defaults.get(name, NODEFAULT)
        fields.append((name, annotation, default))
        if finish is not None:
            finishes.append((place, finish, default))
    assert not checks, "each check is for a field"

    def named(converted: Any) -> RecordT:
        if not finishes:
            return make(kind, astuple(converted))
        values = list(astuple(converted))
        for place, finish, default in finishes:
            if values[place] is not default:
                values[place] = finish(values[place])
        return make(kind, values)

    struct_name = kind.__name__.lstrip("_")
    struct = defstruct(struct_name, fields, array_like=True, **options)
    return Form(struct, named)


def decoder[T](form: Form, rules: Decode[T] | None = None) -> Decode[Any]:
    """Build the function that decodes a `record`. `rules` gets the named tuple, and checks what
    involves several fields.
    """
    annotation, named = form
    assert named is not None

    def decode(value: object) -> Any:
        try:
            converted = convert(value, annotation, builtin_types=_AS_THEY_ARE)
        except ValidationError as error:
            raise DecodeError(f"not a valid {annotation.__name__}: {error}") from None

        decoded = named(converted)
        return decoded if rules is None else rules(decoded)

    return decode


def row[RecordT: tuple[Any, ...]](
    kind: type[RecordT], rules: Decode[RecordT] | None = None, /, **checks: Check
) -> DecoderRow[RecordT]:
    """Build the decoder table's row for the message class `kind`. See `record` and `decoder`."""
    return kind, decoder(record(kind, **checks), rules)


def complete_row[RecordT: tuple[Any, ...]](
    kind: type[RecordT], /, **checks: Check
) -> DecoderRow[RecordT]:
    """Like `row`, but the fields that have a default are required too."""
    return kind, decoder(_record(kind, checks, {}))


def codes_in(*tables: Mapping[int, DecoderRow[Any]]) -> dict[type, int]:
    """The type code of each class in these tables."""
    return {kind: code for table in tables for code, (kind, _) in table.items()}
