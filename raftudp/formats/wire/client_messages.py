"""The messages between clients and replicas, except for `admin_messages`. `codec` encodes and
decodes them.

A `Write` names the *process* that must receive it. Only that process can accept it, and only once,
because its replay window rejects repeated datagrams. So a refusal is final, and the client can
distinguish "not executed" from "outcome unknown".

Replicas never send to a client unasked, except probes soon after large answers. The client repeats
requests that are not answered.
"""

from enum import IntEnum
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple, TypeAlias, Union

from raftudp.common.compat.moved_modules import moved_class
from raftudp.core.consensus.vocabulary import Cluster, Membership
from raftudp.core.store.commands import CallStatus, Outcome
from raftudp.core.store.keys.changes import Loss, Place
from raftudp.core.store.keys.commands import Failure, GetRange, Page, StoredEvent
from raftudp.core.store.keys.intervals import range_after

if TYPE_CHECKING:
    from raftudp.formats.wire.admin_messages import AnswerToAdmin, RequestOfAdmin

PROTOCOL: Final = 5
"""The version of these messages. It rises with each release that adds a request or an answer, and
if a release that is too old has the same one.
"""


class RefusalReason(IntEnum):
    """Why a replica refused a request.

    The numbers 1 to 9, 13, 15 to 20 and 23 to 26 are those of `core.consensus.outputs.Refusal`.
    """

    UNKNOWN = 0
    """Never sent. It stands for a reason of a later version."""
    NOT_LEADER = 1
    NOT_OPEN = 2
    TRANSFERRING = 3
    NO_TARGET = 4
    EMPTY = 5
    ALREADY_BOUND = 6
    TOO_LARGE = 7
    NOT_READY = 8
    OVERLOADED = 9
    OTHER_PROCESS = 10
    """The Write names a different process. Send Hello to get the current one."""
    INVALID = 11
    """The request is malformed or exceeds a limit."""
    CHALLENGE = 12
    """The challenge of the administrative request is unknown, already used or expired."""
    PENDING_LOST = 13
    """The leader lost its leadership before the write was committed. The outcome is unknown: ask
    the new leader.
    """
    UNKNOWN_SERVER = 14
    UNKNOWN_MEMBER = 15
    ALREADY_MEMBER = 16
    LAST_MEMBER = 17
    UNSAFE = 18
    OTHER_EPOCH = 19
    """The request does not name the replica's cluster in its current recovery epoch.

    So it was not executed. The client can send Hello to learn cluster and epoch. For administrative
    requests, see `core.consensus.outputs.Refusal`.
    """
    QUORUM_LOST = 20
    TOTAL_LOSS = 21
    """All replicas have lost their data: they are empty, but the marker file records a cluster."""
    NO_BACKUP = 22
    """The replica does not have this backup (any more). Start a new one."""
    NOT_SUPPORTED = 23
    """Only for RaiseLevel: a member runs a version that does not support the level. The refusal
    names this member.
    """
    VERSION_UNKNOWN = 24
    """Like `NOT_SUPPORTED`, for a member that has not answered the leader yet."""
    NO_MACHINE = 25
    """The replicas run no state machine of a user. Names the member, like NOT_SUPPORTED."""
    OTHER_MACHINE = 26
    """A member does not run the state machine of the leader. Names the member."""
    STORE_FULL = 27
    """Only for writes: the write would add data, and the leader's data limit is reached."""
    FORBIDDEN = 32
    """The application key does not allow the request."""
    CHANGES_KEYS = 33
    """Only for SkipCommand: later writes of keys could get other results. See `ForceSkip`."""
    UNKNOWN_REQUEST = 34
    """The version of the replica does not have this request or administrative action."""
    RESTORING = 35
    """A restore has begun and not ended. See `server.replica.guards.restore_refusals`."""
    NOT_ENCODED = 36
    """Only for requests that change nothing: the replica can't encode its answer."""

    @property
    def label(self) -> str:
        """The released text in log lines and metrics."""
        return "blank" if self is RefusalReason.EMPTY else self.name.lower()


