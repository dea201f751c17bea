"""A typed write that would lose data is refused, and the error names the field."""

import dataclasses
import math
from collections import OrderedDict, deque
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, time, timedelta, timezone, tzinfo
from decimal import Decimal
from enum import Enum, IntEnum
from pathlib import Path
from typing import Annotated, Any, Generic, Literal, NamedTuple, NotRequired, TypeVar
from uuid import UUID, uuid4

import attrs
import msgspec
import pydantic
import pytest
from hypothesis import given
from hypothesis import strategies as st
from pydantic import BaseModel, Field, HttpUrl, RootModel, SecretStr
from typing_extensions import TypedDict

from raftudp import InvalidRequest, InvalidValue
from raftudp.client.typed.typed_keys import TypedKeys
from tests.client.record_classes import KINDS, record_class, unchecked

pytestmark = pytest.mark.every_python

T = TypeVar("T")
Level = Enum("Level", {"INFO": "info", "ERROR": "error"})
Rank = IntEnum("Rank", ["LOW", "HIGH"])


class Point(NamedTuple):
    x: int
    y: float


class Options(TypedDict):
    size: int
    more: NotRequired[Any]


def read_back(kind: Any, value: Any) -> Any:
    keys: TypedKeys[Any] = TypedKeys("", kind)
    return keys.decode(b"k", keys.encode(b"k", value))


def copy_or_refusal(kind: Any, value: Any) -> Any:
    try:
        return read_back(kind, value)
    except InvalidValue as error:
        return str(error)


# ---- generated classes

ZONES = st.sampled_from([None, UTC, timezone(timedelta(hours=5, minutes=30))])
FLOATS = st.floats(allow_nan=False, allow_infinity=False)
PLAIN_JSON = st.none() | st.booleans() | st.text(max_size=3) | st.lists(st.integers(), max_size=2)
HASHABLE = {
    str: st.text(max_size=8),
    bytes: st.text("abc/=", max_size=8).map(str.encode),  # pydantic writes bytes as UTF-8
    int: st.integers(),
    float: FLOATS | st.integers(-(2**53), 2**53),
    bool: st.booleans(),
    datetime: st.datetimes(datetime(2, 1, 1), datetime(9998, 1, 1), timezones=ZONES),
    date: st.dates(),
    time: st.times(),
    timedelta: st.timedeltas(timedelta(days=-9999), timedelta(days=9999)),
    UUID: st.uuids(),
    Decimal: st.decimals(allow_nan=False, allow_infinity=False),
    Level: st.sampled_from(Level),
    Rank: st.sampled_from(Rank),
    Literal["a", "b"]: st.sampled_from("ab"),
    int | str: st.integers() | st.text(max_size=3),
    Point: st.builds(Point, st.integers(), FLOATS),
}
OTHERS = {
    Any: PLAIN_JSON,
    dict: st.dictionaries(st.text(max_size=3), PLAIN_JSON, max_size=2),
    Options: st.fixed_dictionaries({"size": st.integers()}, optional={"more": PLAIN_JSON}),
}


@st.composite
def types(draw: Any, kinds: tuple[str, ...], depth: int) -> tuple[Any, Any]:
    """An annotation, and a strategy for its right values."""
    shapes = ["plain", "plain", "set", "list", "tuple", "dict", "optional", "record"]
    shape = draw(st.sampled_from(shapes)) if depth else "plain"
    if shape == "plain":
        return draw(st.sampled_from(list((HASHABLE | OTHERS).items())))
    if shape == "set":
        hint, values = draw(st.sampled_from(list(HASHABLE.items())))
        return frozenset[hint], st.frozensets(values, max_size=3)
    if shape == "record":
        cls, fields = draw(classes(draw(st.sampled_from(kinds)), depth - 1))
        return cls, fields.map(lambda values: unchecked(cls, **values))
    hint, values = draw(types(kinds, depth - 1))
    if shape == "list":
        return list[hint], st.lists(values, max_size=2)
    if shape == "tuple":
        return tuple[int, hint], st.tuples(st.integers(), values)
    if shape == "dict":
        key = draw(st.sampled_from([str, int, UUID, date]))
        return dict[key, hint], st.dictionaries(HASHABLE[key], values, max_size=2)
    return hint | None, st.none() | values


@st.composite
def classes(draw: Any, kind: str, depth: int) -> tuple[Any, Any]:
    """A class, and a strategy for the right values of its fields."""
    # pydantic does not know attrs and Structs.
    inner = ("model",) if kind == "model" else KINDS
    drawn = {name: draw(types(inner, depth)) for name in ("first", "second")}
    cls = record_class(kind, {name: hint for name, (hint, _) in drawn.items()})
    return cls, st.fixed_dictionaries({name: values for name, (_, values) in drawn.items()})


@pytest.mark.parametrize("kind", KINDS)
@given(data=st.data())
def test_a_right_value_reads_back_equal(kind: str, data: Any) -> None:
    cls, fields = data.draw(classes(kind, 2))
    value = unchecked(cls, **data.draw(fields))
    assert read_back(cls, value) == value


