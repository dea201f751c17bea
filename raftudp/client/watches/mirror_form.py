"""The form in which a mirror keeps keys and values."""

from abc import ABC, abstractmethod
from enum import Enum
from typing import Final

from raftudp.client.calls import in_bytes
from raftudp.client.results import Change


class NoValue(Enum):
    """The type of `NO_VALUE`."""

    NO_VALUE = "no value"


NO_VALUE: Final = NoValue.NO_VALUE
"""Placeholder for the value of an absent key. None would not do, because it can be a typed value.
"""


class MirrorForm[K, V](ABC):
    @abstractmethod
    def key(self, given: str | K) -> K:
        """Convert a caller's key to the form in which the mirror stores keys. Raises InvalidRequest
        if the key is invalid.
        """

    @abstractmethod
    def likely_meant(self, key: K, prefix: bytes) -> K:
        """Return the key that the caller probably meant, if it wrongly included or omitted the
        mirror's prefix.
        """

    @abstractmethod
    def convert(self, changes: list[Change], is_new: bool, /) -> list[tuple[K, V | NoValue]]:
        """Convert a watch's changes to pairs of key and value, with `NO_VALUE` for an absent key.
        `is_new` means that the changes replace all contents of the mirror.
        """


class PlainForm(MirrorForm[bytes, bytes]):
    """The form of an untyped mirror's contents: keys include the prefix, and keys and values are
    bytes.
    """

    def key(self, given: str | bytes) -> bytes:
        return in_bytes(given)

    def likely_meant(self, key: bytes, prefix: bytes) -> bytes:
        return key if key.startswith(prefix) else prefix + key

    def convert(
        self, changes: list[Change], _is_new: bool, /
    ) -> list[tuple[bytes, bytes | NoValue]]:
        return [(key, NO_VALUE if value is None else value) for key, value, _, _ in changes]
