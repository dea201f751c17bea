"""Carries the fields that a type does not know from the old JSON of a key to the new one.

A newer version of the program may have written them. Old and new parts of a value are matched by
field name or mapping key, and items of collections by identity or equality. An unmatched item
counts as new, and gets no unknown fields.
"""

from collections import Counter, defaultdict
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from itertools import chain
from typing import Any, Final

import msgspec

from raftudp.client.typed.class_fields import (
    SCALARS,
    SEQUENCES,
    SETS,
    contents_of,
    extras_of,
    fields_of,
    is_of_kind,
    is_root_model,
    known_keys,
    parts_of,
    places_in_json,
)
from raftudp.client.typed.declared_types import PathStep
from raftudp.client.typed.item_places import places_read, places_written
from raftudp.client.typed.value_format import ValueFormat, parse_exactly, plain_json

_NESTED: Final = (dict, list)


@dataclass(slots=True)
class _OldPart:
    """A record or collection, as it was before the user's function could change it."""

    value: Any
    stored: Any
    """The parsed JSON from which `value` was read."""
    unknown: dict[Any, Any]
    """The parsed JSON of the stored fields that the type does not declare, by JSON key, or by index
    for a Struct that is stored as an array.
    """
    inner: dict[Any, _OldPart]
    has_unknown: bool
    """Whether this part, or any part inside it, has unknown fields."""
    items: list[object] | None = None
    """A hashable copy of each item (see `contents_of`), for matching old and new items after the
    update. None unless this part is a sequence or set.
    """
    written: object = None
    """The JSON encoding of the items before the update, if this part is a sequence or set;
    otherwise None. It reveals changes that `==` misses, such as from 1 to True.
    """


class UnknownFields:
    """The unknown fields of one stored value. Create this object before the value can change."""

    def __init__(self, form: ValueFormat, value: object, data: bytes) -> None:
        self._form = form
        self._by_identity: dict[int, _OldPart] = {}
        self._additions: dict[Any, list[tuple[Any, Any]]] = defaultdict(list)
        """The unknown fields to add to the new JSON. Each key is a pair of a class and the field's
        JSON key or index. Each value lists pairs of a JSON object or array that gets the field, and
        the field's stored value.
        """
        self.are_dropped = False
        """Whether the update may have lost unknown fields, because a collection's items were
        replaced or could not be matched with their JSON. The caller then logs a warning.
        """

        may_have_some = form.is_json and type(value) not in SCALARS
        with suppress(TypeError, ValueError):
            may_have_some = may_have_some and plain_json(value) != data
        self._whole = self._collect(value, parse_exactly(data), ()) if may_have_some else None

    def added_to(self, value: object, data: bytes) -> bytes:
        """Return `data`, the JSON of the new `value`, with the old value's unknown fields added."""
        if self._whole is None:
            return data

        copy = self._form.read(data)
        # First try the stored JSON of unchanged collections. That fails if their items have got
        # random defaults. Then carry the fields item by item.
        for keeps_arrays in (True, False):
            self._additions.clear()
            parsed = parse_exactly(data)
            self._carry(self._whole, value, parsed, (), keeps_arrays=keeps_arrays)
            if self._add(list(self._additions), parsed, copy):
                return msgspec.json.encode(parsed)

        # A validator reads one of these fields, such as a former name. So the type knows that one.
        for field in self._additions:
            self._add([field], parsed, copy)
        return msgspec.json.encode(parsed)

    def _add(self, fields: list[Any], parsed: Any, copy: object) -> bool:
        """Add the unknown `fields` to the JSON `parsed`, unless it would then decode to a value
        other than `copy`. Returns whether they were added.
        """
        added = [
            (key, target, unknown)
            for kind, key in fields
            for target, unknown in self._additions[kind, key]
        ]
        for key, target, unknown in added:
            if isinstance(target, list):
                target.append(unknown)
            else:
                target[key] = unknown

        with suppress(ValueError):
            data = msgspec.json.encode(parsed)
            if not self._form.changes(copy, data):
                return True

        for key, target, _ in added:
            if isinstance(target, list):
                target.pop()
            else:
                del target[key]
        return False

    def _collect(self, value: Any, parsed: Any, path: tuple[PathStep, ...]) -> _OldPart | None:
        if is_root_model(value):
            return self._collect(value.root, parsed, (*path, PathStep(value, "root")))
        if (nested := _nested_parts(value, parsed)) is None:
            return None

        old = _OldPart(value, parsed, unknown={}, inner={}, has_unknown=False)
        self._by_identity[id(value)] = old

        places: dict[Any, Any] = {}
        if isinstance(parsed, list) and _is_collection(value):
            old.items = list(map(contents_of, value))
            old.written = _written(value)
            if any(isinstance(one, _NESTED) for one in parsed):
                places = places_read(self._form.kind, path, value, parsed)
        else:
            places = places_in_json(value, parsed) if nested else {}
            old.unknown = _unknown(value, parsed)
            old.has_unknown = bool(old.unknown)

        for name, part in nested:
            if name not in places:
                old.has_unknown |= old.items is not None and fields_of(part) is not None
                continue

            place = places[name]
            below = (*path, PathStep(value, name))
            if inner := self._collect(part, parsed[place], below):
                old.inner[name] = inner
                old.has_unknown |= inner.has_unknown
        return old

    def _carry(
        self,
        old: _OldPart | None,
        value: Any,
        parsed: Any,
        path: tuple[PathStep, ...],
        *,
        keeps_arrays: bool,
    ) -> None:
        """Record in `_additions` the unknown fields that must be copied from `old` to `parsed`, the
        JSON of the new `value`. With `keeps_arrays`, unchanged collections in `parsed` are replaced
        by their stored JSON.
        """
        while is_root_model(value):
            path = (*path, PathStep(value, "root"))
            value = value.root
        if (nested := _nested_parts(value, parsed)) is None:
            return

        old = self._by_identity.get(id(value), old)  # an object keeps its fields if it moves
        inner = {}
        if isinstance(parsed, list) and _is_collection(value):
            if old and old.items is not None:
                items = list(map(contents_of, value))
                if keeps_arrays and self._is_unchanged(old, value, items):
                    parsed[:] = old.stored
                    return
                inner = self._equal_items(old, nested, items)

            places = places_written(self._form.kind, path, value, parsed) if nested else {}
            are_some_unplaced = len(places) < len(nested)
            if old and old.has_unknown and are_some_unplaced:
                self.are_dropped = True
        else:
            places = places_in_json(value, parsed) if nested else {}
            if old and is_of_kind(value, type(old.value)):
                inner = old.inner
                is_array = isinstance(parsed, list)
                for key, unknown in old.unknown.items():
                    if is_array:
                        is_missing = isinstance(key, int) and key >= len(parsed)
                    else:
                        is_missing = key not in parsed
                    if is_missing:
                        self._additions[type(value), key].append((parsed, unknown))

        for name, part in nested:
            if name in places:
                below = (*path, PathStep(value, name))
                parsed_part = parsed[places[name]]
                self._carry(inner.get(name), part, parsed_part, below, keeps_arrays=keeps_arrays)

    def _is_unchanged(self, old: _OldPart, value: Any, items: list[object]) -> bool:
        old_count = len(old.items or ())
        if len(items) != old_count or _written(value) != old.written:
            return False
        if isinstance(value, SETS):
            return Counter(items) == Counter(old.items)
        if items != old.items:
            return False

        for index, item in enumerate(value):
            same = self._by_identity.get(id(item))
            if same is not None and same is not old.inner.get(index):
                return False
        return True

    def _equal_items(
        self, old: _OldPart, nested: list[tuple[int, Any]], items: list[object]
    ) -> dict[int, _OldPart]:
        """Match each new object in a collection with an equal old item that has left the
        collection. Returns the old items, by the index of the new object.
        """
        assert old.items is not None
        identities = {index: id(_without_root(item)) for index, item in nested}
        present = set(identities.values())
        gone = defaultdict(list)
        for index, one in reversed(old.inner.items()):
            if id(one.value) not in present:
                gone[old.items[index]].append(one)

        new = [index for index, one in identities.items() if one not in self._by_identity]
        found = {}
        for index in new:
            if equal := gone.get(items[index]):
                found[index] = equal.pop()

        if len(found) < len(new) and old.has_unknown:
            were_some_unplaced = len(old.inner) < len(old.items)
            unmatched = chain.from_iterable(gone.values())
            if were_some_unplaced or any(one.has_unknown for one in unmatched):
                self.are_dropped = True
        return found


