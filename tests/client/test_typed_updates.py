"""What `update` of a view stores."""

import copy
import json
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from typing import Any, TypedDict
from uuid import UUID, uuid4

import msgspec
import pydantic
import pytest

from raftudp import InvalidValue
from raftudp.client.typed.typed_keys import TypedKeys
from tests.client.record_classes import KINDS, record_class

pytestmark = pytest.mark.every_python


def updated(kind: Any, stored: object, function: Callable[[Any], Any]) -> Any:
    data = TypedKeys("", kind).updated(b"k", json.dumps(stored).encode(), function)
    return data and json.loads(data)


@dataclass(frozen=True)
class Line:
    name: str
    count: int = 0


A, B = {"name": "a", "count": 0, "new": 1}, {"name": "b", "count": 0, "new": 2}


@pytest.mark.parametrize("kind", KINDS)
def test_none_deletes_only_an_unchanged_value(kind: str) -> None:
    cls = record_class(kind, {"tags": dict[str, list[int]]})
    assert updated(cls, {"tags": {"a": []}}, lambda _: None) is None
    with pytest.raises(InvalidValue, match="in place"):
        updated(cls, {"tags": {"a": []}}, lambda value: value.tags["a"].append(1))


def test_a_random_default_is_no_change() -> None:
    @dataclass(eq=False)
    class Session:
        id: UUID = field(default_factory=uuid4)

    assert updated(Session, {}, lambda _: None) is None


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


def counted(lines: list[Line]) -> list[Line]:
    return [replace(line, count=1) for line in lines]


def test_a_changed_copy_of_an_item_has_the_fields_of_its_position() -> None:
    assert updated(list[Line], [A, B], counted) == [A | {"count": 1}, B | {"count": 1}]
    other = updated(list[Line], [A, B], lambda lines: [lines[1], Line("c", 7)])
    assert other == [B, {"name": "c", "count": 7}]


@pytest.mark.parametrize("change", [lambda old: counted(old)[::-1], lambda old: counted(old)[1:]])
def test_an_item_of_unclear_origin_is_refused(change: Any) -> None:
    with pytest.raises(InvalidValue, match="Change items in place"):
        updated(list[Line], [A, B], change)
    assert updated(list[Line], [{"name": "a"}, {"name": "b"}], change)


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


def test_a_change_of_a_private_attribute_does_not_delete() -> None:
    class Visitor(pydantic.BaseModel):
        _visits: int = 0

    with pytest.raises(InvalidValue, match="in place"):
        updated(Visitor, {}, lambda visitor: setattr(visitor, "_visits", 1))


@pytest.mark.parametrize("new", [Line("c", 1), Line("c")])
def test_a_new_item_does_not_get_the_fields_of_a_removed_one(new: Line) -> None:
    with pytest.raises(InvalidValue, match="may be a new item"):
        updated(list[Line], [A, B], lambda lines: [lines[0], new])


def test_the_default_of_a_factory_relates_no_items() -> None:
    @dataclass
    class Tagged:
        name: str
        tags: list[str] = field(default_factory=list)

    with pytest.raises(InvalidValue, match="may be a new item"):
        updated(list[Tagged], [{"name": "a", "new": 1}], lambda _: [Tagged("c")])
