"""A key as the clients return it."""

from typing import Any, NamedTuple, Self

from raftudp.core.store.keys.records import LONG_FLAG, LONG_HEAD_BYTES, NUMBERS, NUMBERS_AT
from raftudp.limits import REVISION_BYTES


class KeyNumbers:
    """A mixin that adds `create_revision`, `version` and `lease` to a named tuple. They can't be
    fields, because existing programs unpack the tuple.

    They are not compared, and not unpacked.
    """

    _numbers: tuple[int, ...] = ()
    """The create revision, the version and the lease ID. Empty stands for a key that was written
    once and has no lease.
    """

    @property
    def create_revision(self) -> int:
        """The revision at which the key was created."""
        latest: int = self.revision  # type: ignore[attr-defined]  # a field of the named tuple
        return min(self._numbers[0], latest) if self._numbers else latest

    @property
    def version(self) -> int:
        """How often the key was written since it was created: 1 for a new key."""
        return self._numbers[1] if self._numbers else 1

    @property
    def lease(self) -> int:
        """The ID of the key's lease; 0 if it has none."""
        return self._numbers[2] if self._numbers else 0

    def _replace(self, **fields: Any) -> Self:
        replaced: Self = super()._replace(**fields)  # type: ignore[misc]  # of the named tuple
        return with_numbers(replaced, self._numbers)

    __replace__ = _replace


def with_numbers[KeyT: KeyNumbers](new: KeyT, numbers: tuple[int, ...]) -> KeyT:
    """Give a new `Item` or `Change` its create revision, version and lease, and return it."""
    new._numbers = numbers
    return new


class _ItemFields(NamedTuple):
    key: bytes
    value: bytes
    revision: int
    """The revision of the key's latest change."""


class Item(KeyNumbers, _ItemFields):
    """A key with its value. It unpacks into key, value and revision. Only these are compared."""

    expires: bool | None = None
    """Whether the key had a lease or a time to live when `get` read it. None if that is not known,
    as for the items of a list.
    """


def item_of(key: bytes, record: bytes, revision: int) -> Item:
    """Decode a key's stored record into an `Item` with the given revision."""
    if not record[0] & LONG_FLAG:
        return Item(key, record[REVISION_BYTES:], revision)

    item = Item(key, record[LONG_HEAD_BYTES:], revision)
    numbers = NUMBERS.unpack_from(record, NUMBERS_AT)
    return with_numbers(item, numbers)
