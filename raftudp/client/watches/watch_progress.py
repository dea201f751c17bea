"""What a watch has delivered, and what it must ask for next. It has no I/O.

A watch begins with the contents under its prefix at one revision, as if one consistent read had
returned them. They are read page by page from the leader, so that they include all that was written
before. If keys changed between the pages, the changes are read as well and applied to the contents.

From then on, only changes are read. Their position names the cluster, its recovery epoch and the
revision, because revisions of another cluster or epoch mean something else.
"""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Sequence
from typing import Final, NamedTuple, TypeAlias

from raftudp.client.calls import in_bytes
from raftudp.client.requests import WAIT_MS, ListKeys, ReadChanges, check_limits
from raftudp.client.results import Change, Changes, Listing
from raftudp.consensus.vocabulary import Cluster
from raftudp.errors import ChangesLost, InvalidRequest
from raftudp.limits import INTEGER_MAXIMUM
from raftudp.store.keys.changes import KeyChange
from raftudp.store.keys.items import Item

BUSY_WAIT_MS: Final = 100
"""Replaces `WAIT_MS` after a change, so that a lost answer does not delay the next ones long."""
START_WAIT_MS: Final = 20
"""The same while the contents are read, because all changes may have been read already."""
STARTS_MAXIMUM: Final = 5
"""How often the contents are read, if too many changes are made meanwhile."""

_POSITION: Final = re.compile(r"([0-9a-f]{32})-([0-9]{1,19})-([0-9a-f]{32})-([0-9]{1,19})")

WatchStep: TypeAlias = ListKeys | ReadChanges


class Position(NamedTuple):
    """A place in the changes of one cluster."""

    cluster: Cluster
    revision: int
    """All changes up to this revision were delivered."""

    def __str__(self) -> str:
        cluster_id, epoch, epoch_id = self.cluster
        return f"{cluster_id.hex()}-{epoch}-{epoch_id.hex()}-{self.revision}"


def position_from(text: object) -> Position:
    """Read a position from its text, or raise InvalidRequest."""
    match = _POSITION.fullmatch(text) if isinstance(text, str) else None
    if match is None or max(int(match[2]), int(match[4])) > INTEGER_MAXIMUM:
        raise InvalidRequest(f"`after` is the `position` of an earlier watch, not {text!r}")
    cluster = Cluster(bytes.fromhex(match[1]), int(match[2]), bytes.fromhex(match[3]))
    return Position(cluster, int(match[4]))


class WatchProgress:
    """Of one watch."""

    def __init__(self, prefix: bytes, after: str | None) -> None:
        """Raises InvalidRequest if `after` is not a position."""
        self._prefix = prefix
        self._read: Position | None = None if after is None else position_from(after)
        """All changes up to here were read."""
        self._delivered = self._read
        """All changes up to here were taken."""
        self._ready: deque[tuple[Change, Position | None]] = deque()
        """Changes that were read and not taken yet, each with the position after it."""
        self.is_current = False
        """Whether the last answer had everything that its replica knew."""
        self._wait_ms = BUSY_WAIT_MS
        self._starts = 0
        self._contents: dict[bytes, Item] | None = None
        """The contents, while changes that were made during the reading are still missing."""
        self._complete_at = 0
        """The revision that these changes must reach."""

    @property
    def position(self) -> str | None:
        """Where another watch can continue. None until the contents were taken."""
        return None if self._delivered is None else str(self._delivered)

    @property
    def is_starting(self) -> bool:
        """Whether the contents are not complete yet."""
        return self._read is None or self._contents is not None

    def next_change(self) -> Change | None:
        """The next change, or None if more must be read."""
        if not self._ready:
            return None
        change, position = self._ready.popleft()
        if position is not None:
            self._delivered = position
        return change

    def next_request(self, timeout_s: float) -> WatchStep:
        """What to ask for. A replica never waits for longer than half of the timeout."""
        if self._read is None:
            self._starts += 1
            return ListKeys(self._prefix)
        wait_ms = START_WAIT_MS if self.is_starting else self._wait_ms
        wait_ms = min(wait_ms, int(timeout_s * 500))
        return ReadChanges(self._prefix, self._read.cluster, self._read.revision, wait_ms)

    def receive(self, answer: Listing | Changes) -> None:
        """Take in what was asked for."""
        if isinstance(answer, Listing):
            assert answer.cluster is not None, "only a member of a cluster answers"
            self._contents = {item.key: item for item in answer.items}
            self._read = Position(answer.cluster, answer.first_applied_index)
            self._complete_at = answer.applied_index
            self.is_current = True
        else:
            assert self._read is not None, "changes are asked for after a position"
            self._read = self._read._replace(revision=answer.revision)
            self.is_current = not answer.more
            if self._contents is None:
                self._wait_ms = BUSY_WAIT_MS if answer.changes else min(2 * self._wait_ms, WAIT_MS)
                self._add(answer.changes, self._read)
            else:
                _apply(answer.changes, self._contents)
        if self._contents is not None and self._read.revision >= self._complete_at:
            items = [self._contents[key] for key in sorted(self._contents)]
            self._contents = None
            last = len(items) - 1
            for number, (key, value, revision) in enumerate(items):
                position = self._read if number == last else None
                self._ready.append((Change(key, value, revision, number < last), position))
        if not self._ready and not self.is_starting:
            self._delivered = self._read

    def lose(self, error: ChangesLost) -> None:
        """Changes are lost. Raises the error, unless the contents can be read again."""
        if not self.is_starting or self._starts >= STARTS_MAXIMUM:
            raise error
        self._read = self._contents = None

    def _add(self, changes: Sequence[KeyChange], read: Position) -> None:
        """Add changes. The position moves after the last one of each revision."""
        for number, (key, value, revision) in enumerate(changes, 1):
            more = number < len(changes) and changes[number].revision == revision
            after = read.revision if number == len(changes) else revision
            position = None if more else read._replace(revision=after)
            self._ready.append((Change(key, value, revision, more), position))


def new_watch(prefix: str | bytes, after: str | None) -> WatchProgress:
    """Start to watch the keys that begin with a prefix."""
    wanted = in_bytes(prefix)
    check_limits(ListKeys(wanted))
    return WatchProgress(wanted, after)


def _apply(changes: Sequence[KeyChange], contents: dict[bytes, Item]) -> None:
    for key, value, revision in changes:
        if value is None:
            contents.pop(key, None)
        else:
            contents[key] = Item(key, value, revision)
