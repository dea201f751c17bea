"""Asks replicas for the next changes of keys, for watches.

Any replica can answer, but a follower learns of a commit a few milliseconds after the leader. So a
session with few watches asks the leader, unless the leader has failed to serve one of them. Other
sessions stay with a random replica as long as it answers, which spreads their load. If a replica is
silent, behind or does not have the changes, the next one is asked. If its answer is late, it is
also asked for its status. A replica that reports its status is busy, and the session stays with it:
moving on would spread the overload.

When a replica announces its shutdown or falls silent, the others may have new addresses too, as in
a rollout. So the search for the leader runs, which asks three servers at once, and the watches go
to a server that has answered since then.

The watches of etcd's API and of a queue's first idle worker prefer the leader in any session.

A large revision comes in many answers of one replica. They are joined here, so callers see only
whole revisions. If that replica fails meanwhile, the next one is asked for the whole revision.

Identical requests that are sent together share one message and its result. So 100 watches of one
key cost the replica as much as one. If the first request is cancelled, the others ask by
themselves.
"""

from collections.abc import Sequence
from copy import copy
from random import Random
from typing import Final

from raftudp.client.requests import ReadChanges
from raftudp.client.results import Changes, Value
from raftudp.client.session.pending import PendingRequest, PendingRequests, Submission
from raftudp.client.session.refusals import (
    PERMANENT,
    overloaded,
    refusal_text,
    refused_for_good,
    restore_in_progress,
)
from raftudp.client.session.request_table import REQUESTS
from raftudp.client.session.roster import AnswerSource, KnownServer
from raftudp.client.session.timers import Deadlines
from raftudp.client.session.window import RequestWindow
from raftudp.client.shared_changes import SharedChanges
from raftudp.common.python_advice import START_AGAIN
from raftudp.core.consensus.vocabulary import Cluster
from raftudp.core.store.keys.changes import KeyChange, Loss, Place, change_of
from raftudp.core.store.keys.commands import Failure
from raftudp.errors import ChangesLost, ClientError, NoAnswer
from raftudp.formats.encoding.changes import decode_page
from raftudp.formats.wire.client_messages import (
    Answer,
    EventsAnswer,
    RefusalReason,
    RequestRefused,
    Status,
    Watch,
    WatchPage,
    watch_of,
)
from raftudp.limits import INTEGER_MAXIMUM, WATCH_WAIT_MS_MAXIMUM

MARGIN_US: Final = 150_000
"""Time that a watch allows for an answer, beyond the requested wait and the usual response timeout.
A replica with many watches answers late by up to this margin.
"""
SHORT_MARGIN_US: Final = 1_000
"""The extra time allowed for an answer, in place of `MARGIN_US`, when an unanswered watch request
is resent for the first time. That retransmission tests whether the replica still runs.
"""
PROBE_INTERVAL_US: Final = 50_000
"""Shortest time between two status probes of one server. Requests that are sent within this time
share one question for the server's status.
"""
MOVE_US: Final = 10_000
"""The delay before a watch moves from a server that may be gone to a server that has answered the
client's search for the leader. Without this delay, all clients would go to the server that answers
first.
"""
REQUESTS_PER_BURST: Final = 128
BURST_INTERVAL_US: Final = 10_000
"""The interval between bursts of up to `REQUESTS_PER_BURST` watch requests. These requests are
paced by time, and not by the number in flight, because a replica does not acknowledge a request
that waits for changes.
"""
QUIET_REQUESTS_PER_SECOND: Final = 1_000
"""Target rate of requests from idle watches. A session with more watches than this lets each one
wait longer at the replica.
"""
FEW_WATCHES: Final = 8
"""Highest number of watches with which a session prefers the leader."""
EQUAL_WITHIN_US: Final = 100_000
"""The largest difference between the submission times of identical watch requests that share one
message. Their timeouts are compared in steps of the same size. It is small, because such requests
also time out together.
"""
ROUNDS_MAXIMUM: Final = 2
"""The maximum number of further rounds in which silent or unready servers are asked, when other
servers have reported that they lack the changes.
"""
CAUSES: Final = {
    Loss.DROPPED: "later changes have pushed them out of the replicas' history"
    " (`--history-bytes-maximum`), or etcd's `compact` has given them up",
    Loss.NOT_APPLIED: "a replica has no changes from before its last start or resync",
    Loss.DELETED_RANGE: "the replicas' history has no room for the keys of a deleted range"
    " (`--history-bytes-maximum`)",
    Loss.RESTORED: "the cluster was restored from a backup",
    Loss.NONE: "replicas keep only the latest changes and none from before their last start",
}