class LeaderHint(NamedTuple):
    """The leader, as far as the answering replica knows."""

    name: str
    address: str
    """`host:port`. Name and address are empty if no leader is known."""


class Hello(NamedTuple):
    """Ask for the replica's identity and the leader.

    Refused (`RequestRefused`) with QUORUM_LOST or TOTAL_LOSS if no leader can be elected without a
    recovery.
    """

    request: int
    """Chosen by the client and returned in the answer. The same applies to all messages here."""


class HelloAnswer(NamedTuple):
    """The answer to Hello. A Write must name this `process`.

    The envelope has the sender, its cluster and its epoch.
    """

    request: int
    process: bytes
    leader: LeaderHint
    is_open: bool
    protocol: int = 0
    """The replica's `PROTOCOL`. 0 if it does not say it."""
    level: int = 0
    """The feature level that it has applied. 0 if it does not say it."""


class Write(NamedTuple):
    """Encoded commands of one client (`formats.encoding.records.encode_command`).

    Each command is written to the log as one or more entries.
    """

    process: bytes
    attempt: int
    """Numbers the client's Writes, so that a refusal can name the refused one."""
    commands: tuple[bytes, ...]


NO_PROCESS: Final = bytes(16)
"""A Write that names it is a *probe*: no replica executes its commands. It gets their results if
they are known, PENDING_LOST if they are missing and would be executed, and otherwise nothing.
Replicas up to 0.11.1 send OTHER_PROCESS for all that are not in the log, which proves no loss.
"""


class WriteResult(NamedTuple):
    """The result of one command after it was committed and applied."""

    sequence: int
    outcome: Outcome
    revision: int


class SessionOpened(NamedTuple):
    """The result of an OpenSession. With it, a client need not ask what the log supports."""

    client_id: bytes
    opened_at: int
    level: int
    """The feature level of the store."""
    machine_version: int | None
    """The version of a user's state machine, if the log uses that of the leader. Then StartMachine
    would change nothing.
    """


class WriteAnswer(NamedTuple):
    """Results of one client's commands, in any order."""

    client_id: bytes
    results: tuple[WriteResult, ...]


class WriteRefused(NamedTuple):
    """These sequences of this attempt were not accepted. PENDING_LOST means: outcome unknown."""

    client_id: bytes
    attempt: int
    """0 with PENDING_LOST, which applies to every attempt, unless it answers a probe."""
    reason: RefusalReason
    leader: LeaderHint
    sequences: tuple[int, ...]


class Called(NamedTuple):
    """The answer of a user's own state machine to one command, after it was committed and applied.

    It takes the place of a `WriteResult`. It also answers the commands of etcd's API, with data in
    the format of `formats.encoding.keyspace`, and from protocol 5 on some writes of a lock.
    """

    client_id: bytes
    sequence: int
    revision: int
    status: CallStatus
    data: bytes
    """The result, or a text that says why there is none."""


class CalledBatch(NamedTuple):
    """Several small answers to the commands of one session, from protocol 3 on."""

    answers: tuple[Called, ...]


class Ask(NamedTuple):
    """A query for a user's own state machine."""

    request: int
    stale: bool
    """As in `Read`."""
    query: bytes


class LifetimeRequest(NamedTuple):
    """Ask the leader how long a key lives at most."""

    request: int
    key: bytes


class LifetimeAnswer(NamedTuple):
    """How long the key lives at most, if nobody renews it."""

    request: int
    left_us: int | None
    """None if the key is absent or stays."""
    no_ttl_before: bytes = b""
    """No key from the asked one up to this one, which is excluded, has its own time to live."""
    is_window: bool = False
    """Whether it is the time of a counter, which `keep_lease` does not restart."""


class AskAnswer(NamedTuple):
    """The answer of a user's own state machine to a query."""

    request: int
    applied_index: int
    status: CallStatus
    data: bytes


class GetRequest(NamedTuple):
    """A request for one key."""

    request: int
    key: bytes


