"""The table of requests: for each message, its answer, who gives it, and what it is about.

A row is all that a session needs for a new question. `refusals` says what each refusal means.
"""

from enum import Enum, auto
from typing import Final, NamedTuple

from raftudp.formats.wire import client_messages as wire


class Receiver(Enum):
    """Who is asked, if the caller names no server."""

    LEADER = auto()
    """Any server instead, if the message says `stale`."""
    ANY = auto()


class Scope(Enum):
    """What a request is about."""

    STORE = auto()
    """The data. The envelope names the cluster and its recovery epoch, and an answer proves that
    they are open to clients. After a recovery, a question starts again.
    """
    MEMBER = auto()
    """One server. Its answer counts only if it belongs to the session's cluster and epoch."""
    PROCESS = auto()
    """One server, whichever cluster it belongs to."""


class RequestKind(NamedTuple):
    """A row of the table."""

    answers: tuple[type[wire.Answer], ...]
    receiver: Receiver
    scope: Scope


REQUESTS: Final[dict[type[wire.Request], RequestKind]] = {
    wire.Write: RequestKind(
        (wire.WriteAnswer, wire.SessionOpened, wire.Called, wire.CalledBatch),
        Receiver.LEADER,
        Scope.STORE,
    ),
    wire.Read: RequestKind((wire.ReadAnswer,), Receiver.LEADER, Scope.STORE),
    wire.Ask: RequestKind((wire.AskAnswer,), Receiver.LEADER, Scope.STORE),
    wire.LifetimeRequest: RequestKind((wire.LifetimeAnswer,), Receiver.LEADER, Scope.STORE),
    wire.Backup: RequestKind((wire.BackupBlock,), Receiver.LEADER, Scope.STORE),
    wire.MemberBackup: RequestKind((wire.BackupBlock,), Receiver.ANY, Scope.STORE),
    wire.BackupSaved: RequestKind((wire.BackupNoted,), Receiver.LEADER, Scope.STORE),
    wire.Watch: RequestKind((wire.WatchPage, wire.EventsAnswer), Receiver.ANY, Scope.STORE),
    wire.LockWait: RequestKind((wire.LockTurn, wire.WatchPage), Receiver.ANY, Scope.STORE),
    wire.RangePages: RequestKind((wire.RangePage,), Receiver.LEADER, Scope.STORE),
    wire.TxnRequest: RequestKind((wire.TxnAnswer,), Receiver.LEADER, Scope.STORE),
    wire.LeaseRequest: RequestKind((wire.LeaseAnswer,), Receiver.LEADER, Scope.STORE),
    wire.LeaseCheck: RequestKind((wire.LeaseAnswer,), Receiver.LEADER, Scope.STORE),
    wire.RenewLeases: RequestKind((wire.RenewalAnswer,), Receiver.LEADER, Scope.STORE),
    wire.LeasesRequest: RequestKind((wire.LeasesAnswer,), Receiver.LEADER, Scope.STORE),
    wire.Hello: RequestKind((wire.HelloAnswer,), Receiver.ANY, Scope.MEMBER),
    wire.AddressRequest: RequestKind((wire.AddressAnswer,), Receiver.ANY, Scope.MEMBER),
    wire.DigestRequest: RequestKind((wire.DigestAnswer,), Receiver.ANY, Scope.MEMBER),
    wire.HistoryRequest: RequestKind((wire.HistoryAnswer,), Receiver.ANY, Scope.MEMBER),
    wire.RestoreRequest: RequestKind((wire.RestoreAnswer,), Receiver.LEADER, Scope.MEMBER),
    wire.Status: RequestKind((wire.StatusAnswer,), Receiver.ANY, Scope.PROCESS),
    wire.DiagnosisRequest: RequestKind((wire.DiagnosisAnswer,), Receiver.ANY, Scope.PROCESS),
    wire.ChallengeRequest: RequestKind((wire.ChallengeAnswer,), Receiver.LEADER, Scope.PROCESS),
    wire.Admin: RequestKind((wire.AdminAnswer,), Receiver.LEADER, Scope.PROCESS),
}
SCOPES: Final[dict[type, Scope]] = {
    message: kind.scope
    for request, kind in REQUESTS.items()
    for message in (request, *kind.answers)
}
"""The scope of each request, and of each answer."""