class WatchedServers:
    """The state that a session's watches share: which servers answer them, and how fast their
    requests may be sent.
    """

    def __init__(self, requests: PendingRequests, random: Random) -> None:
        self._requests = requests
        self._timers = requests.response_timers.timers
        self.random = random
        self.window: RequestWindow[PendingRequest] = RequestWindow(
            self._timers, INTEGER_MAXIMUM, INTEGER_MAXIMUM
        )

        self.current: KnownServer | None = None
        """The server that watches use when they don't ask the leader: normally the last server that
        answered such a request.
        """
        self.failed_leader: KnownServer | None = None
        """The latest leader that failed to serve a watch, for example because it had no room for
        more. A session with few watches stops preferring that leader.
        """
        self.answered_us = 0
        """When a request for changes was last answered."""
        self.behind_us = -1
        """When a watch was last refused by a follower that lags behind the leader. -1 if never."""

        self._probed_us: dict[str, int] = {}
        """When each server was last asked for its status, by address."""
        self._silent_us: dict[str, int] = {}
        """When each server last answered neither a watch nor the status probe, by address."""
        self._lost_us = 0
        """When a server last announced its shutdown, or stopped answering watches and status
        requests. 0 if never.
        """

        self._searching: dict[PendingChanges, KnownServer] = {}
        """The watch requests whose server may be gone (see `is_confirmed`), each mapped to its
        server. Such a request may move to a server that answers the search for the leader.
        """
        self._leaving: dict[tuple[ReadChanges, int], PendingChanges] = {}
        """The unsent requests whose result an identical request can share, by query and rounded
        timeout. `flush` empties the dict, because the answer to a request that was already sent
        could be too old for a later one.
        """

        self._burst_end_us = 0
        self._burst_left = 0
        self._wake_up_us = 0

    def flush(self, now_us: int) -> None:
        """Queue the requests that may be sent now."""
        window = self.window
        self._leaving = {}
        if not window.has_work:
            return

        if now_us >= self._burst_end_us:
            self._burst_end_us = now_us + BURST_INTERVAL_US
            self._burst_left = REQUESTS_PER_BURST
        repeated = window.take_repetitions(now_us)
        new = window.take_new(now_us, self._burst_left)
        self._burst_left -= len(new)
        self._requests.enqueue_all(repeated + new)

        if not self._burst_left and self._wake_up_us != self._burst_end_us:
            self._wake_up_us = self._burst_end_us
            self._timers.wake_up_at(self._wake_up_us)

    def probe(self, server: KnownServer, now_us: int) -> int:
        """Ask a server for its status, unless it was just asked. Returns when it was asked."""
        probed_us = self._probed_us.get(server.address)
        if probed_us is None or now_us >= probed_us + PROBE_INTERVAL_US:
            probed_us = self._probed_us[server.address] = now_us
            self._requests.send_once(server.address, Status, now_us)
        return probed_us

    def register_unsent(self, request: PendingChanges, timeout_us: int) -> PendingChanges:
        """Register an unsent request, and return the first identical one since the latest `flush`.
        That may be `request` itself.
        """
        name = request.wanted._replace(watch=None), round(timeout_us / EQUAL_WITHIN_US)
        return self._leaving.setdefault(name, request)

    def note_answer(self, due_us: int, now_us: int) -> None:
        """Record the answer to a request whose wait at the replica would have ended at `due_us`."""
        self.answered_us = now_us
        # An answer with changes comes before it is due, and counts as prompt. Otherwise a busy
        # watch would measure only its lost answers, and its timeout would grow towards a second.
        self.window.round_trips.note_unless_lost(max(0, now_us - due_us))

    def stay_with(self, server: KnownServer | None) -> None:
        """Let the watches that don't ask the leader use `server`, because it has answered."""
        self.current = server

    def note_failure(self, server: KnownServer, *, was_preferred: bool) -> None:
        """Record that `server` has not served a request. `was_preferred` means that it was asked
        because it is the leader.
        """
        if self.current is server:
            self.current = None
        if was_preferred:
            self.failed_leader = server

    def note_starvation(self, preferred_leader: KnownServer | None) -> None:
        """Let the watches choose anew, because none was answered during a request's whole timeout.
        `preferred_leader` is the leader, if that request has asked it.
        """
        self.current = None
        self.failed_leader = preferred_leader or self.failed_leader

    def note_lagging_follower(self, now_us: int) -> None:
        """Record that a follower has refused a watch because it is behind the leader."""
        self.behind_us = now_us

    def begin_search(self, request: PendingChanges, server: KnownServer, now_us: int) -> None:
        """Look for running servers, because `request` waits at a server that may be gone."""
        self._searching[request] = server
        self._requests.search.verify(now_us)

    def end_search(self, request: PendingChanges) -> None:
        """Stop looking for another server for `request`."""
        self._searching.pop(request, None)

    def is_searching(self, request: PendingChanges) -> bool:
        """Whether `request` waits at a server that is still not known to run."""
        server = self._searching.get(request)
        return server is not None and not self.is_confirmed(server)

    def note_silence(self, server: KnownServer, now_us: int) -> None:
        """Record that `server` has answered neither a watch request nor a status probe."""
        if not self.is_silent(server):
            self._lost_us = now_us
        self._silent_us[server.address] = now_us

    def note_end(self, server: KnownServer, now_us: int) -> None:
        """Move all watches away from a server that has announced its shutdown."""
        self._lost_us = now_us
        for request in self._requests:
            if isinstance(request, PendingChanges):
                request.leave(server)
        if self.current is server:
            self.current = None
        if self.failed_leader is server:  # its next process deserves a new try
            self.failed_leader = None

    def is_confirmed(self, server: KnownServer) -> bool:
        """Whether `server` is known to run: it has answered since the last time that any server of
        this session's watches shut down or fell silent.
        """
        return (server.answered_us or 0) >= self._lost_us and server.ended_process is None

    def note_hello(self, found: KnownServer, now_us: int) -> None:
        """Handle the answer of `found` to the leader search. After `MOVE_US`, watch requests that
        still wait at an unconfirmed server choose a server again, if `found` can serve them.
        """

        def move(_now_us: int) -> None:
            for request, server in list(self._searching.items()):
                if self.is_confirmed(server):
                    del self._searching[request]
                elif self.is_confirmed(found) and request.may_ask(found):
                    request.leave(server)

        if self._searching:
            self._timers.schedule(now_us + MOVE_US, move)

    def is_silent(self, server: KnownServer) -> bool:
        """Whether the server has answered nothing since `note_silence`."""
        return self._silent_us.get(server.address, -1) > (server.answered_us or 0)