@pytest.mark.parametrize("kind", KINDS)
@given(data=st.data())
def test_any_value_reads_back_equal_or_is_refused(kind: str, data: Any) -> None:
    cls, fields = data.draw(classes(kind, 1))
    right = data.draw(fields)
    hint = cls.__annotations__["second"]
    is_plain_json = any(
        name in repr(hint) for name in ("Any", "'dict'", "dict]", "dict |", "Options")
    )
    wrong = [data.draw(data.draw(types(KINDS, 1))[1]), b"abc", date.min, Level.INFO, (1,), print]
    for second in wrong:
        value = unchecked(cls, **right | {"second": second})
        copy = copy_or_refusal(cls, value)
        if isinstance(copy, str):
            assert "second" in copy
        else:
            assert copy.first == value.first
            assert is_plain_json or has_same_items(second, copy.second)


def has_same_items(written: Any, read: Any) -> bool:
    if isinstance(written, dict) and isinstance(read, dict):
        return has_same_items(list(written.items()), list(read.items()))
    if not all(isinstance(one, list | tuple | frozenset) for one in (written, read)):
        return written == read
    if isinstance(read, frozenset):
        return all(any(has_same_items(one, other) for other in read) for one in written)
    return len(written) == len(read) and all(map(has_same_items, written, read, strict=True))


# ---- chosen cases


@attrs.define
class Account:
    name: str = ""
    _token: str = ""
    _cache: object = attrs.field(factory=object, init=False, eq=False)


class Animal(BaseModel):
    name: str = ""


class Dog(Animal):
    breed: str = ""


@dataclass
class Cat:
    name: str = ""
    lives: int = 9


@dataclass(eq=False)
class Box(Generic[T]):  # noqa: UP046  # users write generic classes in both ways
    content: T
    note: str = field(default="", compare=False)
    id: UUID = field(default_factory=uuid4)


@dataclass
class Note:
    text: str = field(compare=False)


@dataclass
class Entity:
    text: str

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Entity)

    __hash__ = None


class Page[T](BaseModel):
    items: list[T]


class Settings(BaseModel):
    folder: Path = "/var/data"
    url: HttpUrl = "https://example.com"
    mirrors: list[HttpUrl] = ["https://example.com"]


class Declared(BaseModel, extra="allow"):
    full_name: Annotated[str, pydantic.AfterValidator(str.strip)] = Field(alias="fullName")
    session: str = Field(default="", exclude=True)
    _cache: object = pydantic.PrivateAttr(default_factory=object)

    @pydantic.computed_field
    def size(self) -> int:
        return len(self.full_name)


class Login(BaseModel):
    password: SecretStr | None = None
    anything: Any = None


class Autumn(tzinfo):
    """A zone in the hour that occurs twice."""

    def utcoffset(self, moment: datetime | None) -> timedelta:
        return timedelta(hours=1 if moment and moment.fold else 2)


@pytest.mark.parametrize("kind", KINDS)
def test_bytes_are_no_text(kind: str) -> None:
    cls = record_class(kind, {"to": str})
    with pytest.raises(InvalidValue, match=r"`\$\.to` has the type bytes.* as str"):
        read_back(cls, unchecked(cls, to=b"admin"))


@pytest.mark.parametrize(
    ("kind", "value", "text"),
    [
        (Account, Account("Ada", "secret"), "`$._token` is a private attribute"),
        (dict, {"a": Account("Ada", "secret")}, "`$['a']`"),
        (Account, {"name": "Ada", "nmae": "x"}, "`$` has the type dict"),
        (Box[Account], Box(Cat()), "`$.content` has the type Cat"),
        (list[Animal], [Animal(), Dog(breed="pug")], "`$[1]` has the type Dog"),
        (Page[Animal], Page[Animal](items=[Dog(breed="pug")]), "`$.items[0]` has the type Dog"),
        (Box[str], Box(date.min), "`$.content` has the type date"),
        (Box[int], Box(1, note=b"a"), "`$.note`"),
        (dict[str, Note | None], {"a": Note(b"a")}, "`$['a'].text`"),
        (tuple[int, Entity], (1, Entity(b"a")), "`$[1].text`"),
        (Box[Any], Box([print]), "`$.content[0]`"),
        (Options, {"size": 1, "sise": 2}, "`$['sise']`"),
        (set[int], [1, 1], "`$`"),
        (dict, {1: "a", "1": "b"}, "`$[1]`"),
        (float, 2**53 + 1, "`$`"),
        (Login, Login(password="secret"), "`$.password` is a SecretStr"),
        (Login, Login(anything=[SecretStr("secret")]), "`$.anything"),
        (Settings, Settings().model_copy(update={"folder": "/srv"}), "`$.folder` has the type str"),
    ],
)
def test_a_refusal_names_the_field(kind: Any, value: Any, text: str) -> None:
    with pytest.raises(InvalidValue) as raised:
        read_back(kind, value)
    assert text in str(raised.value) and "secret" not in str(raised.value)


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        (Settings, Settings()),
        (Settings, Settings(folder="/srv")),
        (dict[int, list[Settings]], {1: [Settings()]}),
        (RootModel[list[Settings]], RootModel[list[Settings]]([Settings()])),
        (Account, Account("Ada")),
        (Page[int], Page(items=[1])),
        (dict[str, int], OrderedDict(a=1)),
        (Page[deque[int]], Page[deque[int]](items=[deque([1])])),
        (set[Decimal], frozenset({Decimal("1.50")})),
    ],
)
def test_an_ordinary_value_reads_back_equal(kind: Any, value: Any) -> None:
    assert read_back(kind, value) == value


