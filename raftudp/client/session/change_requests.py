"""Asks replicas for the next changes of keys, for watches and for clients that wait for a lock.

Any replica can answer. A session stays with one as long as it answers, so that the watches of many
clients are spread over all replicas. If a replica is silent, behind or does not have the changes,
the next one is asked.

A client that waits for a lock asks the leader, which knows whose turn it is. Without a leader, it
watches the key of the lock like any other. The watches of etcd's API prefer the leader too, because
a follower learns of a commit a few milliseconds later.
"""

from __future__ import annotations

from random import Random
from typing import Final

from raftudp.client.requests import ReadChanges
from raftudp.client.results import Changes
from raftudp.client.session.pending import PendingRequest, PendingRequests, Submission
from raftudp.client.session.refusals import refusal_text
from raftudp.client.session.request_table import REQUESTS
from raftudp.client.session.roster import KnownServer, Source
from raftudp.consensus.vocabulary import Cluster
from raftudp.encoding.changes import decode_changes
from raftudp.errors import ChangesLost, NoAnswer, NotDone
from raftudp.store.keyspace_commands import Failure
from raftudp.wire.client_messages import (
    WAITS_FOR_LOCK,
    Answer,
    EventsAnswer,
    EventsRequest,
    LockTurn,
    RefusalReason,
    RequestRefused,
    Status,
    StatusAnswer,
    WatchAnswer,
    WatchRequest,
)

MARGIN_US: Final = 150_000
"""A replica with many watches answers up to this much later than it was asked to."""
UNANSWERED_MAXIMUM: Final = 3
"""A server that leaves this many requests for changes unanswered, but answers others, does not know
them.
"""

ROUNDS_MAXIMUM: Final = 2
"""How often servers that are silent or not ready are asked, if the others do not have the changes.
"""
START_AGAIN: Final = "Start a new watch without `after`: it begins with the current contents"


class WatchedServers:
    """Which server a session asks for changes, and which ones do not know such requests."""

    def __init__(self, requests: PendingRequests, random: Random) -> None:
        self._requests = requests
        self.random = random
        self.current: KnownServer | None = None
        """The server that answered last."""
        self.silent: dict[str, None] = {}
        """By address: servers that did not answer a request for changes."""
        self.old_versions: dict[str, str] = {}
        """By address: what a server runs that does not know these requests."""
        self._version_questions: dict[str, int] = {}
        """By address: the number of the latest question for the server's version."""
        self._unanswered_counts: dict[str, int] = {}
        """By address: requests for changes that were not answered, although others were."""

    def ask_for_versions(self, now_us: int) -> None:
        """Ask the silent servers for their status."""
        for address in self.silent:
            self._version_questions[address] = self._requests.send_once(address, Status, now_us)
        self.silent.clear()

    def knows_watches(self, server: KnownServer) -> None:
        """The server has answered or refused a request for changes."""
        self._unanswered_counts.pop(server.address, None)
        self.old_versions.pop(server.address, None)

    def receive_status(self, source: Source, answer: StatusAnswer) -> None:
        """A server that did not answer a request for changes answers this one.

        Either it belongs to another cluster, and ignores what is meant for this one. Or the request
        was lost. If that happens again and again, the server does not know such requests.
        """
        address, theirs = source.server, source.cluster
        if self._version_questions.get(address) != answer.request:
            return
        del self._version_questions[address]
        is_other = False
        for pending in (each for each in self._requests if isinstance(each, PendingChanges)):
            if theirs is not None and theirs.cluster_id != pending.wanted.cluster.cluster_id:
                is_other = True
                pending.other_cluster = theirs
                pending.without_changes.add(address)
        if not is_other:
            self._unanswered_counts[address] = self._unanswered_counts.get(address, 0) + 1
        if self._unanswered_counts.get(address, 0) >= UNANSWERED_MAXIMUM:
            self.old_versions[address] = f"{answer.name} runs {answer.version}"


