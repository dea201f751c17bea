"""Turns stored changes into the `Change` objects of users, once for all watches that get them."""

from raftudp.client.results import Change
from raftudp.core.store.keys.changes import KeyChange
from raftudp.core.store.keys.items import with_numbers


class SharedChanges(tuple[KeyChange, ...]):
    """The key changes in one answer to a watch request. All watches that shared the request use the
    same instance.
    """

    def __init__(self, _changes: object) -> None:
        self.converted: list[Change | None] = [None] * len(self)
        """The `Change` object for the change at each index, or None until `convert` has made it.
        Converting a large revision in one step would take too long.
        """

    def convert(self, number: int) -> Change:
        """Convert the change at index `number` to a `Change`, and cache it in `converted`."""
        stored = self[number]
        has_next = number + 1 < len(self)
        more = has_next and self[number + 1].revision == stored.revision

        change = self.converted[number] = as_change(stored, more=more)
        return change


def as_change(change: KeyChange, *, more: bool) -> Change:
    """Convert a stored `KeyChange` to the `Change` that a watch yields."""
    key, value, revision, create_revision, version, lease, _ = change
    made = Change(key, value, revision, more)
    # A new key needs no numbers.
    if value is None or create_revision != revision or version > 1 or lease:
        return with_numbers(made, (create_revision, version, lease))
    return made
