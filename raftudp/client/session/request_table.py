"""The table of requests: for each message, its answer, who gives it, and what it is about.

A row is all that a session needs for a new question. `refusals` says what each refusal means.
"""

from collections.abc import Callable
from enum import Enum, auto
from functools import cache
from typing import Final, NamedTuple

from raftudp.formats.wire import admin_messages as admin
from raftudp.formats.wire import client_messages as wire


class Receiver(Enum):
    """Who is asked, if the caller names no server."""

    LEADER = auto()
    """The leader is asked, or any server if the message says `stale`."""
    ANY = auto()


class Scope(Enum):
    """What a request is about."""

    STORE = auto()
    """The request is about the data. The envelope names the cluster and its recovery epoch, and an
    answer proves that they are open to clients. After a recovery, a question starts again.
    """
    MEMBER = auto()
    """The request is about one server. Its answer counts only if it belongs to the session's
    cluster and epoch.
    """
    PROCESS = auto()
    """The request is about one server, whichever cluster it belongs to."""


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
    wire.LockWait: RequestKind((wire.LockTurn, wire.WatchPage), Receiver.LEADER, Scope.STORE),
    wire.RangePages: RequestKind((wire.RangePage,), Receiver.LEADER, Scope.STORE),
    wire.TxnRequest: RequestKind((wire.TxnAnswer,), Receiver.LEADER, Scope.STORE),
    wire.LeaseRequest: RequestKind((wire.LeaseAnswer,), Receiver.LEADER, Scope.STORE),
    wire.LeaseCheck: RequestKind((wire.LeaseAnswer,), Receiver.LEADER, Scope.STORE),
    wire.RenewLeases: RequestKind((wire.RenewalAnswer,), Receiver.LEADER, Scope.STORE),
    wire.LeasesRequest: RequestKind((wire.LeasesAnswer,), Receiver.LEADER, Scope.STORE),
    wire.Hello: RequestKind((wire.HelloAnswer,), Receiver.ANY, Scope.MEMBER),
    wire.AddressRequest: RequestKind((wire.AddressAnswer,), Receiver.ANY, Scope.MEMBER),
    wire.Status: RequestKind((wire.StatusAnswer,), Receiver.ANY, Scope.PROCESS),
    admin.DigestRequest: RequestKind((admin.DigestAnswer,), Receiver.ANY, Scope.MEMBER),
    admin.HistoryRequest: RequestKind((admin.HistoryAnswer,), Receiver.ANY, Scope.MEMBER),
    admin.RestoreRequest: RequestKind((admin.RestoreAnswer,), Receiver.LEADER, Scope.MEMBER),
    admin.DiagnosisRequest: RequestKind((admin.DiagnosisAnswer,), Receiver.ANY, Scope.PROCESS),
    admin.ChallengeRequest: RequestKind((admin.ChallengeAnswer,), Receiver.LEADER, Scope.PROCESS),
    admin.Admin: RequestKind((admin.AdminAnswer,), Receiver.LEADER, Scope.PROCESS),
}


def _find_scope(message: type) -> Scope | None:
    for request, row in REQUESTS.items():
        if message is request or message in row.answers:
            return row.scope
    return None


scope_of: Final[Callable[[type], Scope | None]] = cache(_find_scope)
"""The scope of a request or an answer, by its class. None if no row has it."""
