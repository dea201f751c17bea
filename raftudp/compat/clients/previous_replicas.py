"""Translates a client's requests for replicas of version 0.6.0, and their answers back.

Those drop a request that they don't know. So a server gets their forms until its process has said
a later version, and again while it is silent: it may have gone back.
"""

from __future__ import annotations

import re
from typing import Any, Final

from raftudp.compat.clients import messages as old
from raftudp.compat.clients.figures import unpacked_figures
from raftudp.store.commands import Outcome
from raftudp.store.keys.changes import Loss, Place
from raftudp.wire import client_messages as wire
from raftudp.wire.client_messages import RefusalReason

FIRST_NUMBER: Final = old.NEW_CLIENT + 1
"""The number of a client's first request. Version 0.6.0 gives lower ones older answers."""
NEW_REQUESTS: Final = frozenset(
    {wire.Watch, wire.LockWait, wire.RenewLeases, wire.LeaseCheck, wire.BackupSaved}
)
"""What version 0.6.0 does not know."""
CHANGED_ANSWERS: Final = frozenset(
    {
        wire.WriteRefused,
        wire.RequestRefused,
        wire.WatchPage,
        wire.LockTurn,
        wire.DiagnosisAnswer,
        old.WatchAnswer,
    }
)
"""What needs `current_answer`."""
_ABOUT_A_MEMBER: Final = frozenset(
    {
        RefusalReason.NOT_SUPPORTED,
        RefusalReason.VERSION_UNKNOWN,
        RefusalReason.NO_MACHINE,
        RefusalReason.OTHER_MACHINE,
    }
)


def knows_new_requests(answer: wire.HelloAnswer | wire.StatusAnswer) -> bool:
    """Whether the sender needs no translation."""
    if isinstance(answer, wire.HelloAnswer):
        return answer.protocol > 0
    found = re.match(r"(\d+)\.(\d+)", answer.version)
    return found is not None and (int(found[1]), int(found[2])) > (0, 6)


def previous_request(request: wire.Request) -> Any:
    """The request as a client of version 0.6.0 sends it."""
    match request:
        case wire.Watch(for_etcd=True):
            return old.EventsRequest(*request[:4], *request[5:])
        case wire.Watch(number, prefix, _, place, wait_ms=wait_ms):
            if place == Place(place.after):
                return old.WatchRequest(number, prefix, place.after, wait_ms)
            return old.ContinueWatch(number, prefix, place, wait_ms)
        case wire.LockWait(number):
            return old.WatchRequest(number | old.WAITS_FOR_LOCK, *request[1:])
        case wire.RenewLeases(number, names):
            return wire.LeaseRequest(number, old.RENEWING_LEASE, names)
        case wire.LeaseCheck(number, lease, first_key):
            return wire.LeaseRequest(number, lease, first_key or old.LOWEST_KEY)
        case wire.BackupSaved(number, token):
            return wire.Backup(number, token, old.BACKUP_SAVED_NUMBER)
        case _:
            return request


def current_answer(answer: Any) -> Any:
    """Today's form of an answer. It does not change one that has this form already."""
    match answer:
        case wire.DiagnosisAnswer():
            return unpacked_figures(answer)
        case wire.WatchPage(number) | wire.LockTurn(number) if number & old.WAITS_FOR_LOCK:
            return answer._replace(request=number & ~old.WAITS_FOR_LOCK)
        case old.WatchAnswer(number, 0, after, False, b""):  # the wait for a lock has ended
            return wire.WatchPage(number & ~old.WAITS_FOR_LOCK, Loss.NONE, after, Place(after), b"")
        case wire.WriteRefused(
            reason=RefusalReason.TOO_LARGE, sequences=(*rest, old.FULL_SEQUENCE)
        ):
            return answer._replace(reason=RefusalReason.STORE_FULL, sequences=tuple(rest))
        case wire.RequestRefused(numbers, reason, leader, None):
            numbers = tuple([number & ~old.WAITS_FOR_LOCK for number in numbers])
            return wire.RequestRefused(
                numbers, reason, leader, leader if reason in _ABOUT_A_MEMBER else None
            )
        case _:
            return answer


def opened_session(answer: wire.WriteAnswer) -> wire.SessionOpened | None:
    """What version 0.6.0 says about a new session among the results of writes, if anything."""
    told = {
        sequence: number for sequence, outcome, number in answer.results if outcome is Outcome.DONE
    }
    if 0 not in told:
        return None
    level, version = told.get(old.LEVEL_SEQUENCE, 0), told.get(old.MACHINE_SEQUENCE)
    return wire.SessionOpened(answer.client_id, told[0], level, version)
