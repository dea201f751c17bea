"""The mirrors of typed views. A value is decoded once, when it arrives."""

import logging
from collections.abc import Mapping
from typing import Final

from raftudp.client.results import Change
from raftudp.client.typed.typed_keys import TypedKeys, key_bytes, key_text
from raftudp.client.watches.mirror import ThreadMirror
from raftudp.client.watches.mirror_form import NO_VALUE, MirrorForm, NoValue
from raftudp.errors import InvalidValue

_LOG: Final = logging.getLogger(__name__)


class TypedForm[T](MirrorForm[str, T]):
    """The form of a typed mirror's contents: keys without the prefix, each with its last valid
    decoded value. These values survive a restart of the watch, and a fork.
    """

    def __init__(self, keys: TypedKeys[T]) -> None:
        self._keys = keys
        self._good: dict[str, T] = {}
        self.errors: dict[str, str] = {}

    def key(self, given: str) -> str:
        return key_text(key_bytes(given))

    def likely_meant(self, key: str, prefix: bytes) -> str:
        return key.removeprefix(key_text(prefix))

    def convert(self, changes: list[Change], is_new: bool, /) -> list[tuple[str, T | NoValue]]:
        keys = [self._keys.short(change.key) for change in changes]
        if is_new:
            for key in {*self._good, *self.errors}.difference(keys):
                self._drop(key)

        converted: list[tuple[str, T | NoValue]] = []
        for key, change in zip(keys, changes, strict=True):
            is_valid = self._take(key, change)
            if is_valid or is_new:
                converted.append((key, self._good.get(key, NO_VALUE)))
        return converted

    def _take(self, key: str, change: Change) -> bool:
        """Apply a change to the last good values. Returns whether the change is valid."""
        if change.value is None:
            self._drop(key)
            return True

        try:
            self._good[key] = self._keys.decode(change.key, change.value)
        except InvalidValue as error:
            self.errors[key] = str(error)
            _LOG.warning("a mirror ignores a value: %s", error)
            return False

        self.errors.pop(key, None)
        return True

    def _drop(self, key: str) -> None:
        self._good.pop(key, None)
        self.errors.pop(key, None)


class TypedMirror[T](ThreadMirror[str, T]):
    """A `Mirror` of a typed view: its keys lack the view's prefix, and its values are decoded. A
    value that does not fit the type causes a warning in the log, and its key keeps the last valid
    value. All readers share the decoded objects, so don't change them.
    """

    _form: TypedForm[T]

    @property
    def errors(self) -> Mapping[str, str]:
        """The keys whose value in the store does not fit the type, each with the reason."""
        self._start_if_possible()
        return self._form.errors.copy()