def _nested_parts(value: Any, parsed: Any) -> list[tuple[Any, Any]] | None:
    """Return the fields or items of `value` that are not scalars, and so may contain unknown
    fields. Returns None if `value` has neither fields nor items.
    """
    if not isinstance(parsed, _NESTED):
        return None
    if type(parsed) is dict and fields_of(value):
        field_types = map(type, parsed.values())
        if SCALARS.issuperset(field_types):
            return []  # the usual item needs no list of its parts

    parts = parts_of(value)
    if parts is None:
        return None
    return [(name, part) for name, part in parts if type(part) not in SCALARS]


def _unknown(value: Any, parsed: Any) -> dict[Any, Any]:
    if isinstance(parsed, dict) and fields_of(value) is not None:
        kind: type = type(value)
        known = known_keys(kind)
        extras = extras_of(value)
        return {key: one for key, one in parsed.items() if key not in known and key not in extras}

    places = set(places_in_json(value, parsed).values())
    if isinstance(value, msgspec.Struct):
        last_known = max(places, default=-1)
        return {index: one for index, one in enumerate(parsed) if index > last_known}

    are_mappings = isinstance(value, Mapping) and isinstance(parsed, dict)
    if are_mappings and len(places) == len(value):
        return {key: one for key, one in parsed.items() if key not in places}  # of a TypedDict
    return {}


def _written(items: Any) -> object:
    try:
        if isinstance(items, SETS):
            return set(map(plain_json, items))
        return plain_json(list(items))
    except TypeError, ValueError:  # only their model can write them
        return repr(items)


def _is_collection(value: object) -> bool:
    """Whether `value` is a sequence or set, whose items can change their position. A NamedTuple
    does not count, because its fields have fixed positions.
    """
    return isinstance(value, SEQUENCES + SETS) and not hasattr(value, "_fields")


def _without_root(value: Any) -> Any:
    return _without_root(value.root) if is_root_model(value) else value
