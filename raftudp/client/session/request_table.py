"""The table of request types, with the answer types, receiver and scope of each.

A new request type that changes nothing needs only a row here. The module `refusals` says what each
refusal means.
"""

from collections.abc import Callable
from enum import Enum, auto
from functools import cache
from typing import Final, NamedTuple

from raftudp.formats.wire import admin_messages as admin
from raftudp.formats.wire import client_messages as wire


class Receiver(Enum):
    """The server that a request goes to if the caller names none."""

    LEADER = auto()
    """The request goes to the leader, or to any server if its `stale` field is set."""
    ANY = auto()


class Scope(Enum):
    """What a request is about."""

    STORE = auto()
    """The request is about the stored data. Its datagram names the cluster and the recovery epoch,
    and an answer proves that the cluster is open to clients in that epoch. A pending read starts
    again after a recovery.
    """
    MEMBER = auto()
    """The request is about one server. Its answer counts only if it belongs to the session's
    cluster and epoch.
    """
    PROCESS = auto()
    """The request is about one server, whichever cluster it belongs to."""


class RequestKind(NamedTuple):
    """The properties of one request type: its answer types, its receiver and its scope."""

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
    wire.ConfirmedRead: RequestKind((), Receiver.LEADER, Scope.STORE),  # its read has the answer
    wire.InvitationRequest: RequestKind((wire.Invitation,), Receiver.LEADER, Scope.MEMBER),
    wire.TermRequest: RequestKind((wire.TermAnswer,), Receiver.ANY, Scope.MEMBER),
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
"""Returns the `Scope` of a request class or answer class, or None if `REQUESTS` does not list the
class.
"""