class PendingChanges(PendingRequest):
    """An unfinished request of a watch for the next changes of its keys."""

    def __init__(
        self,
        submission: Submission,
        wanted: ReadChanges,
        watched: WatchedServers,
        deadlines: Deadlines,
    ) -> None:
        super().__init__(submission, REQUESTS[Watch], window=watched.window)
        self.wanted = wanted
        self._watched = watched
        self._deadlines = deadlines
        self._timeout_us = deadlines.time_of(self.handle) - self.submitted_us

        self._place = Place(wanted.after)
        self._held: list[KeyChange] = []
        """The changes received so far of a revision that needs several answers. They end at
        `_place`.
        """
        self._held_from: KnownServer | None = None
        """The server that has sent the changes in `_held`."""

        self.avoided: set[str] = set()
        """Addresses of the servers that refused this request, lacked its changes or were silent.
        They are skipped until all other servers have been tried.
        """
        self._without_changes: set[str] = set()
        """Addresses of the servers that lack the requested changes or belong to another cluster.
        This request does not ask them again.
        """
        self._beginnings: list[tuple[int, Loss]] = []
        """Where the history begins on the servers that lack the requested changes. Each such answer
        adds a pair: the revision after which the server has all changes, and why it lacks earlier
        ones.
        """
        self._other_cluster: Cluster | None = None
        """The cluster and recovery epoch that a server has reported, if they differ from those of
        the watch.
        """

        self._rounds = 0
        """The number of times that this request has tried all servers without success."""
        self._leader: KnownServer | None = None
        """The server last chosen for this request, if it was chosen because it is the leader. None
        otherwise.
        """

        self._late_at: KnownServer | None = None
        """The server to which this request is resent because its answer is late, or None."""
        self._late_count = 0
        """How often the answer of `_late_at` was late."""
        self._due_us = 0
        """When the replica's wait for changes ends, for the first message of this request. The
        round-trip time is measured from then. 0 before that message is sent.
        """

        self._may_share = True
        self._first: PendingChanges | None = None
        """The identical request whose result this request shares, or None if this request sends its
        own message.
        """
        self._equals: list[PendingChanges] = []
        """The identical requests that send no message of their own and share this request's
        result.
        """
        self._is_time_over = False

    def _join_equal(self) -> bool:
        """Share the result of an identical request that is being sent at the same time. Returns
        whether there is such a request.
        """
        self._may_share = False
        first = self._watched.register_unsent(self, self._timeout_us)
        apart_us = abs(self.submitted_us - first.submitted_us)
        if first is self or first.is_ended or apart_us > EQUAL_WITHIN_US:
            return False

        self._first = first
        first._equals.append(self)
        return True

    @property
    def waits_for_leader(self) -> bool:
        """Whether this request waits at a server that may be gone. If so, the search for the leader
        must continue, because it also finds running servers to which the request can move.
        """
        return self._watched.is_searching(self)

    def leader_changed(self) -> None:
        """Do nothing: any server will do, and `WatchedServers.note_hello` moves the request."""

    def may_ask(self, server: KnownServer) -> bool:
        """Whether the server has not failed this request in the current round."""
        return server.address not in self.avoided and server.address not in self._without_changes

    def leave(self, server: KnownServer) -> None:
        """Ask another server, if this request waits for the given one."""
        if self._is_asking(server):
            self._avoid(server)
            self.repeat()

    def extend_deadline(self, now_us: int, /) -> bool:
        if self._first is None:
            self._is_time_over = True
            return False
        # The first request gets more time with each answer of a large revision.
        first_us = self._deadlines.time_of(self._first.handle)
        self._deadlines.postpone(self.handle, max(first_us, now_us + 1))
        return True

    def finish(self, value: Value | ClientError) -> None:
        equals = self._equals
        self._equals = []
        super().finish(value)
        for equal in equals:
            if equal.is_ended:
                continue
            if isinstance(value, ClientError):
                equal.finish(copy(value))  # each caller raises its own error
            else:
                equal.finish(value)

    def drop(self, *, is_answered: bool = False) -> None:
        super().drop(is_answered=is_answered)
        self._watched.end_search(self)
        self._release_equals()

    def _release_equals(self) -> None:
        """Make the requests that share this request's result send their own messages. They ask for
        an immediate answer, because their deadlines may be near.
        """
        equals = self._equals
        self._equals = []
        for equal in equals:
            equal._first = None
            equal.wanted = equal.wanted._replace(wait_ms=0)
            equal.enqueue()

    def send(self, now_us: int) -> None:
        """Ask the next server that may have the changes."""
        if self._may_share and self._join_equal():
            return

        wanted = self.wanted
        ours = self.requests.roster.cluster
        watched = self._watched
        if ours is not None and ours != wanted.cluster and not is_later(wanted.cluster, ours):
            self._lose(ours)
            return

        if self._late_at is not None and watched.is_silent(self._late_at):
            self._avoid(self._late_at)
        server = self._late_at or self._held_from or self._choose()
        if server is None:
            self._ask_later(now_us)
            return

        # A server that may not answer is asked not to wait, so that its silence is noticed soon.
        known = watched.current, self._leader, self.requests.search.serving
        is_answering = not self.tries and server in known
        may_wait = is_answering and not self._held
        wait_ms = self._wait_ms(now_us) if may_wait else 0
        request = self._message(wait_ms)
        delivery = self.requests.transport.send(server.address, request, now_us, wanted.cluster)

        probed_us = None
        if not is_answering:
            probed_us = watched.probe(server, now_us)
            if not watched.is_confirmed(server):
                watched.begin_search(self, server, now_us)

        self.tries += 1
        self._due_us = self._due_us or now_us + wait_ms * 1_000

        is_first_repetition = self._late_count == 1 and self.tries == 2
        margin_us = SHORT_MARGIN_US if is_first_repetition else MARGIN_US
        self.response_timer = self.requests.response_timers.expect(
            server,
            delivery,
            max(0, self._late_count - 1),
            lambda: self._timed_out(server, probed_us),
            now_us,
            held_us=wait_ms * 1_000 + margin_us,
            of_kind=watched.window.round_trips,
        )

    def _message(self, wait_ms: int) -> Watch:
        number = self.number
        wanted = self.wanted
        place = self._place
        if wanted.range is not None:
            key, end, with_previous, is_new = wanted.range
            is_new = is_new and not self._held
            return Watch(
                request=number,
                key=key,
                end=end,
                place=place,
                for_etcd=True,
                with_previous=with_previous,
                is_new=is_new,
                wait_ms=wait_ms,
            )
        watch = watch_of(number, wanted.prefix, place, wait_ms)
        return watch._replace(end=b"") if wanted.is_one_key else watch

    def _wait_ms(self, now_us: int) -> int:
        """How long the replica may wait for a change."""
        wait_ms = self.wanted.wait_ms
        factor = 1 + len(self._watched.window.sent) // QUIET_REQUESTS_PER_SECOND
        if factor == 1:
            return wait_ms
        half_left_ms = (self._deadlines.time_of(self.handle) - now_us) // 2_000
        return max(wait_ms, min(wait_ms * factor, half_left_ms, WATCH_WAIT_MS_MAXIMUM))

    def _timed_out(self, server: KnownServer, probed_us: int | None) -> None:
        """Resend the request after its answer has timed out. Another server is chosen if `server`
        has ignored a status probe or belongs to another cluster.

        `probed_us` is the time of that probe, or None if none was sent.
        """
        assert self.response_timer is not None
        theirs = server.told_cluster
        if probed_us is None:
            self._late_at = server
            self._late_count += 1
        elif (server.answered_us or -1) < probed_us:
            self._watched.note_silence(server, self.response_timer.checked_us)
            self._avoid(server)
        elif theirs is not None and theirs.cluster_id != self.wanted.cluster.cluster_id:
            self._other_cluster = theirs  # it ignores what is meant for another cluster
            self._without_changes.add(server.address)
            self._avoid(server)
        else:
            self._late_at = server
            self._late_count += 1
            if self._watched.current is None:
                self._watched.stay_with(server)

        self.stop_waiting()
        self.repeat()

    def _choose(self) -> KnownServer | None:
        """Choose the server to ask: the leader if it is preferred, else the server that answered
        last, else a random server. Returns None if all have failed this request in the current
        round.
        """
        roster = self.requests.roster
        current = self._watched.current
        useless = self.avoided | self._without_changes

        leader = self._preferred_leader()
        if leader is not None and leader.address not in useless:
            self._leader = leader
            return leader

        self._leader = None
        if current is not None and current.address not in useless and not current.ended_process:
            return current

        possible = [server for server in roster.servers.values() if server.address not in useless]
        if not possible:
            members = roster.add_members()
            possible = [server for server in members if server.address not in useless]
        if not possible:
            return None

        answering = [server for server in possible if server.is_answering]
        confirmed = [server for server in answering if self._watched.is_confirmed(server)]
        return self._watched.random.choice(confirmed or answering or possible)

    def _preferred_leader(self) -> KnownServer | None:
        wanted = self.wanted
        watched = self._watched
        search = self.requests.search
        # Not `serving`: a session that only watches never ends the doubt after a lost datagram.
        leader = search.open_leader
        if leader is None or leader.unanswered_count:
            return None
        if len(watched.window.sent) <= FEW_WATCHES and leader is not watched.failed_leader:
            return leader
        return search.serving if wanted.prefers_leader or wanted.range is not None else None

    def _ask_later(self, now_us: int) -> None:
        """Schedule another round after all servers were asked without success, or end the request
        if no server can help.
        """
        roster = self.requests.roster
        self._rounds += 1
        if self._without_changes and (
            self._rounds > ROUNDS_MAXIMUM or self._without_changes.issuperset(roster.servers)
        ):
            self._lose()
        elif roster.needs_administrator(self.submitted_us):
            self.finish(self.why_unanswered())
        else:
            self.avoided.clear()
            self.repeat_later(now_us)

    def _avoid(self, server: KnownServer) -> None:
        """Stop waiting for `server`, and skip it for the rest of this request's current round."""
        self._watched.note_failure(server, was_preferred=self._leader is server)
        self.avoided.add(server.address)
        self._watched.end_search(self)
        self._late_at = None
        self._late_count = 0
        self.stop_waiting()
        if self._held:  # only the same replica can continue within a revision
            self._begin_again()

    def _begin_again(self) -> None:
        self._held = []
        self._ask_from(Place(self.wanted.after), None)

    def _ask_from(self, place: Place, server: KnownServer | None) -> None:
        """Set the position from which changes are requested next. The request gets a new number, so
        that late answers for the previous position are ignored.
        """
        self.renumber()
        self._place = place
        self._held_from = server
        self._late_at = None
        self._late_count = 0
        self._due_us = 0

    def _is_asking(self, server: KnownServer) -> bool:
        """Whether `server` is the server that this request currently waits for or will be resent
        to.
        """
        timer = self.response_timer
        if timer is not None:
            return server is timer.server
        return server is (self._late_at or self._held_from)

    def receive(self, source: AnswerSource, answer: Answer, now_us: int) -> None:
        """Process a replica's answer to the watch request. Raises DecodeError if its changes are
        malformed.
        """
        server = self.requests.roster.server_of(source)
        after = self.wanted.after
        self._watched.note_answer(self._due_us, now_us)

        match answer:
            case WatchPage(_, Loss.NONE, current, place, data):
                changes = decode_page(data, after, current)
                self._take(server, changes, place, current, now_us)
            case WatchPage(_, loss, begins_after):
                self._lacks_changes(server, begins_after, loss)
            case EventsAnswer(_, Failure.NONE, current, place, events):
                changes = tuple(map(change_of, events))
                self._take(server, changes, place, current, now_us)
            case EventsAnswer(_, Failure.FORGOTTEN, first):
                self._lacks_changes(server, first - 1, Loss.NONE)
            case EventsAnswer():
                self.finish(answer)
            case _:
                pass

    def _take(
        self,
        server: KnownServer | None,
        changes: Sequence[KeyChange],
        place: Place,
        current: int,
        now_us: int,
    ) -> None:
        """Add received changes, and finish the request with all complete revisions. If only part of
        one revision has arrived, request the rest.
        """
        if server is not self._leader:
            self._watched.stay_with(server)

        held = self._held
        if held and not (changes and changes[0].revision == held[0].revision):
            # The page does not continue the held revision, for example after a restart.
            self._begin_again()
            self.enqueue()
            return

        held += changes
        if not held or held[0].revision <= place.after:
            while held and held[-1].revision > place.after:
                held.pop()
            # A watch that starts in the future must not report that revision as progress.
            revision = min(place.after, current)
            self.requests.seen_keys.raise_to(revision)
            has_more = place.after < current
            self.finish(Changes(SharedChanges(held), revision, has_more))
            return

        self._deadlines.postpone(self.handle, now_us + self._timeout_us)
        self._ask_from(place, server)
        self.enqueue()

    def _lacks_changes(self, server: KnownServer | None, begins_after: int, loss: Loss) -> None:
        self._beginnings.append((begins_after, loss))
        if server is not None:
            self._without_changes.add(server.address)
            if self._is_asking(server):
                self._avoid(server)
                self.enqueue()

    def refused(
        self, source: AnswerSource, answer: RequestRefused, _number: int, now_us: int
    ) -> None:
        """Handle a refusal, normally by asking another server. The request fails if the refusal is
        permanent, a restore is in progress, or the cluster was recovered since the watch began.
        """
        server = self.requests.roster.server_of(source)
        theirs = source.cluster
        if server is None:
            return

        is_other_epoch = answer.reason is RefusalReason.OTHER_EPOCH
        if answer.reason in PERMANENT:
            text = refusal_text(server, answer.reason)
            self.finish(refused_for_good(text, answer.reason))
        elif answer.reason is RefusalReason.RESTORING:
            self.finish(restore_in_progress())
        elif is_other_epoch and theirs is not None and not is_later(self.wanted.cluster, theirs):
            self._lose(theirs)
        elif self._is_asking(server):
            self.note_refusal(server, answer.reason)
            self._avoid(server)
            if answer.reason is RefusalReason.OVERLOADED:  # another one may have room for watches
                self.repeat_later(now_us)
            else:
                is_follower = answer.leader.name not in ("", source.identity.name)
                if answer.reason is RefusalReason.NOT_READY and is_follower:
                    self._watched.note_lagging_follower(now_us)
                self.repeat()

    def epoch_changed(self) -> None:
        # Earlier changes may have been undone.
        if self.wanted.cluster != self.requests.roster.cluster:
            self._lose(self.requests.roster.cluster)

    def give_up(self, why: NoAnswer | None = None) -> None:
        """End the request with an error. `why` is the reason, or None if the call has timed out.

        If the timeout is due only to a busy or lagging server, the result is empty instead, except
        for a watch of etcd's API.
        """
        if not self._is_time_over:  # only this request may be cancelled
            self._release_equals()
        # A follower that is behind catches up. The other replicas may be full or out of reach.
        waits_for_follower = self._watched.behind_us >= self.submitted_us
        if why is None and (waits_for_follower or self._is_server_busy()):
            self._end_without_changes()
        elif why is None and self._without_changes:
            self._lose()
        else:
            super().give_up(why)

    def _is_server_busy(self) -> bool:
        """Whether the request only waits for a server that is known to run."""
        server = self._late_at or self._leader or self._watched.current
        if server is None or self.overloaded_server or self._watched.is_silent(server):
            return False
        if not self.may_ask(server):
            return False
        return (server.answered_us or -1) > max(self.submitted_us, self._due_us)

    def _end_without_changes(self) -> None:
        """End the request with an empty result, or with `NoAnswer` for a watch of etcd's API."""
        # An overload does not end a watch. It asks again, perhaps at another server if this one has
        # answered no watch at all.
        if self._watched.answered_us < self.submitted_us:
            self._watched.note_starvation(self._leader)
        if self.wanted.range is None:
            self.finish(Changes((), self.wanted.after, more=True))
        else:
            self.finish(self.why_unanswered())

    def why_unanswered(self) -> NoAnswer:
        # A request may wait in its window because all servers refuse the others.
        server = self.overloaded_server
        now_us = self.requests.response_timers.timers.fired_us
        if server is not None and not server.has_fallen_silent(now_us):
            return overloaded(server)
        return self.requests.roster.explain(self.submitted_us)

    def _lose(self, theirs: Cluster | None = None) -> None:
        self._other_cluster = theirs or self._other_cluster
        self.finish(_changes_lost(self.wanted, self._other_cluster, self._beginnings))


