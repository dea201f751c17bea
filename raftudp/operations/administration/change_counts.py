"""Counts the keys that a restore or an import would change, and keeps examples."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from raftudp.client.requests import ConditionalChange
from raftudp.operations.administration.backup_file import shown_key

EXAMPLES: Final = 5
"""Keys that are shown for each kind of change."""


class ChangeCount:
    """The changes of one kind."""

    def __init__(self, verb: str, detail: str = "") -> None:
        self._verb, self._detail = verb, detail
        self.keys = 0
        self._first: list[bytes] = []

    def add(self, key: bytes) -> None:
        """Count the next key."""
        self.keys += 1
        if self.keys <= EXAMPLES:
            self._first.append(key)

    def add_all(self, keys: Sequence[bytes]) -> None:
        """Count the next keys."""
        self.keys += len(keys)
        self._first += keys[: EXAMPLES - len(self._first)]

    def __str__(self) -> str:
        examples = ", ".join(map(shown_key, self._first)) + ", ..." * (self.keys > EXAMPLES)
        what = f"{self._verb} {self.keys} key{'' if self.keys == 1 else 's'} {self._detail}"
        return f"{what.rstrip()}: {examples}"


def count_changes(all_changes: Iterable[ConditionalChange]) -> list[ChangeCount]:
    """How many keys are added, changed and deleted."""
    added, changed, deleted = map(ChangeCount, ("add", "change", "delete"))
    for change in all_changes:
        kind = added if change.before is None else deleted if change.after is None else changed
        kind.add(change.key)
    return [added, changed, deleted]
