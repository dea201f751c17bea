"""Defines what a client with the application key may do and see.

A request or operation is refused unless this module allows it or it is declared `for_applications`.
So a newly added type is restricted to administrators by default.
"""

from collections.abc import Callable
from typing import Any, Final

from raftudp.core.congestion.runs import Run
from raftudp.core.store import commands
from raftudp.core.store.commands import DECLARATIONS, Operation
from raftudp.core.store.keys import commands as keyspace
from raftudp.core.store.keys.visibility import (
    APPLICATION_KEYS,
    RESTORE_LOCK,
    application_may_change,
    deletable_intervals,
)
from raftudp.formats.wire import admin_messages as admin_wire
from raftudp.formats.wire import client_messages as messages
from raftudp.formats.wire.client_messages import RefusalReason, Request, StatusAnswer
from raftudp.server.replica.received import Origin, RequestReport
from raftudp.server.replica.response_batcher import ResponseBatcher

_is_visible: Final = APPLICATION_KEYS.shows
_MAY_USE: Final[dict[keyspace.FieldKind, Callable[[Any], bool]]] = {
    keyspace.FieldKind.READ_KEY: _is_visible,
    keyspace.FieldKind.WRITTEN_KEY: application_may_change,
    keyspace.FieldKind.DELETED_KEY: application_may_change,
    keyspace.FieldKind.DELETED_PREFIX: lambda _: False,  # it needs a case in `may_run`
}
_LOGGED_KINDS: Final[dict[type, str]] = {messages.Watch: "WatchRequest"}


class ApplicationRights:
    """Refuses what applications may not request."""

    def __init__(self, responses: ResponseBatcher, reports: list[RequestReport]) -> None:
        self._responses = responses
        self._reports = reports

    def permitted_part(self, origin: Origin, request: Request | Run) -> Request | Run | None:
        """Refuse the forbidden part of a request, and return the rest."""
        match request:
            case messages.Write():
                return request  # its commands are checked when they are decoded: see `may_run`
            case messages.Read():
                return self._permitted_gets(origin, request)
            case messages.ConfirmedRead():
                is_permitted = self.permitted_part(origin, request.read) is not None
                return request if is_permitted else None
            case messages.Part() | Run() | messages.PartsArrived():
                return request  # the whole message is checked when it is complete
            case _ if _may_ask(request) or type(request) is messages.UnknownRequest:
                return request
            case _:
                named = request.action if isinstance(request, admin_wire.Admin) else request
                kind = _LOGGED_KINDS.get(type(named), type(named).__name__)
                self._refuse(origin, kind, request.request)
                return None

    def _permitted_gets(self, origin: Origin, read: messages.Read) -> messages.Read | None:
        permitted = []
        for get in read.gets:
            if _is_visible(get.key):
                permitted.append(get)
            else:
                self._refuse(origin, "read", get.request)
        if len(permitted) == len(read.gets):
            return read
        return read._replace(gets=tuple(permitted)) if permitted else None

    def _refuse(self, origin: Origin, kind: str, number: int) -> None:
        self._responses.add_refused(origin, RefusalReason.FORBIDDEN, number)
        outcome = RefusalReason.FORBIDDEN.label
        report = RequestReport(kind=kind, origin=origin, request=number, outcome=outcome)
        self._reports.append(report)


def _may_ask(request: Request | Run) -> bool:
    match request:
        case (
            messages.Watch(key=key, for_etcd=False)
            | messages.LockWait(key=key)
            | messages.LifetimeRequest(key=key)
        ):
            return _is_visible(key)
        case messages.RangePages(fetch=(key, end, _, _), for_etcd=False):
            # As for a prefix: it is refused if it asks only for hidden keys.
            return (
                _is_visible(key) or bool(APPLICATION_KEYS.of_range(key, end)) or b"\0" < end <= key
            )
        case messages.Hello() | messages.Status() | messages.Ask() | admin_wire.ChallengeRequest():
            return True
        case messages.InvitationRequest() | messages.TermRequest():
            return True
        case _ if isinstance(
            request,
            messages.RangePages | messages.KeyspaceRead | messages.RenewLeases | messages.Watch,
        ):
            return True  # the store hides the keys of raftudp from these
        case admin_wire.Admin(action=admin_wire.RaiseLevel() | admin_wire.StartMachine()):
            return True  # the first lock, transaction or call of a cluster needs these
        case _:
            return False


def may_run(operation: Operation) -> bool:
    """Whether applications may send this command."""
    declaration = DECLARATIONS[type(operation)]
    if not declaration.for_applications:
        return False

    match operation:
        case commands.RenewTtl(key):
            return application_may_change(key)
        case commands.Transaction(expected, puts, deletes):
            written = [key for key, _ in puts]
            changed = (*written, *deletes)
            may_compare = all(_is_visible(key) for key, _ in expected)
            return may_compare and all(map(application_may_change, changed))
        case keyspace.DeletePrefix(prefix):
            intervals = deletable_intervals(prefix)
            has_lock = any(start <= RESTORE_LOCK < end for start, end in intervals)
            return _is_visible(prefix) and not has_lock
        case _:
            for kind, field in zip(declaration.fields, operation, strict=False):
                if kind in _MAY_USE and not _MAY_USE[kind](field):
                    return False
            return True


def visible_status(status: StatusAnswer) -> StatusAnswer:
    """Return the status for an application, without the server's terms, log indexes, uptime and
    followers. A client needs the rest to find the members, and to say why it gets no answer.
    """
    return status._replace(
        term=0,
        commit_index=0,
        last_applied=0,
        last_log_index=0,
        last_log_term=0,
        uptime_s=0,
        followers=(),
    )