class Read(NamedTuple):
    """Requests for keys, each with its own request number."""

    stale: bool
    """True: answer from this replica's current data. False: linearizable, answered by the
    leader.
    """
    gets: tuple[GetRequest, ...]


class GetResult(NamedTuple):
    """The value of one key. None if the key is absent."""

    request: int
    value: bytes | None
    revision: int
    """0 if the key is absent."""


class LongGetResult(NamedTuple):
    """In place of a `GetResult`, if the key has a long record."""

    request: int
    value: bytes
    revision: int
    numbers: bytes
    """See `records.NUMBERS`."""


class ReadAnswer(NamedTuple):
    """Results of gets, in any order."""

    applied_index: int
    results: tuple[GetResult | LongGetResult, ...]


class Backup(NamedTuple):
    """Request one block of a backup.

    The backup contains the state at one moment, including all writes that completed before the
    first request. Only the leader starts a backup. The same replica then sends all blocks.
    """

    request: int
    token: bytes
    """16 random bytes that identify the backup."""
    number: int
    """The number of the block, from 0. The replica may drop the blocks that are more than
    `BACKUP_BLOCKS_AHEAD` before it.
    """


class MemberBackup(NamedTuple):
    """Like `Backup`, for the receiver's own copy of the data. It needs no leader and no quorum.

    The blocks have the entries that are not applied yet (`formats.encoding.log_tail`), and then the
    store.
    """

    request: int
    token: bytes
    number: int


class BackupBlock(NamedTuple):
    """One block of a snapshot stream (`formats.encoding.snapshots`)."""

    request: int
    index: int  # type: ignore[assignment]  # hides tuple.index, which is not used
    """The last log index included in the backup. 0 until the state is frozen."""
    blocks: int
    """The number of blocks, or 0 while it is not known yet."""
    size_bytes: int
    data: bytes
    """Empty if the block is not ready yet: ask again."""


class BackupSaved(NamedTuple):
    """Tell the replica that its backup is saved, for its metrics."""

    request: int
    token: bytes


class BackupNoted(NamedTuple):
    """The answer to `BackupSaved`."""

    request: int


class Watch(NamedTuple):
    """Request the next changes of a range. Any replica answers, as soon as there are changes."""

    request: int
    key: bytes
    end: bytes
    place: Place
    """The client has all changes up to here."""
    for_etcd: bool
    """True: it hides all of raftudp's own keys, may start in the future, and gets an
    `EventsAnswer`. False: it gets a `WatchPage`, and the next two fields are ignored.
    """
    with_previous: bool
    is_new: bool
    """A compaction stops only new watches."""
    wait_ms: int
    """If there are no changes for this time, the replica answers without any."""


def watch_of(request: int, prefix: bytes, place: Place, wait_ms: int) -> Watch:
    """The request for the changes of all keys that begin with `prefix`."""
    return Watch(request, *range_after(prefix, None), place, False, False, False, wait_ms)


class WatchPage(NamedTuple):
    """The next changes of a prefix. If one revision is too large for a page, it ends within it."""

    request: int
    loss: Loss
    """If there is one, another replica may have the changes."""
    revision: int
    """The current one. With a loss, the replica has the changes after this one."""
    place: Place
    """The next request must continue here."""
    changes: bytes
    """Encoded by `formats.encoding.changes`, with the numbers of the keys.

    Empty if there were none.
    """


class LockWait(NamedTuple):
    """Wait for a lock. The leader answers with `LockTurn`, or with an empty `WatchPage` when the
    time is over. Other replicas answer with `LockTurn` at once: the attempt finds the leader.
    """

    request: int
    key: bytes
    after: int
    """The revision since which the client waits."""
    wait_ms: int


class LockTurn(NamedTuple):
    """The lock is free, and this client has waited for longest. It can try to get the lock now."""

    request: int


class RangePages(NamedTuple):
    """Request the keys of a range at one revision."""

    request: int
    stale: bool
    fetch: GetRange
    revision: int
    """0: the current one."""
    entries: int | None
    """None in a new read. Otherwise it continues a read that was made after so many changes of the
    next revision, and a compaction does not stop it.
    """
    for_etcd: bool
    """True: it hides all of raftudp's own keys, and the first page counts the whole range."""
    size_bytes: int
    """The replica sends one page after the other, until keys and values have this size. 0: one."""


