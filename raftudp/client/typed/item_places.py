"""Matches the items of a collection with the elements of its JSON array.

Positions are not reliable: a set has no order, and a class may sort or filter a list. So the array
is decoded again without the class that owns it, and items are matched by equality.
"""

import sys
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import lru_cache
from types import GenericAlias
from typing import Any, get_args, get_origin

import msgspec

from raftudp.client.typed.class_fields import contents_of, is_model
from raftudp.client.typed.declared_types import PathStep, hints_at
from raftudp.client.typed.differences import differences
from raftudp.client.typed.value_format import ValueFormat, plain_json


def places_read(kind: Any, path: tuple[PathStep, ...], items: Any, array: Any) -> dict[int, int]:
    """Map the index of each item to the index in `array` from which it was read, if known."""
    data = msgspec.json.encode(array)
    for read in _readers(kind, path):
        with suppress(Exception):  # a user's validator can raise any error
            copies = dict(enumerate(read(data)))
            originals = dict(enumerate(items))
            places = _equal(originals, copies, ignored=frozenset())
            if len(places) < len(items):
                # A random default is not from the JSON. It differs between two readings.
                first_reading = list(copies.values())
                second_reading = list(read(data))
                random_fields = frozenset(
                    (type(step.owner), step.name)
                    for one in differences(first_reading, second_reading)
                    for step in one.path[-1:]
                )

                for place in places.values():
                    del copies[place]
                left = {index: item for index, item in enumerate(items) if index not in places}
                places |= _equal(left, copies, ignored=random_fields)

            if places:
                return places
    return {}


def places_written(kind: Any, path: tuple[PathStep, ...], items: Any, array: Any) -> dict[int, int]:
    """Map the index of each item to the index at which it was written in the JSON `array`. The
    indexes can differ only inside a pydantic model, whose serializer may reorder items.
    """
    if not any(is_model(type(step.owner)) for step in path):
        return {index: index for index in range(len(items))}

    with suppress(TypeError, ValueError):
        items_json = {index: plain_json(item) for index, item in enumerate(items)}
        elements_json = {index: plain_json(element) for index, element in enumerate(array)}
        places = _equal(items_json, elements_json, ignored=frozenset())
        if len(places) == len(items):
            return places
    return places_read(kind, path, items, array)


def _equal(
    items: dict[int, Any], copies: dict[int, Any], ignored: frozenset[Any]
) -> dict[int, int]:
    free = defaultdict(list)
    for place, copy in reversed(copies.items()):
        free[contents_of(copy, ignored)].append(place)

    places = {}
    for index, item in items.items():
        contents = contents_of(item, ignored)
        if equal := free.get(contents):
            places[index] = equal.pop()
    return places


def _readers(kind: Any, path: tuple[PathStep, ...]) -> Iterator[Callable[[bytes], Any]]:
    is_in_model = any(is_model(type(step.owner)) for step in path)
    with suppress(Exception):  # a type that only its owner can read
        for hint in hints_at(kind, path):
            if arguments := get_args(hint):
                ordered = hint if get_origin(hint) is tuple else GenericAlias(list, arguments[:1])
                yield _reader(ordered, is_in_model=is_in_model)


@lru_cache(maxsize=1024)
def _reader(kind: Any, *, is_in_model: bool) -> Any:
    if is_in_model:
        return sys.modules["pydantic"].TypeAdapter(kind).validate_json
    return ValueFormat(kind).read
