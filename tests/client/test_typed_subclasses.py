"""An instance of a subclass of a plain type is stored as the plain value, unless it holds more."""

from collections.abc import Callable
from dataclasses import make_dataclass
from datetime import UTC, date, datetime, timedelta, tzinfo
from decimal import Decimal
from enum import Enum
from pathlib import PurePosixPath
from typing import Any

import pytest
from freezegun import freeze_time
from pydantic import SecretStr, create_model

from raftudp import InvalidValue
from raftudp.client.typed.typed_keys import TypedKeys

MOMENT = (2020, 1, 2, 3, 4, 5, 678_901, UTC)


class Markup(str):
    """Like Django's SafeString, which `str()` does not convert."""

    __slots__ = ()

    def __str__(self) -> str:
        return self


class Masked(str):
    def __str__(self) -> str:
        return "***"


class Count(int): ...


class Ratio(float): ...


class Day(date): ...


class Coarse(datetime):
    def isoformat(self, *_: object) -> str:
        return super().isoformat(timespec="seconds")


class Labelled(str):
    __slots__ = ("label",)

    def __init__(self, _text: str) -> None:
        self.label = "en"


class Priced(int):
    def __init__(self, _amount: int) -> None:
        self.currency = "EUR"


class Nanoseconds(datetime):
    """Like pandas' Timestamp, whose nanoseconds are in no attribute of Python."""

    __hash__ = datetime.__hash__

    def __eq__(self, other: object) -> bool:
        return other is self


class Switch(Enum):
    ON = True


def in_field(kind: Any) -> tuple[Any, Callable[[Any], Any]]:
    record = make_dataclass("Record", [("field", kind)])
    return record, record


PLACES: dict[str, Callable[[Any], tuple[Any, Callable[[Any], Any]]]] = {
    "whole": lambda kind: (kind, lambda value: value),
    "field": in_field,
    "list": lambda kind: (list[kind], lambda value: [value]),
    "key": lambda kind: (dict[kind, int], lambda value: {value: 1}),
    "any": lambda _: in_field(Any),
    "untyped key": lambda _: (dict, lambda value: {value: 1}),
}
"""For a plain type: the type of the view, and a function that puts a value into that place."""


def stored(kind: Any, value: Any) -> bytes:
    return TypedKeys[Any]("", kind).encode(b"k", value)


@pytest.mark.parametrize("place", PLACES)
def test_a_subclass_is_stored_as_the_plain_value(place: str) -> None:
    for value, plain in (
        (Markup("<b>"), "<b>"),
        (Masked("secret"), "secret"),
        (Count(7), 7),
        (Ratio(0.1), 0.1),
        (Day(2020, 1, 2), date(2020, 1, 2)),
        (Coarse(*MOMENT), datetime(*MOMENT)),
    ):
        kind, wrap = PLACES[place](type(plain))
        assert stored(kind, wrap(value)) == stored(kind, wrap(plain))


def test_the_second_of_two_equal_local_times_keeps_its_offset() -> None:
    class Autumn(tzinfo):
        def utcoffset(self, time: datetime) -> timedelta:
            return timedelta(hours=1 if time.fold else 2)

    second = Coarse(2020, 10, 25, 2, 30, tzinfo=Autumn(), fold=1)
    assert stored(Any, second) == b'"2020-10-25T02:30:00+01:00"'


def test_nan_is_plain_although_it_equals_nothing() -> None:
    assert stored(float | None, Ratio("nan")) == b"null"


@pytest.mark.parametrize("place", PLACES)
def test_an_instance_that_holds_more_is_refused(place: str) -> None:
    for plain_type, value in (
        (str, Labelled("a")),
        (int, Priced(1)),
        (datetime, Nanoseconds(*MOMENT)),
    ):
        if plain_type is str and "key" in place:
            continue  # msgspec itself writes any text as a key, and earlier releases have stored it

        kind, wrap = PLACES[place](plain_type)
        name = f"{__name__}.{type(value).__name__}"
        with pytest.raises(InvalidValue, match=f"{name} holds more .* Convert it"):
            stored(kind, wrap(value))


@pytest.mark.parametrize(
    ("kind", "value", "name"),
    [
        (str, SecretStr("hunter2"), "pydantic.types.SecretStr"),
        (list[str], [SecretStr("hunter2")], "pydantic.types.SecretStr"),
        (str, Decimal(1), "decimal.Decimal"),
        (dict[str, Any], {"a": PurePosixPath()}, "PurePosixPath"),
    ],
)
def test_a_refusal_advises_a_conversion(kind: Any, value: Any, name: str) -> None:
    with pytest.raises(InvalidValue, match=f"{name}.* Convert it") as caught:
        stored(kind, value)
    assert "str()" not in str(caught.value) and "hunter2" not in str(caught.value)


def test_a_model_refuses_nanoseconds() -> None:
    class Precise(Nanoseconds):
        def isoformat(self, *_: object) -> str:
            return "2020-01-02T03:04:05.678901234+00:00"

    model = create_model("Model", time=(datetime, ...))
    with pytest.raises(InvalidValue, match=f"has the type {__name__}.*Precise"):
        stored(model, model(time=Precise(*MOMENT)))


def test_the_times_of_freezegun() -> None:
    """It replaces the classes in each module, also in raftudp."""
    keys: TypedKeys[Any] = TypedKeys("", tuple[datetime, date])
    with freeze_time("2020-01-02 03:04:05"):
        data = keys.encode(b"k", (datetime.now(UTC), date.today()))
    assert data == b'["2020-01-02T03:04:05Z","2020-01-02"]'


@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        ("datetime", datetime(*MOMENT)),
        ("date | None", date(2020, 1, 2)),
        ("dict[date, list[datetime]]", {date(2020, 1, 2): [datetime(*MOMENT)]}),
    ],
)
def test_a_postponed_annotation_that_is_first_read_under_freezegun(
    annotation: str, value: object
) -> None:
    record = make_dataclass("Record", [("field", annotation)])
    record.__module__ = __name__

    def copy() -> object:
        keys: TypedKeys[Any] = TypedKeys("", record)
        return keys.decode(b"k", keys.encode(b"k", record(value)))

    with freeze_time("2020-01-02"):
        assert copy() == record(value)
    assert copy() == record(value)


def test_an_update_keeps_the_unknown_fields_below_such_a_key() -> None:
    record, _ = in_field(int)
    keys: TypedKeys[Any] = TypedKeys("", dict[datetime, record])
    data = b'{"2020-01-02T03:04:05.678901Z":{"field":1,"unknown":2}}'

    updated = keys.updated(b"k", data, lambda old: {Coarse(*MOMENT): old[datetime(*MOMENT)]})
    assert updated == data


@pytest.mark.parametrize("key", [True, False, Switch.ON])
def test_a_bool_as_a_key_is_not_stored_as_a_number(key: object) -> None:
    record, _ = in_field(Any)
    for kind, value in (
        (dict, {key: 1}),
        (dict, {"outer": [{key: 1}]}),
        (dict[int, int], {key: 1}),
        (record, record({key: 1})),
    ):
        with pytest.raises(InvalidValue, match="bool can't be written as a key"):
            stored(kind, value)