def is_later(one: Cluster, other: Cluster) -> bool:
    """Whether `one` is a later recovery epoch of the same cluster."""
    return one.cluster_id == other.cluster_id and one.epoch > other.epoch


def _changes_lost(
    wanted: ReadChanges, theirs: Cluster | None, beginnings: Sequence[tuple[int, Loss]]
) -> ChangesLost:
    """Build the error for a watch that can't continue. `theirs` is the servers' cluster if it is
    not that of the watch, and `beginnings` says where their histories begin.
    """
    after = wanted.after
    mine = wanted.cluster
    begins_after, loss = min(beginnings, default=(None, Loss.NONE))
    if theirs is None:
        why = f"the changes after revision {after} are lost: {CAUSES[loss]}"
    elif theirs.cluster_id == mine.cluster_id:
        why = (
            f"the watch can't continue after revision {after}: the cluster was recovered since"
            " then, and earlier changes may have been undone"
        )
    else:
        why = (
            f"the watch can't continue after revision {after}: its position belongs to the cluster"
            f" {mine.cluster_id.hex()}, and the servers belong to {theirs.cluster_id.hex()}"
        )

    if theirs is not None:
        begins_after = None  # their revisions mean nothing to this watch
    return ChangesLost(f"{why}. {START_AGAIN}", begins_after=begins_after)
