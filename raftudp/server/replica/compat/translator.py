"""Converts the requests of old clients to the current form, and converts the answers back.

For example, an old `WatchRequest` becomes a `Watch`, so other components know only the current
form. The format of an answer follows from its request alone, so translation still works if the
replica restarts while a client is running.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from raftudp.core.store.commands import CommandKey, Operation, Outcome, PutWithTtl
from raftudp.core.store.keys.changes import Place
from raftudp.core.store.keys.commands import GetRange, RevokeLease, Txn
from raftudp.core.store.keys.intervals import range_after
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.formats.wire import client_messages as wire
from raftudp.formats.wire.client_decoders import lease_names
from raftudp.formats.wire.compat import messages as old
from raftudp.formats.wire.compat.parts import PartsReceived
from raftudp.limits import LOCK_PREFIX
from raftudp.server.replica.compat import answers
from raftudp.server.replica.compat.locks import OldLocks
from raftudp.server.replica.received import (
    AdaptedOrigin,
    AnswerTo,
    Origin,
    RequestReport,
    UnversionedOrigin,
)
from raftudp.server.replica.response_batcher import ResponseBatcher

TRANSLATED: Final = frozenset(
    {kind for kind, _ in old.REQUESTS.values()} - {PartsReceived} | {wire.LeaseRequest, wire.Backup}
)
"""The request types that are translated for all clients. A client of 0.7.0 sends their old forms
too, until it knows the replica's version.
"""
_PAGES: Final = frozenset({wire.RangePage, wire.WatchPage, wire.EventsAnswer})


class Translator:
    """Converts the requests of old clients to their current form, for one replica."""

    def __init__(self, state_machine: ReplicatedState, responses: ResponseBatcher) -> None:
        self._state_machine = state_machine
        self._responses = responses
        self.locks: Final = OldLocks()
        self.is_used = False
        """Whether any old client has sent a request yet, so that answers must pass through
        `translate_answers`.
        """

    def translate(self, origin: Origin, request: Any, now_us: int) -> tuple[Origin, Any]:
        """Convert a request to its current form. Returns the origin to which answers must be
        addressed, and the converted request. Raises DecodeError if the request is invalid.
        """
        if type(request) in TRANSLATED:
            asked = request
            request = _current(request)
            if not asked.request & old.NEW_CLIENT:
                if type(asked) is old.WatchRequest:
                    origin, request = self._watch(origin, asked, request, now_us)
                elif type(asked) is old.EventsRequest:
                    origin = _adapted(origin, answers.events_answer)
                elif type(request) is wire.RangePages:
                    origin = _adapted(origin, partial(answers.range_answer, asked))
        self.is_used |= isinstance(origin, UnversionedOrigin)
        return origin, request

    def _watch(
        self, origin: Origin, asked: old.WatchRequest, request: wire.ChangesRequest, now_us: int
    ) -> tuple[Origin, wire.ChangesRequest]:
        adapted = _adapted(origin, answers.watch_answer)
        adapted.wants_whole_revisions = True
        if type(request) is wire.Watch and asked.prefix.startswith(LOCK_PREFIX):
            waiter = self.locks.waiter(origin.process, asked.prefix, now_us)
            if waiter.is_about_to_try(asked, now_us):
                adapted.adapt = lambda _: old.WatchAnswer(asked.request, 0, asked.after, True, b"")
                return adapted, request._replace(end=request.key)  # an empty range only waits
            adapted.adapt = partial(waiter.answer, asked, now_us)
        return adapted, request

    def note_command(
        self, origin: Origin, key: CommandKey, operation: Operation, now_us: int
    ) -> None:
        """Apply the compatibility rules for a proposed command of an old client.

        An attempt of version 0.3.0 to take a lock is recorded. If a command uses leases without
        `within` (the check of their key prefix), the client is sent the cluster's feature level,
        from which it learns whether that check is available.
        """
        if type(operation) is PutWithTtl:
            if operation.token_minimum == 0:  # versions after 0.3.0 want a token from 1 on
                self.locks.note_attempt(operation.key, now_us)
        elif type(operation) is Txn or type(operation) is RevokeLease:
            # If its session is older than the level 6, a client of version 0.6.0 does not know that
            # commands can check the prefixes of leases.
            if operation.within is None and operation.leases:
                told = wire.WriteResult(old.LEVEL_SEQUENCE, Outcome.DONE, self._state_machine.level)
                self._responses.add_written([(origin, key[0], told)])


def translate_answers(taken: list[AnswerTo]) -> list[AnswerTo]:
    """Convert each answer to the format that its client expects."""
    translated = []
    for one in taken:
        origin, answer = one
        adapt = answers.BY_TYPE.get(type(answer)) if isinstance(origin, UnversionedOrigin) else None
        if type(origin) is AdaptedOrigin and type(answer) in _PAGES:
            adapt = origin.adapt
        if adapt is None:
            translated.append(one)
        elif adapted := adapt(answer):
            translated.append(AnswerTo(origin, adapted))
    return translated


def with_plain_number(report: RequestReport) -> RequestReport:
    """Returns the report without the flag `NEW_CLIENT` in its request number, for the log."""
    return report._replace(request=report.request & ~old.NEW_CLIENT)


def _adapted(origin: Origin, adapt: Callable[[Any], Any]) -> AdaptedOrigin:
    adapted = AdaptedOrigin(*origin)
    adapted.adapt = adapt
    return adapted


def _current(request: Any) -> Any:  # noqa: PLR0911  # one for each old form
    match request:
        case old.WatchRequest(number, prefix, after, wait_ms):
            if number & old.WAITS_FOR_LOCK:
                return wire.LockWait(*request)
            return wire.watch_of(number, prefix, Place(after), wait_ms)
        case old.ContinueWatch():
            return wire.watch_of(*request)
        case old.EventsRequest():
            return wire.Watch(*request[:4], True, *request[4:])
        case old.RangeRequest():
            return wire.RangePages(*request, for_etcd=True, size_bytes=0)
        case old.List() | old.ListPages():
            fetch = GetRange(*range_after(request.prefix, request.after), request.limit, False)
            # Version 0.6.0 may need another revision, which it could not name. It asks again.
            is_series = type(request) is old.ListPages and not request.request & old.NEW_CLIENT
            size_bytes = request[-1] if is_series else 0
            return wire.RangePages(
                request.request, request.stale, fetch, 0, None, False, size_bytes
            )
        case wire.LeaseRequest(number, old.RENEWING_LEASE, names) if names:
            return wire.RenewLeases(number, lease_names(names))
        case wire.LeaseRequest(number, lease, first) if first:
            is_check = first == old.LOWEST_KEY or not first.endswith(old.LOWEST_KEY)
            return wire.LeaseCheck(number, lease, first) if is_check else request
        case wire.Backup(number, token, old.BACKUP_SAVED_NUMBER):
            return wire.BackupSaved(number, token)
        case _:
            return request