class RangePage(NamedTuple):
    """One of the answers to `RangePages`. They may arrive in any order."""

    request: int
    failure: Failure
    revision: int
    """The keys are those of this revision."""
    current: int
    start: bytes
    """The first key of the request, or the last one of the previous page with a zero byte."""
    page: Page
    """If the range is not counted, `total` is one more than the page has if more keys follow."""
    has_indexes: bool
    """Whether `revision` is a log index that differs from the revision, which happens in a list
    that began below the serving level. Then each key is shown with its log index too.
    """
    is_last: bool
    """Whether the client must ask again if it wants more keys."""


class TxnRequest(NamedTuple):
    """Execute one of etcd's transactions that only reads. It needs no log entry."""

    request: int
    stale: bool
    transaction: bytes
    """Encoded by `formats.encoding.keyspace`."""


class TxnAnswer(NamedTuple):
    """The result of a `TxnRequest`, in the form of `Called.data`."""

    request: int
    result: bytes


class LeaseRequest(NamedTuple):
    """Ask the leader about a lease."""

    request: int
    lease: int
    first_key: bytes | None
    """Also list its keys from this one on. None: no keys."""


class LeaseCheck(NamedTuple):
    """Request a short page of the keys of a lease, to check a caller's rights. The leader answers
    with the keys that it has, also in the middle of a long command.
    """

    request: int
    lease: int
    first_key: bytes


RENEWALS_MAXIMUM: Final = 90
"""The leases of one renewal. The request and its answer each fit into the smallest datagram."""


class RenewLeases(NamedTuple):
    """Start the times to live of leases again, without a log entry."""

    request: int
    names: bytes
    """8 bytes for each lease."""


def renewal_of(names: bytes) -> RenewLeases:
    """A renewal that has no number yet."""
    return RenewLeases(0, names)


class RenewalAnswer(NamedTuple):
    """What has become of the leases of a renewal."""

    request: int
    revision: int
    ttls_ms: tuple[int | None, ...]
    """For each lease, its time to live, or 0 if there is no such lease. None if a command that
    is not applied yet may grant or end it: then ask again, or send a `KeepLease`.
    """


class LeaseAnswer(NamedTuple):
    """The time to live of a lease, and one page of its keys."""

    request: int
    failure: Failure
    revision: int
    ttl_ms: int
    left_us: int
    keys: tuple[bytes, ...]
    more: bool


class LeasesRequest(NamedTuple):
    """Request the IDs of leases: the first ones, or those that follow `after`."""

    request: int
    after: int | None


class LeasesAnswer(NamedTuple):
    """One page of IDs."""

    request: int
    failure: Failure
    revision: int
    leases: tuple[int, ...]
    more: bool


class EventsAnswer(NamedTuple):
    """The next changes. They may end in the middle of a revision."""

    request: int
    failure: Failure
    """FORGOTTEN: another replica may have the changes."""
    revision: int
    """The current one. With COMPACTED and FORGOTTEN, the first one at which a watch can start."""
    place: Place
    """The next request must continue here."""
    events: tuple[StoredEvent, ...]


class RequestRefused(NamedTuple):
    """These gets, lists, blocks, watches or administrative requests were refused."""

    requests: tuple[int, ...]
    reason: RefusalReason
    leader: LeaderHint
    member: LeaderHint | None = None
    """The name and address of the member that is the reason, if there is one."""


ALL_WATCHES: Final = 0
"""No request has this number. A replica that is about to end refuses it with NOT_READY, and so
refuses all watches of the client. Clients up to 0.11.2 ignore that refusal. After the refusal of a
single watch, they would return to the stopped leader and wait there for another second.
"""


class UnknownRequest(NamedTuple):
    """What the decoder makes of a request or an action of a later version. It is never sent."""

    request: int


class Status(NamedTuple):
    """Ask for the replica's status."""

    request: int


