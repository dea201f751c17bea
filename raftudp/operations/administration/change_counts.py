"""Counts the keys that a restore or an import would change, by the first part of the key."""

from collections import Counter
from collections.abc import Iterable, Sequence
from itertools import repeat
from typing import TYPE_CHECKING, Final

from raftudp.common.key_groups import GROUPS_SHOWN, group_of, group_pattern, groups_of
from raftudp.operations.administration.backup_file import shown_key

if TYPE_CHECKING:
    from raftudp.client.requests import ConditionalChange

EXAMPLES: Final = 5
"""The maximum number of individual keys that are listed as examples of each kind of change."""
_GROUPS_KEPT: Final = 1_000
_PART: Final = group_pattern(b"")


class ChangeCount:
    """Counts the keys with one kind of change, in total and by prefix. The counts of the largest
    prefixes are exact if the keys are added in sorted order.
    """

    def __init__(self, verb: str, detail: str = "") -> None:
        self._verb = verb
        self._detail = detail
        self.keys = 0
        self._first: list[bytes] = []
        self._folder = b""
        """The longest prefix that all counted keys share and that ends with a separator; empty if
        there is none. The keys are grouped by the part that follows it.
        """
        self._pattern = _PART
        self._groups: Counter[bytes] = Counter()

    def add(self, key: bytes) -> None:
        """Count the next key."""
        self.add_all((key,))

    def add_all(self, keys: Sequence[bytes]) -> None:
        """Count the next keys."""
        if not keys:
            return

        earlier = self._folder
        if not self.keys:
            self._group_below(_common_folder(min(keys), max(keys)))
        elif not all(map(bytes.startswith, keys, repeat(earlier))):
            lowest = min(earlier, *keys)
            highest = max(earlier, *keys)
            self._group_below(_common_folder(lowest, highest))
            self._groups = Counter({group_of(earlier, self._pattern): self.keys})

        self.keys += len(keys)
        missing_examples = EXAMPLES - len(self._first)
        self._first += keys[:missing_examples]
        if len(self._groups) < _GROUPS_KEPT:
            self._groups.update(groups_of(keys, self._pattern))
        else:
            # A key that is a group by itself can't be among the largest groups any more.
            matches = filter(None, map(self._pattern.match, keys))
            self._groups.update([found[0] for found in matches])

        if len(self._groups) > 2 * _GROUPS_KEPT:
            last = group_of(keys[-1], self._pattern)  # the next keys may belong to it
            largest = dict(self._groups.most_common()[:_GROUPS_KEPT])
            self._groups = Counter({**largest, last: self._groups[last]})

    def _group_below(self, folder: bytes) -> None:
        self._folder = folder
        self._pattern = group_pattern(folder)

    @property
    def names(self) -> str:
        """A text that lists the largest groups of keys with their counts.

        If there are few keys, or no group has more than one, the text lists the first keys instead.
        """
        largest = self._groups.most_common(GROUPS_SHOWN)
        if self.keys <= EXAMPLES or largest[0][1] == 1:
            examples = ", ".join(map(shown_key, self._first))
            return examples + self._rest(self.keys - len(self._first))

        # A group of one key summarises nothing, so a few of them are enough as examples.
        with_several_keys = [(name, count) for name, count in largest if count > 1]
        with_one_key = [(name, count) for name, count in largest if count == 1]
        shown = with_several_keys + with_one_key[:EXAMPLES]

        parts = [self._group_text(name, count) for name, count in shown]
        shown_keys = sum(count for _, count in shown)
        return ", ".join(parts) + self._rest(self.keys - shown_keys)

    def _group_text(self, name: bytes, count: int) -> str:
        if self._pattern.match(name):
            return f"{shown_key(name)} ({count})"
        return shown_key(name)

    def _rest(self, keys: int) -> str:
        """The text that counts the keys that are not shown, and names their common folder if
        any.
        """
        where = f" below {shown_key(self._folder)}" if self._folder else ""
        return f", and {keys} more{where}" if keys else ""

    @property
    def amount(self) -> str:
        """The number of keys as text, such as "2 keys with a lease"."""
        noun = "key" if self.keys == 1 else "keys"
        return f"{self.keys} {noun} {self._detail}".rstrip()

    def __str__(self) -> str:
        return f"{self._verb} {self.amount}: {self.names}"


def _common_folder(lowest: bytes, highest: bytes) -> bytes:
    end = 0
    while part := _PART.match(lowest, end):
        if not highest.startswith(part[0], end):
            break
        end = part.end()
    return lowest[:end]


def count_changes(all_changes: Iterable[ConditionalChange]) -> list[ChangeCount]:
    """How many keys are added, changed and deleted."""
    added, changed, deleted = map(ChangeCount, ("add", "change", "delete"))
    for change in all_changes:
        if change.before is None:
            added.add(change.key)
        elif change.after is None:
            deleted.add(change.key)
        else:
            changed.add(change.key)
    return [added, changed, deleted]
