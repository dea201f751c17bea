"""What `update` of a view stores."""

import copy
import json
import sys
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from typing import Any, TypedDict
from uuid import UUID, uuid4

import msgspec
import pydantic
import pytest

from raftudp.client.typed.typed_keys import TypedKeys
from tests.client.record_classes import KINDS, record_class

pytestmark = pytest.mark.every_python


def updated(kind: Any, stored: object, function: Callable[[Any], Any]) -> Any:
    data = TypedKeys("", kind).updated(b"k", json.dumps(stored).encode(), function)
    assert isinstance(data, bytes)
    return json.loads(data)


@dataclass(frozen=True)
class Line:
    name: str
    count: int = 0


A = {"name": "a", "count": 0, "new": 1}
B = {"name": "b", "count": 0, "new": 2}


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("is_in_place", [True, False])
def test_unknown_fields_are_kept_at_each_level(kind: str, is_in_place: bool) -> None:
    line = record_class(kind, {"name": str, "count": int})
    cls = record_class(kind, {"one": line, "many": list[line], "by_id": dict[int, line]})

    def change(value: Any) -> Any:
        value = value if is_in_place else copy.deepcopy(value)
        value.one.count = value.by_id[2].count = 5
        value.many.reverse()
        value.many.append(line(name="c", count=0))
        del value.by_id[1]
        return value

    stored = {"one": A, "many": [A, B], "by_id": {"1": A, "2": B}, "blocked": {"by": [None]}}
    assert updated(cls, stored, change) == stored | {
        "one": A | {"count": 5},
        "many": [B, A, {"name": "c", "count": 0}],
        "by_id": {"2": B | {"count": 5}},
    }


class Named(TypedDict, total=False):
    name: str
    count: int


class Row(msgspec.Struct, array_like=True, tag=True):
    count: int


class Circle(msgspec.Struct, tag=True):
    pass


class Square(msgspec.Struct, tag=True):
    pass


class Renamed(pydantic.BaseModel):
    count: int = pydantic.Field(validation_alias=pydantic.AliasChoices("n", "count"))

    @pydantic.model_validator(mode="before")
    @classmethod
    def _former_name(cls, data: Any) -> Any:
        return {"count": data["total"]} if "total" in data else data


Lines = pydantic.RootModel[list[Line]]


@pytest.mark.parametrize(
    ("kind", "stored", "change", "result"),
    [
        (Named, A, lambda _: {"name": "x"}, {"name": "x", "new": 1}),
        (dict, A, lambda _: {"name": "x"}, {"name": "x"}),
        (dict[str, Line], {"a": A}, lambda old: {"b": old["a"]}, {"b": A}),
        (set[Line], [A, B], lambda old: old - {Line("a")}, [B]),
        (Lines, [A, B], lambda old: Lines(old.root[1:]), [B]),
        (Row, ["Row", 1, "x", "y"], lambda _: Row(2), ["Row", 2, "x", "y"]),
        (Circle | Square, {"type": "Circle", "r": 1}, lambda _: Square(), {"type": "Square"}),
        (Renamed, {"n": 1, "new": 1}, lambda _: Renamed(n=2), {"count": 2, "new": 1}),
        (Renamed, {"total": 1, "new": 1}, lambda _: Renamed(n=2), {"count": 2, "new": 1}),
    ],
)
def test_only_unknown_fields_are_kept(kind: Any, stored: Any, change: Any, result: Any) -> None:
    assert updated(kind, stored, change) == result


def test_an_unknown_number_keeps_its_digits() -> None:
    stored = b'{"name":"a","count":0,"price":0.10000000000000000001}'
    assert TypedKeys("", Line).updated(b"k", stored, lambda line: line) == stored


@pytest.mark.parametrize("name", ["a", "intern"])
def test_any_other_item_is_new(name: str, caplog: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("raftudp.client.typed.typed_keys._LOGGED_TYPES", set())
    new = {"name": name, "count": 1}
    assert updated(list[Line], [A], lambda old: [*old, Line(**new)]) == [A, new]
    assert not caplog.records
    assert updated(list[Line], [A], lambda _: [Line(**new)]) == [new]
    assert updated(list[Line], [A, B], lambda old: [*old, Line(**new)][-2:]) == [B, new]
    assert caplog.text.count("change items in place") == 1


@dataclass
class Team:
    lines: list[Line]
    by_id: dict[int, Line]

    def __post_init__(self) -> None:
        self.lines.sort(key=repr)
        self.by_id = dict(sorted(self.by_id.items()))


def test_a_class_may_sort_when_it_loads() -> None:
    stored = {"lines": [B, A], "by_id": {"2": B, "1": A}}
    assert updated(Team, stored, copy.deepcopy) == stored
    assert updated(Team, stored, lambda old: replace(old, lines=old.lines[:1]))["lines"] == [A]


def test_a_serializer_may_sort() -> None:
    class Sorted(pydantic.BaseModel):
        lines: list[Line]

        @pydantic.field_serializer("lines")
        def _sorted(self, lines: list[Line]) -> list[Line]:
            return sorted(lines, key=repr)

    new = updated(Sorted, {"lines": [B]}, lambda old: Sorted(lines=[*old.lines, Line("a")]))
    assert new == {"lines": [{"name": "a", "count": 0}, B]}


def test_equal_items_keep_their_own_fields() -> None:
    twin = A | {"new": 2}
    assert updated(list[Line], [A, twin], lambda old: old[::-1]) == [twin, A]


def test_a_random_default_is_stored_beside_unknown_fields() -> None:
    @dataclass
    class Session:
        name: str
        id: UUID = field(default_factory=uuid4)

    new = updated(list[Session], [A, B], lambda old: old)
    assert all(one.pop("id") for one in new) and new == [A, B]


def test_an_equal_item_with_other_json_is_a_change() -> None:
    assert updated(list, [1, 2], lambda _: [True, 2])[0] is True


def test_the_cost_is_linear() -> None:
    def calls(size: int) -> int:
        stored = [A | {"count": count} for count in range(size)]
        events = list[None]()
        before = sys.getprofile()
        sys.setprofile(lambda *_: events.append(None))
        try:
            updated(set[Line], stored, lambda old: old | {Line("c")})
        finally:
            sys.setprofile(before)
        return len(events)

    assert calls(200) < 5 * calls(50)


def test_a_serializer_that_sorts_and_rounds_loses_no_field() -> None:
    class Offer(pydantic.BaseModel):
        name: str
        price: float = 0.0

        @pydantic.field_serializer("price")
        def rounded(self, price: float) -> float:
            return round(price, 1)

    class Shop(pydantic.BaseModel):
        offers: list[Offer]

        @pydantic.field_serializer("offers")
        def in_order(self, offers: list[Offer]) -> list[Offer]:
            return sorted(offers, key=lambda offer: offer.name)

    def change(shop: Shop) -> Shop:
        shop.offers[0].price = 1.23
        shop.offers.reverse()
        return shop

    offers = [A | {"price": 1.2}, B | {"price": 0.0}]
    assert updated(Shop, {"offers": [A, B]}, change) == {"offers": offers}
