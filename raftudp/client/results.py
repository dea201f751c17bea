"""The results of a client's calls."""

from collections.abc import Iterable, Sequence
from typing import NamedTuple, TypeAlias

from raftudp.core.consensus.vocabulary import Cluster
from raftudp.core.store.commands import CallStatus, Outcome
from raftudp.core.store.keys.changes import KeyChange
from raftudp.core.store.keys.commands import Failure, Page, Receipt
from raftudp.core.store.keys.items import Item, KeyNumbers
from raftudp.core.store.keys.records import KeyValue
from raftudp.diagnosis.reports import ServerReport as ServerReport  # noqa: PLC0414 (a result too)
from raftudp.formats.wire.client_messages import Answer, BackupBlock, StatusAnswer


class Written(NamedTuple):
    """The result of a put."""

    revision: int
    """The revision of this change."""
    request_id: str
    """The ID of the request in the replicas' logs. Replicas log requests that failed or were
    slow.
    """


class Deleted(NamedTuple):
    """The result of a delete. It is true if a key was deleted."""

    found: bool
    """Whether a key was deleted. If not, the key was absent or had another value than expected, and
    nothing was changed.
    """
    revision: int
    request_id: str

    def __bool__(self) -> bool:
        return self.found


class PrefixDeleted(NamedTuple):
    """The result of `delete_prefix`."""

    deleted: int | None
    """The number of deleted keys. None in the rare case that the answer was lost, and the next
    leader has only a snapshot from after the deletion.
    """
    revision: int


class Swapped(NamedTuple):
    """The result of a compare-and-set. It is true if the key was written."""

    swapped: bool
    """Whether the key was written. If not, it did not have the expected value or revision, and
    nothing was changed.
    """
    revision: int
    request_id: str

    def __bool__(self) -> bool:
        return self.swapped


class Transacted(NamedTuple):
    """The result of a transaction. It is true if the changes were made."""

    done: bool
    """Whether the changes were made. If not, a condition was not met, and nothing was changed."""
    revision: int
    """The new revision of all keys that were written."""
    request_id: str

    def __bool__(self) -> bool:
        return self.done


class LockTaken(Swapped):
    """The result of a write that took a lock, if the leader has sent the token with it."""

    value: bytes
    """The value of the lock's key: the fencing token, a space and the owner."""

    @classmethod
    def of(cls, value: bytes, revision: int, request_id: str) -> LockTaken:
        """The result of the write that has given the lock's key this value."""
        taken = cls(True, revision, request_id)
        taken.value = value
        return taken


class LockUnwanted(Transacted):
    """The result of a release, if the leader knows of no other client that wants the lock."""


class Renewed(NamedTuple):
    """The result of renewing a key's time to live. It is true if the key was renewed."""

    done: bool
    """Whether the key was renewed. If not, it has expired, was changed, or has no time to live."""
    revision: int
    request_id: str

    def __bool__(self) -> bool:
        return self.done


class Replied(NamedTuple):
    """The answer of a user's own state machine to a command or a query."""

    data: bytes
    """The state machine's result if `status` is DONE. Otherwise a text that says why it rejected
    the request or failed.
    """
    status: CallStatus
    revision: int
    """The log index of the command; for a query, the index up to which commands were executed."""


class Executed(NamedTuple):
    """The result of a command of `core.store.keys.commands`."""

    receipt: Receipt
    pages: tuple[Page | None, ...]
    """The first page of keys for each range read that the transaction executed. An entry is None if
    the answer lacks that page, so that the client must request it.
    """
    revision: int
    """The store's revision after the command. It is known even if the replicas no longer have the
    command's detailed result (`receipt`).
    """
    request_id: str


class Found(NamedTuple):
    """The result of a get."""

    item: Item | None
    """The key with its value and revision, or None if the key is absent."""
    applied_index: int
    """The revision of the answering replica's store when it read the key."""


class Listing(NamedTuple):
    """Keys in order, with their values."""

    items: tuple[Item, ...]
    applied_index: int
    """The revision at which the keys were read; another name for `revision`."""
    first_applied_index: int
    """The revision at which the first page was read. All pages are read at one revision, so it
    equals `revision`.
    """
    cluster: Cluster | None
    """The cluster that answered, with its recovery epoch."""
    more: bool = False
    """Whether more keys follow, if only one page was wanted."""

    @property
    def revision(self) -> int:
        """The revision at which the keys were read. Pass it on to read the next page at the same
        one.
        """
        return self.applied_index


class Items(list[Item]):
    """The result of `list`: an ordinary list that also names its revision."""

    def __init__(self, items: Iterable[Item] = (), revision: int = 0) -> None:
        super().__init__(items)
        self.revision: int = revision
        """The revision at which the keys were read."""


class RangeKeys(NamedTuple):
    """The result of `ReadRange`."""

    failure: Failure
    revision: int
    """The revision at which the keys were read."""
    current: int
    items: Sequence[KeyValue]
    total: int
    """The number of keys in the whole range."""
    cluster: Cluster | None = None
    """The cluster that answered, with its recovery epoch."""


class Changes(NamedTuple):
    """The next changes of a watch. Those of one revision are never separated."""

    changes: tuple[KeyChange, ...]
    revision: int
    """The revision up to which the changes are complete."""
    more: bool
    """Whether the watch may not have caught up yet, usually because the replica has later
    revisions.
    """
    is_turn: bool = False
    """Whether the leader reports that the lock this client waits for is free, and that this client
    is next to try to take it.
    """


class Administered(NamedTuple):
    """An administrative request was accepted."""

    server: str
    """`host:port` of the replica that accepted the request."""


class Reported(NamedTuple):
    """The status of one server, from `Client.ask_status`."""

    answer: StatusAnswer


class Fetched(NamedTuple):
    """A block of a backup."""

    server: str
    """`host:port` of the replica that has the backup."""
    block: BackupBlock


class RestoreResult(NamedTuple):
    """The result of a command of `core.store.restores.commands`, which says what each outcome
    means.
    """

    outcome: Outcome
    revision: int


Value: TypeAlias = (
    Written
    | Deleted
    | Swapped
    | Transacted
    | Replied
    | Executed
    | Renewed
    | Found
    | Listing
    | RangeKeys
    | Changes
    | Administered
    | Answer
    | Fetched
    | RestoreResult
)
"""The result of an operation, if it did not fail."""


class _ChangeFields(NamedTuple):
    key: bytes
    value: bytes | None
    """The new value, or None if the key was deleted."""
    revision: int
    """The revision of the change. Changes of one command have the same revision."""
    more: bool
    """Whether the next change belongs to the same group as this one: both have the same revision,
    or both are part of the watch's initial contents.
    """


class Change(KeyNumbers, _ChangeFields):
    """A key with its new value, from a watch. It unpacks into key, value, revision and `more`.

    The other attributes are those of an `Item`. For a deletion they are 0.
    """


class FeatureLevel(NamedTuple):
    """Which features a cluster may use. See raftudp/docs/guides/operate/upgrade.md#go-back."""

    level: int | None
    """The feature level of the cluster: the highest that a server reports for its log. None if no
    server has reported one.
    """
    newest: int
    """The highest feature level that this version of raftudp supports. While all servers that
    answer run an older version, it is the highest level that one of them supports.
    """
    outdated: tuple[str, ...]
    """The names of the servers that don't support `newest`."""
    unknown: tuple[str, ...]
    """The names of the servers that have not answered."""


class Dump(NamedTuple):
    """The keys in one server's own store that begin with a prefix. They may be out of date."""

    name: str
    applied_index: int
    """The revision of the server's store at which the keys were read."""
    items: tuple[Item, ...]