@pytest.mark.parametrize(
    ("kind", "value", "copy"),
    [
        (Animal, Dog(name="Rex", breed="pug"), Animal(name="Rex")),
        (dict, {1: (date(2030, 1, 2), {b"a"})}, {"1": ["2030-01-02", ["YQ=="]]}),
        (list, [Cat(), Animal()], [{"name": "", "lives": 9}, {"name": ""}]),
        (Options, {"size": 1, "more": (1,)}, {"size": 1, "more": [1]}),
        (Login, Login(anything=(date(2030, 1, 2),)), Login(anything=["2030-01-02"])),
        (list[float | None], [math.nan, math.inf], [None, None]),
        (Mapping[str, Sequence[int]], {"a": (1,)}, {"a": [1]}),
    ],
)
def test_the_conversions_of_the_reference(kind: Any, value: Any, copy: Any) -> None:
    assert read_back(kind, value) == copy


def test_a_value_needs_no_equality_of_its_own() -> None:
    for kind, content in [(Box[list[Box[int]]], [Box(1)]), (Box[Decimal], Decimal("NaN"))]:
        box = Box(content)
        assert repr(dataclasses.asdict(read_back(kind, box))) == repr(dataclasses.asdict(box))
    moment = datetime(2030, 10, 27, 2, 30, tzinfo=Autumn(), fold=1)
    assert read_back(datetime, moment).timestamp() == moment.timestamp()


def test_a_class_can_declare_what_is_not_stored() -> None:
    copy = read_back(Declared, Declared(fullName=" Ada ", session="s", more=(1,)))
    assert copy.model_dump() == {"full_name": "Ada", "more": [1], "size": 3}
    assert copy.session == ""

    class Sparse(msgspec.Struct, omit_defaults=True, rename="camel", tag=True):
        page_size: int | msgspec.UnsetType = msgspec.UNSET

    assert read_back(Sparse, Sparse()) == Sparse()


@dataclass
class Untidy:
    name: str = None


class UntidyModel(pydantic.BaseModel):
    name: str = None
    others: list[Untidy] = []


@pytest.mark.parametrize("value", [Untidy(), UntidyModel(others=[Untidy("a"), Untidy()])])
def test_none_may_be_the_default_of_any_field(value: object) -> None:
    keys = TypedKeys("", type(value))
    assert keys.decode(b"k", keys.encode(b"k", value)) == value


@dataclass
class Order:
    prices: list[float]
    total: float = 0

    def __post_init__(self) -> None:
        self.total = sum(self.prices)


class Rounded(BaseModel):
    prices: list[Annotated[float, pydantic.PlainSerializer(lambda price: round(price, 0))]]
    tags: Annotated[list[str], pydantic.PlainSerializer(lambda tags: sorted(set(tags)))]


def test_what_loses_no_data_is_written() -> None:
    order = Order([])
    order.prices.append(1.5)
    assert read_back(Order, order) == Order([1.5])
    assert read_back(list[str], ("a",)) == ["a"]
    copy = read_back(Rounded, Rounded(prices=[1.2], tags=["b", "a"]))
    assert copy == Rounded(prices=[1], tags=["a", "b"])


def test_a_class_that_loses_data_is_refused() -> None:
    class Doubled(BaseModel):
        size: Annotated[int, pydantic.AfterValidator(lambda size: size * 2)]

    class Unread(BaseModel):
        size: int = Field(0, validation_alias="n")

    for value in (Doubled(size=1), Unread(n=1)):
        assert "$.size" in copy_or_refusal(type(value), value)


@pytest.mark.parametrize("base", [BaseModel, msgspec.Struct])
def test_the_refusal_of_a_union_of_records_names_what_works(base: Any) -> None:
    class Email(base):  # type: ignore[misc]  # the base is a parameter
        to: str

    class Sms(base):  # type: ignore[misc]  # the base is a parameter
        number: int

    with pytest.raises(InvalidRequest, match=r"tag=True.*RootModel"):
        TypedKeys("messages/", Email | Sms)


def test_the_unions_that_the_refusal_names_are_stored() -> None:
    class Email(msgspec.Struct, tag=True):
        to: str

    class Sms(msgspec.Struct, tag=True):
        number: int

    keys: TypedKeys[Email | Sms] = TypedKeys("messages/", Email | Sms)
    assert keys.decode(b"k", keys.encode(b"k", Sms(7))) == Sms(7)