class PendingChanges(PendingRequest):
    """A request for changes."""

    def __init__(
        self, submission: Submission, wanted: ReadChanges, watched: WatchedServers
    ) -> None:
        number = next(submission.requests.numbers) + WAITS_FOR_LOCK * wanted.is_for_lock
        super().__init__(submission, REQUESTS[WatchRequest], number=number)
        self.wanted = wanted
        self._watched = watched
        self.avoided: set[str] = set()
        """Addresses of servers that did not help in this round."""
        self.without_changes: set[str] = set()
        """Addresses of servers that do not have these changes any more."""
        self.beginnings: list[int] = []
        """The revisions after which these servers have all changes."""
        self.other_cluster: Cluster | None = None
        """What a server belongs to instead of the wanted cluster and epoch."""
        self._rounds = 0
        """How often all servers were asked."""

    def send(self, now_us: int) -> None:
        """Ask the next server that may have the changes."""
        self._watched.ask_for_versions(now_us)
        wanted, ours = self.wanted, self.requests.roster.cluster
        if ours is not None and ours != wanted.cluster and not _is_later(wanted.cluster, ours):
            self._lose(ours)
            return
        server = self._choose()
        if server is None:
            self._ask_later(now_us)
            return
        # A server that may not answer is asked not to wait, so that its silence is noticed soon.
        answers = server in (self._watched.current, self.requests.search.serving)
        wait_ms = wanted.wait_ms if answers else 0
        request: WatchRequest | EventsRequest
        if wanted.events is None:
            request = WatchRequest(self.number, wanted.prefix, wanted.after, wait_ms)
        else:
            request = wanted.events._replace(request=self.number, wait_ms=wait_ms)
        delivery = self.requests.transport.send(server.address, request, now_us, wanted.cluster)

        def ask_another() -> None:
            self._watched.silent[server.address] = None
            self._avoid(server)

        self.response_timer = self.requests.response_timers.expect(
            server, delivery, 0, ask_another, now_us, held_us=wait_ms * 1_000 + MARGIN_US
        )

    def _choose(self) -> KnownServer | None:
        """The server that answered last, or a random one that was not asked in this round. For a
        lock or for etcd's API, the leader.
        """
        roster, current = self.requests.roster, self._watched.current
        useless, leader = self.avoided | self.without_changes, self.requests.search.serving
        if self.wanted.is_for_lock:
            current = leader or current
        elif self.wanted.events is not None and leader is not None and not leader.unanswered_count:
            current = leader
        if current is not None and current.address not in useless:
            return current
        possible = [s for s in roster.servers.values() if s.address not in useless]
        if not possible:
            members = [roster.server_at(address) for address in roster.members]
            possible = [s for s in members if s.address not in useless]
        old = self._watched.old_versions
        answering = [s for s in possible if s.unanswered_count == 0 and s.address not in old]
        return self._watched.random.choice(answering or possible) if possible else None

    def _ask_later(self, now_us: int) -> None:
        """Each server was asked. End the request if none can help, or begin another round."""
        roster, old = self.requests.roster, self._watched.old_versions
        self._rounds += 1
        if self.without_changes and (
            self._rounds > ROUNDS_MAXIMUM or self.without_changes.issuperset(roster.servers)
        ):
            self._lose()
        elif old and all(
            address in old or server.unanswered_count or server.answered_us is None
            for address, server in roster.servers.items()
        ):
            self._end_unsupported()
        elif roster.needs_administrator(self.submitted_us):
            self.finish(self.why_unanswered())
        else:
            self.avoided.clear()
            self.requests.response_timers.later(self.enqueue, now_us)

    def _avoid(self, server: KnownServer) -> None:
        """The server does not help now: ask another one, unless that was done already."""
        if self._watched.current is server:
            self._watched.current = None
        if self.response_timer is not None and self.response_timer.server is server:
            self.avoided.add(server.address)
            self.stop_waiting()
            self.enqueue()

    def receive(self, source: Source, answer: Answer, _now_us: int) -> None:
        """Process changes, or this client's turn to get a lock. Raises DecodeError."""
        server, after = self.requests.roster.server_of(source), self.wanted.after
        if isinstance(answer, LockTurn):
            self.finish(Changes((), after, False, is_turn=True))
        elif isinstance(answer, EventsAnswer) and answer.failure is Failure.FORGOTTEN:
            self._lacks_changes(server, answer.revision - 1)
        elif isinstance(answer, EventsAnswer):
            self._watched.current = server
            self.finish(answer)
        if not isinstance(answer, WatchAnswer):
            return
        if answer.begins_after > after:
            self._lacks_changes(server, answer.begins_after)
            return
        changes = decode_changes(answer.changes, after, answer.revision) if answer.changes else ()
        if answer.revision >= after:
            if not self.wanted.is_for_lock or server is not self.requests.search.serving:
                self._watched.current = server
            self.finish(Changes(changes, answer.revision, answer.more))

    def _lacks_changes(self, server: KnownServer | None, begins_after: int) -> None:
        self.beginnings.append(begins_after)
        if server is not None:
            self.without_changes.add(server.address)
            self._avoid(server)

    def refused(self, source: Source, answer: RequestRefused, _number: int, _now_us: int) -> None:
        """Ask another server, also if this one does not know of a recovery yet."""
        server, theirs = self.requests.roster.server_of(source), source.cluster
        if server is None:
            return
        self._watched.knows_watches(server)
        is_other_epoch = answer.reason is RefusalReason.OTHER_EPOCH
        if answer.reason is RefusalReason.FORBIDDEN:
            self.finish(NotDone(refusal_text(server, answer.reason)))
        elif is_other_epoch and theirs is not None and not _is_later(self.wanted.cluster, theirs):
            self._lose(theirs)
        else:
            self._avoid(server)

    def epoch_changed(self) -> None:
        """Earlier changes may have been undone."""
        if self.wanted.cluster != self.requests.roster.cluster:
            self._lose(self.requests.roster.cluster)

    def give_up(self, why: NoAnswer | None = None) -> None:
        """End with an error. Without `why`, the caller's time is over."""
        if why is None and self.without_changes:
            self._lose()
        elif why is None and self._watched.old_versions:
            self._end_unsupported()
        else:
            super().give_up(why)

    def _end_unsupported(self) -> None:
        servers = ", ".join(self._watched.old_versions.values())
        self.finish(NotDone(f"{servers}, which does not support watches: finish the update"))

    def _lose(self, theirs: Cluster | None = None) -> None:
        self.other_cluster = theirs or self.other_cluster
        self.finish(_changes_lost(self))


def _is_later(one: Cluster, other: Cluster) -> bool:
    """Whether `one` is a later recovery epoch of the same cluster."""
    return one.cluster_id == other.cluster_id and one.epoch > other.epoch


def _changes_lost(pending: PendingChanges) -> ChangesLost:
    after, mine, theirs = pending.wanted.after, pending.wanted.cluster, pending.other_cluster
    if theirs is None:
        why = (
            f"the changes after revision {after} are lost: replicas keep only the latest changes,"
            " and none from before their last start"
        )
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
    lost = ChangesLost(f"{why}. {START_AGAIN}")
    lost.begins_after = min(pending.beginnings, default=None) if theirs is None else None
    return lost
