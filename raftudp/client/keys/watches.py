"""What a watch has delivered, and what it must ask for next. All kinds of watches use it.

A watch of a prefix begins with one list of its keys, from the leader. From then on, only changes
are read. Their position names the cluster, its recovery epoch and the revision, because a recovery
may undo changes, and the revisions of another cluster mean something else.
"""

import re
from collections import deque
from typing import Final, NamedTuple

from raftudp.client.calls import in_bytes
from raftudp.client.keys.failures import error_of
from raftudp.client.requests import (
    WAIT_MS,
    Get,
    ListKeys,
    ReadChanges,
    ReadRange,
    WatchedRange,
    WatchKey,
    check_limits,
)
from raftudp.client.results import Change, Changes, Listing, RangeKeys, Value
from raftudp.client.shared_changes import SharedChanges
from raftudp.common.python_advice import START_AGAIN
from raftudp.core.consensus.vocabulary import Cluster
from raftudp.core.store.keys.commands import Failure, GetRange
from raftudp.core.store.keys.items import Item, with_numbers
from raftudp.errors import ChangesLost, InvalidRequest
from raftudp.limits import INTEGER_MAXIMUM, RESERVED_PREFIX

BUSY_WAIT_MS: Final = 100
"""How long a replica may wait for changes before it answers a watch that has just started or
received a change. This is less than `WAIT_MS`, so that a lost answer does not delay the next
changes for long.
"""

_POSITION: Final = re.compile(r"([0-9a-f]{32})-([0-9]{1,19})-([0-9a-f]{32})-([0-9]{1,19})")
NO_HISTORY: Final = GetRange(RESERVED_PREFIX, b"", limit=0, keys_only=False)
"""The dummy range that a watch reads to convert its start revision into a `Position`.

This range can be read at any revision, even one that the history no longer has. The answer
identifies the cluster, and a revision from before a recovery or restore is refused.
"""

type WatchStep = ListKeys | ReadChanges | ReadRange


class Position(NamedTuple):
    """A position in the change history of one cluster, from which a watch can continue."""

    cluster: Cluster
    revision: int
    """The revision up to which the watch has delivered all changes."""

    def __str__(self) -> str:
        cluster_id, epoch, epoch_id = self.cluster
        return f"{cluster_id.hex()}-{epoch}-{epoch_id.hex()}-{self.revision}"


def position_from(text: object) -> Position:
    """Read a position from its text, or raise InvalidRequest."""
    match = _POSITION.fullmatch(text) if isinstance(text, str) else None
    if match is not None:
        cluster_id, epoch, epoch_id, revision = match.groups()
        cluster = Cluster(bytes.fromhex(cluster_id), int(epoch), bytes.fromhex(epoch_id))
        position = Position(cluster, int(revision))
        if max(cluster.epoch, position.revision) <= INTEGER_MAXIMUM:
            return position

    raise InvalidRequest(
        f"`after` is a revision or the `position` of an earlier watch, not {text!r}"
    )


