"""The latest Raft term that a session knows, for the headers of etcd's API.

See raftudp/client/README.md#monotonic-reads.
"""

from collections.abc import Iterable
from typing import Final

from raftudp.client.session.roster import KnownServer, Roster
from raftudp.core.consensus.vocabulary import FIRST_EPOCH, Cluster
from raftudp.formats.wire.client_messages import StatusAnswer

TERMS_PER_EPOCH: Final = 1_000_000_000
INTERVAL_US: Final = 100_000
"""The shortest time between two status requests that check one server's Raft term. It is less than
the default election timeout.
"""
REACHABLE_US: Final = 3_000_000
"""How long a server counts as reachable after it has reported the highest known term. During that
time, stale reads reject the answers of servers with an older term.
"""


def rising_term(cluster: Cluster, term: int) -> int:
    """Combine the recovery epoch and the Raft term into a number that never falls. The term alone
    can fall in a recovery, because the surviving replica may have missed terms.
    """
    return (cluster.epoch - FIRST_EPOCH) * TERMS_PER_EPOCH + term


class Terms:
    """Tracks the Raft terms in the servers' status answers. It is inactive until `follow`."""

    def __init__(self, roster: Roster) -> None:
        self._roster = roster
        self.is_followed = False
        self.due_us: dict[str, int] = {}
        """The time from which the next request to each server is preceded by a status request that
        checks its term, by server address.
        """
        self.latest: dict[bytes, int] = {}
        """The highest term that servers have reported, combined with the recovery epoch by
        `rising_term`, by cluster ID.
        """
        self._told: dict[str, int] = {}
        """The `rising_term` in each server's latest status, by address."""
        self._latest_us = 0
        """When a server last reported the highest known term."""

    def follow(self) -> None:
        """Start to track the terms. The session then sends additional status requests."""
        self.is_followed = True

    def take_due(self, addresses: Iterable[str], now_us: int) -> list[str]:
        """Return the addresses whose servers must be asked for their status now, and schedule their
        next check after `INTERVAL_US`.
        """
        due = [one for one in dict.fromkeys(addresses) if now_us >= self.due_us.get(one, 0)]
        self.due_us |= dict.fromkeys(due, now_us + INTERVAL_US)
        return due

    def epoch_changed(self) -> None:
        """Make the check of each server's term due, because the cluster was recovered."""
        self.due_us.clear()

    def receive(self, server: KnownServer | None, status: StatusAnswer, now_us: int) -> None:
        # Only terms that had a leader count: a candidate may be ahead of a working cluster.
        if not self.is_followed or status.cluster is None:
            return

        term_with_leader = status.term if status.leader.name else status.last_log_term
        term = rising_term(status.cluster, term_with_leader)

        cluster_id = status.cluster.cluster_id
        if term >= self.latest.get(cluster_id, 0):
            self.latest[cluster_id] = term
            self._latest_us = now_us
        if server is not None:
            self._told[server.address] = term

    def is_outdated(self, server: KnownServer) -> bool:
        """Whether the last term that `server` reported is lower than the highest known term, and
        another server has reported that highest term recently (see `REACHABLE_US`).
        """
        cluster = self._roster.cluster
        told = self._told.get(server.address)
        if cluster is None or told is None or told >= self.latest.get(cluster.cluster_id, 0):
            return False
        return (server.answered_us or 0) < self._latest_us + REACHABLE_US
