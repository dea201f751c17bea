"""Keeps stale reads and watches away from a replica of 0.7.0 that lacks the cluster's level.

Such a replica gets no data, but does not know that. Later versions refuse these requests. So the
first answers of a process wait until it has shown a later version, or the others have told their
levels.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import Final
from weakref import WeakKeyDictionary

from raftudp.client.session.pending import PendingRequests
from raftudp.client.session.roster import AnswerSource, KnownServer
from raftudp.client.session.timers import Timer
from raftudp.compat.releases import is_previous, is_too_old
from raftudp.consensus.vocabulary import Cluster
from raftudp.errors import DecodeError
from raftudp.feature_level import FLOOR
from raftudp.wire import client_messages as wire

WAIT_US: Final = 500_000
"""The longest wait for silent servers. Stale reads must work without them."""
RETRY_US: Final = 100_000
REFRESH_US: Final = 5_000_000
"""A process that is cut off can be left behind later. No answer waits for these questions."""
_NO_LEADER: Final = wire.LeaderHint("", "")


class _Check:
    """What is known about one process that has not shown a later version."""

    def __init__(self, process: bytes) -> None:
        self.process = process
        self.supported: int | None = None
        """Its highest level. None until it has told its version."""
        self.is_finished = False
        self.asked_us = 0
        self.unanswered: set[int] = set()
        """The numbers of the Hellos."""
        self.held: list[tuple[AnswerSource, wire.Answer]] = []
        self.timer: Timer | None = None


class LeftBehindCheck:
    """Finds replicas that are too old to follow the log, for one session."""

    def __init__(
        self, requests: PendingRequests, receive: Callable[[AnswerSource, wire.Answer, int], None]
    ) -> None:
        """`receive` gives an answer to the session."""
        self._requests = requests
        self._receive = receive
        self._checks: WeakKeyDictionary[KnownServer, _Check] = WeakKeyDictionary()
        self._levels: dict[Cluster | None, int] = {}
        """The highest one that a server has told, in each recovery epoch."""

    def takes(
        self, server: KnownServer, source: AnswerSource, answer: wire.Answer, now_us: int
    ) -> bool:
        """See an answer before its request does. Returns whether the request must not get it."""
        if not (numbers := self._for_any_replica(answer)):
            return False
        check = self._check_of(server, source)
        if self._is_behind(check, source):
            refusal = wire.RequestRefused(numbers, wire.RefusalReason.NOT_LEADER, _NO_LEADER)
            self._receive(source, refusal, now_us)
            return True
        if check.is_finished:
            if now_us >= check.asked_us + REFRESH_US:
                self._ask(server, check, now_us)
            return False
        if not check.held:
            self._ask_until(server, check, now_us + WAIT_US, now_us)
        check.held.append((source, answer))
        return True

    def learn(
        self,
        server: KnownServer | None,
        source: AnswerSource,
        answer: wire.HelloAnswer | wire.StatusAnswer,
        now_us: int,
    ) -> None:
        """Take a server's version or level, and pass on the answers that have waited for it."""
        if isinstance(answer, wire.HelloAnswer):
            self._learn_level(source, answer, now_us)
            is_later = answer.level > 0
        else:
            is_later = not is_previous(answer.version) and not is_too_old(answer.version)
        if server is None:
            return
        check = self._check_of(server, source)
        if is_later:
            server.trusted_process = source.process
            self._finish(check, now_us)
        elif isinstance(answer, wire.StatusAnswer) and check.supported is None:
            check.supported = FLOOR if is_previous(answer.version) else FLOOR - 1
            if check.held:
                self._ask(server, check, now_us)
        elif isinstance(answer, wire.HelloAnswer) and source.cluster and not answer.leader.name:
            self._add_members(server, check, now_us)

    def _add_members(self, server: KnownServer, check: _Check, now_us: int) -> None:
        """Add all members to the known servers, after asking this server if necessary."""
        # A replica that is left behind knows no leader. The session may know no other server.
        roster = self._requests.roster
        if check.supported is None and server.trusted_process != check.process:
            self._ask(server, check, now_us)
        elif check.supported is not None and len(roster.servers) < len(roster.members):
            for address in roster.members:
                roster.server_at(address)

    def _learn_level(self, source: AnswerSource, answer: wire.HelloAnswer, now_us: int) -> None:
        self._levels[source.cluster] = max(self._levels.get(source.cluster, 0), answer.level)
        leads = source.cluster is not None and answer.leader.name == source.identity.name
        for check in list(self._checks.values()):
            if answer.request in check.unanswered:
                check.unanswered.remove(answer.request)
                if leads or not check.unanswered or self._is_behind(check, source):
                    self._finish(check, now_us)

    def _for_any_replica(self, answer: wire.Answer) -> tuple[int, ...]:
        """The numbers of the answered requests that another replica could answer too."""
        results = answer.results if isinstance(answer, wire.ReadAnswer) else (answer,)
        pending = [self._requests.by_number.get(getattr(one, "request", 0)) for one in results]
        return tuple(
            one.number for one in pending if one and not one.is_for_leader and not one.directed_to
        )

    def _check_of(self, server: KnownServer, source: AnswerSource) -> _Check:
        check = self._checks.get(server)
        if check is None or check.process != source.process:
            if check is not None and check.timer is not None:
                check.timer.cancel()
            check = self._checks[server] = _Check(source.process)
        return check

    def _is_behind(self, check: _Check, source: AnswerSource) -> bool:
        return check.supported is not None and self._levels.get(source.cluster, 0) > check.supported

    def _ask_until(self, server: KnownServer, check: _Check, end_us: int, now_us: int) -> None:
        if now_us >= end_us:
            self._finish(check, now_us)
            return
        self._ask(server, check, now_us)
        check.timer = self._requests.response_timers.timers.schedule(
            now_us + RETRY_US, lambda later_us: self._ask_until(server, check, end_us, later_us)
        )

    def _ask(self, server: KnownServer, check: _Check, now_us: int) -> None:
        """Ask a server first for its status, which names the members. Then their levels."""
        send, roster = self._requests.send_once, self._requests.roster
        check.asked_us = now_us
        if check.supported is None:
            send(server.address, wire.Status, now_us)
            return
        if check.is_finished:
            check.unanswered.clear()
        further = roster.members if len(roster.servers) < len(roster.members) else ()
        for address in dict.fromkeys((*roster.servers, *further)):
            check.unanswered.add(send(address, wire.Hello, now_us))

    def _finish(self, check: _Check, now_us: int) -> None:
        held, check.held, check.is_finished = check.held, [], True
        if check.timer is not None:
            check.timer.cancel()
        for source, answer in held:
            with suppress(DecodeError):  # its request is repeated
                self._receive(source, answer, now_us)