class WatchProgress:
    """The state of one watch. It has no I/O: submit `next_request`, and give the result to
    `receive`.
    """

    def __init__(
        self,
        watched: bytes | WatchedRange,
        after: Position | int | None,
        *,
        is_one_key: bool = False,
    ) -> None:
        """Start a watch of `watched`, a prefix or a range. If `after` is None, a watch of a prefix
        first delivers the existing keys. For a range, the caller must call `continue_in`.
        """
        self._watched = watched
        self._is_one_key = is_one_key
        self.prefix: Final = watched if isinstance(watched, bytes) else b""
        self.key: Final = WatchKey()

        self.cluster = after.cluster if isinstance(after, Position) else None
        """The cluster and recovery epoch that this watch's revisions belong to. None until they are
        known.
        """
        self.revision = after.revision if isinstance(after, Position) else after
        """The revision up to which the consumer has taken all changes. None until it has taken the
        initial contents.
        """
        self._read = self.revision or 0
        """The revision up to which all changes were read from the replicas."""

        self._start: ListKeys | ReadRange | None = None
        """The watch's initial request: a list of the current keys, or a read that validates the
        start revision. None once it is answered, or if the watch needs none.
        """
        if isinstance(watched, bytes) and after is None:
            self._start = ListKeys(watched, watch=self.key, is_one_key=is_one_key)
        elif isinstance(watched, bytes) and isinstance(after, int):
            self._start = ReadRange(NO_HISTORY, after, entries=0)

        self._contents: deque[Item] = deque()
        self._changes: deque[SharedChanges] = deque()
        """The received changes that the consumer has not fully taken, as one batch per answer,
        oldest first. They are delivered after the initial keys in `_contents`.
        """
        self._taken = 0
        """How many changes of the first batch in `_changes` the consumer has taken."""
        self._contents_at = 0

        self.is_current = False
        """Whether the watch has caught up: the replica that answered last had no further changes to
        send.
        """
        self._wait_ms = BUSY_WAIT_MS

    @property
    def is_starting(self) -> bool:
        """Whether the watch's initial request is still unanswered. That request lists the current
        keys, or validates the start revision.
        """
        return bool(self._start)

    @property
    def has_begun(self) -> bool:
        """Whether the revision is known after which the watch delivers all changes."""
        return not isinstance(self._start, ListKeys)

    @property
    def position(self) -> Position | None:
        """The position from which a new watch can resume this one. None until the consumer has
        taken the keys that existed when the watch began.
        """
        if self._start or self.cluster is None or self.revision is None:
            return None
        return Position(self.cluster, self.revision)

    def continue_in(self, cluster: Cluster) -> None:
        """Let a watch of a range continue from its revision in this cluster and recovery epoch."""
        self.cluster = cluster

    def next_request(self, timeout_s: float) -> WatchStep:
        """Return the watch's next request. The replica is asked to wait for changes for at most
        half of `timeout_s`.
        """
        if self._start:
            return self._start
        assert self.cluster is not None, "the first read has told it"

        watched = self._watched
        wait_ms = min(self._wait_ms, int(timeout_s * 500))
        if isinstance(watched, WatchedRange):
            return ReadChanges(b"", self.cluster, self._read, wait_ms, range=watched)
        return ReadChanges(
            watched, self.cluster, self._read, wait_ms, watch=self.key, is_one_key=self._is_one_key
        )

    def receive(self, answer: Value) -> None:
        """Take in the result of `next_request`. Raises if the watch can't start at its revision."""
        if isinstance(answer, Changes):
            if new := answer.changes:
                shared = new if type(new) is SharedChanges else SharedChanges(new)
                self._changes.append(shared)
            self.advance(answer)
        else:
            self._receive_start(answer)
            self._start = None
        if not (self._start or self._contents or self._changes):
            self.revision = self._read

    def advance(self, answer: Changes) -> None:
        """Advance the watch's read position past `answer`, without queuing its changes. A caller
        that delivers the changes itself uses this in place of `receive`.
        """
        self._read = max(self._read, answer.revision)
        self.is_current = not answer.more
        self._wait_ms = BUSY_WAIT_MS if answer.changes else min(2 * self._wait_ms, WAIT_MS)
        if isinstance(self._watched, WatchedRange) and self._watched.is_new:
            self._watched = self._watched._replace(is_new=False)

    def _receive_start(self, answer: Value) -> None:
        if isinstance(answer, Listing):
            self.cluster = answer.cluster
            self._contents += answer.items
            self._read = self._contents_at = answer.revision
            self.is_current = True
            return

        assert isinstance(answer, RangeKeys)
        if answer.failure is Failure.COMPACTED:
            raise ChangesLost(
                f"the watch can't start after revision {self.revision}: the cluster was recovered"
                f" or restored since then, and earlier changes may have been undone. {START_AGAIN}"
            )
        if answer.failure:
            raise error_of(answer.failure)
        self.cluster = answer.cluster

    def next_change(self) -> Change | None:
        """Return the next change, or None if more must be read. `revision` advances after the last
        key of the initial contents, and after the last change of each revision.
        """
        contents = self._contents
        changes = self._changes

        if contents:
            item = contents.popleft()
            if not contents:
                self.revision = self._contents_at if changes else self._read
            numbers = (item.create_revision, item.version, item.lease)
            change = Change(*item, more=bool(contents))
            return with_numbers(change, numbers)

        if not changes:
            return None

        answer = changes[0]
        number = self._taken
        change = answer.converted[number] or answer.convert(number)
        self._taken = (number + 1) % len(answer)
        if not self._taken:
            changes.popleft()
        if not change.more:
            self.revision = change.revision if changes else self._read
        return change


def new_watch(
    prefix: str | bytes, after: str | int | None, *, exact: bool = False
) -> WatchProgress:
    """Start to watch the keys that begin with a prefix, or one key. Raises InvalidRequest."""
    wanted = in_bytes(prefix)
    read = Get(wanted) if exact else ListKeys(wanted)
    check_limits(read)

    if after is None or (type(after) is int and 0 <= after <= INTEGER_MAXIMUM):
        return WatchProgress(wanted, after, is_one_key=exact)
    return WatchProgress(wanted, position_from(after), is_one_key=exact)
