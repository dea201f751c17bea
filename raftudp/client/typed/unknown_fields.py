"""Carries the fields that a type does not know from the old JSON of a key to the new one.

A newer version of the program may have written them.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import chain
from typing import Any

import msgspec

from raftudp.client.typed.class_fields import (
    SCALARS,
    SEQUENCES,
    SETS,
    contents_of,
    extras_of,
    fields_of,
    is_root_model,
    parts_of,
    places_in_json,
)
from raftudp.client.typed.declared_types import PathStep
from raftudp.client.typed.differences import path_text
from raftudp.client.typed.value_format import ValueFormat, parse_exactly


@dataclass(slots=True)
class _OldPart:
    """A record or collection, as it was before the user's function could change it."""

    value: Any
    parts: dict[Any, Any]
    unknown: dict[Any, Any]
    """Parsed JSON by key, or by index for a Struct that is stored as an array."""
    inner: dict[Any, _OldPart]
    has_unknown: bool
    """Here, or further inside."""


class UnknownFields:
    """Those of one stored value. Create it before the value can change."""

    def __init__(self, form: ValueFormat, value: object, data: bytes) -> None:
        self._form = form
        self._by_identity: dict[int, _OldPart] = {}
        has_fields = form.is_json and type(value) not in SCALARS
        self._whole = self._collect(value, parse_exactly(data)) if has_fields else None

    def added_to(self, value: object, data: bytes) -> bytes:
        """The JSON of the new value with the unknown fields. Raises ValueError."""
        if self._whole is None or not self._whole.has_unknown:
            return data
        parsed = parse_exactly(data)
        additions = [*self._additions(self._whole, value, parsed, ())]
        for target, key, unknown in additions:
            _add(target, key, unknown)
        if self._fits(value, merged := msgspec.json.encode(parsed)):
            return merged
        # A validator reads one of these fields, such as a former name. So the type knows that one.
        for target, key, _ in reversed(additions):
            del target[key]
        for target, key, unknown in additions:
            _add(target, key, unknown)
            if not self._fits(value, msgspec.json.encode(parsed)):
                del target[key]
        return msgspec.json.encode(parsed)

    def _fits(self, value: object, data: bytes) -> bool:
        try:
            return not self._form.changes(value, data)
        except ValueError:
            return False

    def _collect(self, value: Any, parsed: Any) -> _OldPart | None:
        if is_root_model(value):
            return self._collect(value.root, parsed)
        if not isinstance(parsed, dict | list) or (listed := parts_of(value)) is None:
            return None
        parts = dict(listed)
        is_set = isinstance(value, SETS)
        places = _places_of_set(parts, parsed) if is_set else places_in_json(value, parsed)
        inner = {
            name: old
            for name, place in places.items()
            if (old := self._collect(parts[name], parsed[place]))
        }
        unknown = _unknown(value, parsed, places)
        has_unknown = bool(unknown) or any(old.has_unknown for old in inner.values())
        old = self._by_identity[id(value)] = _OldPart(value, parts, unknown, inner, has_unknown)
        return old

    def _additions(
        self, old: _OldPart | None, value: Any, parsed: Any, path: tuple[PathStep, ...]
    ) -> Iterator[tuple[Any, Any, Any]]:
        """Each unknown field: the object of the new JSON that gets it, its key, and its value."""
        value = _without_root(value)
        if not isinstance(parsed, dict | list) or (listed := parts_of(value)) is None:
            return
        parts = dict(listed)
        old = self._by_identity.get(id(value), old)  # an object keeps its fields if it moves
        inner = {}
        if old and _is_collection(old.value) and _is_collection(value):
            inner = _old_items(old, parts, path)
        elif old and isinstance(value, dict if isinstance(old.value, dict) else type(old.value)):
            inner = old.inner
            for key, unknown in old.unknown.items():
                is_array = isinstance(parsed, list)
                if isinstance(key, int) and key >= len(parsed) if is_array else key not in parsed:
                    yield parsed, key, unknown
        for name, place in places_in_json(value, parsed).items():
            below = (*path, PathStep(value, name))
            yield from self._additions(inner.get(name), parts[name], parsed[place], below)


