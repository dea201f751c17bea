"""Keeps a session's stale reads from returning older data than it has already returned.

See raftudp/client/README.md#monotonic-reads.
"""

from typing import Final

from raftudp.client import results
from raftudp.client.session.roster import KnownServer, Roster
from raftudp.client.session.terms import Terms
from raftudp.common.python_advice import OLDER_DATA
from raftudp.errors import NoAnswer
from raftudp.formats.wire import client_messages as wire

REVISION_FIELDS: Final[dict[type, str]] = {
    results.Written: "revision",
    results.Deleted: "revision",
    results.Swapped: "revision",
    results.Transacted: "revision",
    results.LockTaken: "revision",
    results.LockUnwanted: "revision",
    results.Renewed: "revision",
    results.Executed: "revision",
    results.RestoreResult: "revision",
    results.Replied: "revision",
    results.Found: "applied_index",
    results.Listing: "applied_index",
    results.RangeKeys: "current",
    wire.LeaseAnswer: "revision",
    wire.LeasesAnswer: "revision",
    wire.RenewalAnswer: "revision",
}
"""The name of the field that holds a result's revision, by result type. In `Replied`, that field
holds a log index.
"""


class HighWaterMark:
    """The highest revision, or log index, that a session has returned."""

    __slots__ = ("before_recovery", "highest")

    def __init__(self) -> None:
        self.highest = 0
        """The highest revision or log index that the session has returned in the current recovery
        epoch, or 0.
        """
        self.before_recovery = 0
        """The highest revision or log index that the session returned before the latest recovery,
        or 0. Stale reads must reach it too. It is lowered if no replica turns out to have it,
        because the recovery may have lost those writes.
        """

    @property
    def minimum(self) -> int:
        """The revision or log index that a replica must have reached to answer a new stale read."""
        return max(self.highest, self.before_recovery)

    def raise_to(self, revision: int) -> None:
        """Record that the session returns a result with this revision or log index."""
        self.highest = max(self.highest, revision)

    def accept_loss(self, *, after: int) -> None:
        """Stop demanding what the session returned before the latest recovery, as far as it came
        after this revision or log index.
        """
        self.before_recovery = min(self.before_recovery, after)

    def epoch_changed(self, *, is_same_cluster: bool) -> None:
        """Reset the mark for a new recovery epoch. The old mark is kept in `before_recovery`,
        unless the cluster was replaced by another.
        """
        self.before_recovery = self.minimum if is_same_cluster else 0
        self.highest = 0


class StaleRead:
    """Decides which answers a stale read accepts, and which server it asks after an answer that is
    too old.
    """

    __slots__ = ("_asked", "_mark", "_minimum", "_terms", "behind")

    def __init__(self, mark: HighWaterMark, terms: Terms) -> None:
        self._mark = mark
        self._terms = terms
        self._minimum = mark.minimum
        """The revision or log index that an answer must reach: the highest that the session had
        returned when this read began. Later results don't raise it, or a follower might never be
        recent enough.
        """
        self.behind: dict[KnownServer, int] = {}
        """The servers whose answers were too old, with their revisions."""
        self._asked: set[str] = set()
        """The addresses of the servers already tried in the search for a recent enough answer. The
        set is emptied when all servers have been tried.
        """

    def admit(self, server: KnownServer | None, revision: int) -> bool:
        """Record an answer from `server` at `revision`, and return whether it is recent enough for
        this read. If not, the server is added to `behind`.
        """
        is_recent = revision >= self._minimum or revision >= self._mark.minimum
        if server is None:
            return is_recent
        if is_recent and not self._terms.is_outdated(server):
            self.end_search()
            return True
        self.behind[server] = revision
        self._asked.add(server.address)
        return False

    def end_search(self) -> None:
        """Forget which servers were behind."""
        self.behind.clear()
        self._asked.clear()

    def next_server(self, roster: Roster) -> KnownServer | None:
        """Return the next server to ask for a recent enough answer: the leader first, and silent
        servers last. Returns None when all have been asked; the next call then starts over.
        """
        members = [member.address for member in roster.add_members()]
        addresses = [one for one in (*roster.servers, *members) if one not in self._asked]
        if not addresses:
            self._asked.clear()
            # The recovery may have lost what no replica has.
            self._mark.accept_loss(after=max(self.behind.values()))
            return None

        server = min(
            map(roster.server_at, addresses),
            key=lambda one: (one.unanswered_count, not roster.is_leader(one)),
        )
        self._asked.add(server.address)
        return server

    def error(self) -> NoAnswer:
        """Build the error for a stale read whose answers were all older than data that the client
        has already seen.
        """
        replicas = {server.name or server.address for server in self.behind}
        names = ", ".join(sorted(replicas))
        return NoAnswer(
            f"no answer: the replicas that answered ({names}) are behind what this client has"
            f" already seen. Start or reconnect the others; `raftudp why` names them. {OLDER_DATA}",
            "no-leader",
        )