class Follower(NamedTuple):
    """A follower's progress, as the leader knows it."""

    name: str
    match_index: int
    lag_entries: int
    rtt_us: int | None
    last_heard_us: int | None


class StatusAnswer(NamedTuple):
    """The replica's status."""

    # The envelope also has the sender, instance, cluster and epoch.
    request: int
    name: str
    instance_id: bytes
    role: str
    """leader, candidate, follower, learner or blank (not initialised)."""
    state: str
    """unformed (not initialised), returning (catching up), ready, no-quorum, quorum-lost,
    total-loss, peers-too-old or outdated.
    """
    durability: str
    """memory or disk."""
    term: int
    leader: LeaderHint
    commit_index: int
    last_applied: int
    last_log_index: int
    last_log_term: int
    cluster: Cluster | None
    uptime_s: int
    version: str
    membership: Membership
    is_dismissed: bool
    """Whether an administrator removed this member."""
    is_open: bool
    """Whether the cluster accepts clients, as far as this replica knows.

    It does once its creation, or the recovery to this epoch, is complete.
    """
    followers: tuple[Follower, ...]

    @property
    def incarnation(self) -> bytes:
        """Another name for `instance_id`."""
        return self.instance_id


class AddressRequest(NamedTuple):
    """Ask for the IP address of a server, for a client that can't resolve its name."""

    request: int
    server: str
    """`host:port` as in a leader hint or a membership."""


class AddressAnswer(NamedTuple):
    """The address at which the answering replica reaches that server."""

    request: int
    address: str
    """`host:port` with an IP address. Empty if the replica knows none."""


PROBE: Final = 3 << 61
"""A part with a transfer from this number on only tests the size of datagrams. The receiver
acknowledges it and keeps nothing.
"""


class Part(NamedTuple):
    """One part of a message that is too large for one datagram. `number` counts from 0."""

    transfer: int
    """Chosen by the sender of the large message. Unique within its process."""
    number: int
    count: int  # type: ignore[assignment]  # hides tuple.count, which is not used
    total_bytes: int
    data: bytes


class ArrivedParts(NamedTuple):
    """The parts of one transfer that have arrived."""

    transfer: int
    bits: bytes
    """A little-endian integer in which bit n stands for part n."""


class PartsArrived(NamedTuple):
    """Acknowledges the transfers that got parts since the last acknowledgement."""

    transfers: tuple[ArrivedParts, ...]


def probe_arrived(probe: Part) -> PartsArrived:
    """The acknowledgement of a probe."""
    return PartsArrived((ArrivedParts(probe.transfer, b"\x01"),))


KeyspaceRead: TypeAlias = TxnRequest | LeaseRequest | LeaseCheck | LeasesRequest
ChangesRequest: TypeAlias = Watch | LockWait
OrdinaryRequest: TypeAlias = (
    Hello
    | RangePages
    | RenewLeases
    | BackupSaved
    | UnknownRequest
    | KeyspaceRead
    | ChangesRequest
    | Write
    | Read
    | Ask
    | LifetimeRequest
    | Backup
    | MemberBackup
    | Status
    | AddressRequest
    | Part
    | PartsArrived
)
OrdinaryAnswer: TypeAlias = (
    HelloAnswer
    | WriteAnswer
    | WriteRefused
    | ReadAnswer
    | SessionOpened
    | Called
    | CalledBatch
    | AskAnswer
    | LifetimeAnswer
    | BackupBlock
    | BackupNoted
    | WatchPage
    | LockTurn
    | RangePage
    | TxnAnswer
    | LeaseAnswer
    | LeasesAnswer
    | RenewalAnswer
    | EventsAnswer
    | RequestRefused
    | StatusAnswer
    | AddressAnswer
    | Part
    | PartsArrived
)
Request: TypeAlias = Union[OrdinaryRequest, "RequestOfAdmin"]
Answer: TypeAlias = Union[OrdinaryAnswer, "AnswerToAdmin"]

if not TYPE_CHECKING:  # type checkers would accept any name
    __getattr__ = partial(moved_class, __name__)