def _unknown(value: Any, parsed: Any, places: dict[Any, Any]) -> dict[Any, Any]:
    fields = fields_of(value)
    if isinstance(parsed, list):
        is_struct = isinstance(value, msgspec.Struct)
        return (
            dict([*enumerate(parsed)][max(places.values(), default=-1) + 1 :]) if is_struct else {}
        )
    if fields is not None:
        known = {key for field in fields.values() for key in field.keys} | extras_of(value).keys()
        if isinstance(value, msgspec.Struct):
            known.add(value.__struct_config__.tag_field or "")
    elif isinstance(value, dict) and len(places) == len(value):  # a TypedDict omits unknown keys
        known = {*places.values()}
    else:
        return {}
    return {key: unknown for key, unknown in parsed.items() if key not in known}


def _places_of_set(items: dict[int, Any], parsed: Any) -> dict[int, int]:
    """A set has lost the order of its JSON. Find each record by its texts and integers."""
    places = {}
    for index, item in items.items():
        if fields_of(item) is None:
            continue
        parts = dict(parts_of(item) or ())
        candidates = [
            place
            for place, stored in enumerate(parsed)
            if all(
                parts[name] == stored[key]
                for name, key in places_in_json(item, stored).items()
                if type(parts[name]) in (str, int, bool)
            )
        ]
        if len(candidates) == 1:
            places[index] = candidates[0]
    return places


def _old_items(
    old: _OldPart, items: dict[int, Any], path: tuple[PathStep, ...]
) -> dict[int, _OldPart]:
    """For each item of a list, the old item that it continues. Raises ValueError."""
    if not old.has_unknown:
        return {}
    left, origins = dict(old.inner), dict[int, int]()
    new = {index: _without_root(item) for index, item in items.items() if type(item) not in SCALARS}
    positions = {id(one.value): index for index, one in left.items()}
    for index, item in [*new.items()]:
        if id(item) in positions:
            origins[index] = positions[id(item)]
            left.pop(origins[index], None)
            del new[index]
    owners = defaultdict(list)
    for at, one in left.items():
        for mark in _marks(one.parts.items()):
            owners[mark].append(at)

    def shared_parts(item: object) -> dict[int, int]:
        """For each remaining old item, how many of its parts are equal to those of `item`."""
        marks = _marks(parts_of(item) or ())
        counts = Counter(chain.from_iterable(owners[mark] for mark in marks))
        return {at: count for at, count in counts.items() if at in left}

    for index, item in [*new.items()]:
        equal = [at for at, count in shared_parts(item).items() if count == len(left[at].parts)]
        if equal:
            origins[index] = index if index in equal else equal[0]
            del left[origins[index]], new[index]
    is_in_order = (
        len(items) == len(old.parts)
        and (len(new) == len(left) == 1 or not isinstance(old.value, SETS))
        and all(index == origin for index, origin in origins.items())
    )
    for index, item in new.items():
        shared = shared_parts(item)
        is_in_place = is_in_order and index in left
        is_closest = shared.get(index) == max(shared.values(), default=0)
        if is_in_place and is_closest and _is_related(item, left[index]):
            origins[index] = index
        elif any(left[at].has_unknown for at in (*shared, *([index] if is_in_place else []))):
            raise ValueError(
                f"the items of `{path_text(path)}` have fields that this type does not know, and"
                f" item {index} may be a new item or a changed one. Change items in place, or add,"
                " remove and reorder them in an update of its own"
            )
    return {index: old.inner[origin] for index, origin in origins.items()}


def _is_related(item: object, old: _OldPart) -> bool:
    """Whether they have an equal part. A default does not count, because new items have it too."""
    defaults = [(name, field.default) for name, field in (fields_of(item) or {}).items()]
    # An empty collection stands for the default of a factory.
    parts = [(name, part) for name, part in parts_of(item) or () if parts_of(part) != []]
    own = {*_marks(parts)}.difference(_marks(defaults))
    return not own.isdisjoint(_marks(old.parts.items()))


def _marks(parts: Iterable[tuple[Any, Any]]) -> list[str]:
    """Equal parts have equal marks."""
    return [repr((name, contents_of(part))) for name, part in parts]


def _is_collection(value: object) -> bool:
    """Whether items can change their position. The fields of a NamedTuple can't."""
    return isinstance(value, SEQUENCES + SETS) and not hasattr(value, "_fields")


def _without_root(value: Any) -> Any:
    return _without_root(value.root) if is_root_model(value) else value


def _add(target: Any, key: Any, unknown: object) -> None:
    if isinstance(target, list):
        target.append(unknown)
    else:
        target[key] = unknown
