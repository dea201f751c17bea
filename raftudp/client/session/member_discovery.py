"""Asks a server for the names and addresses of all members.

A client that was given only one server would know no other if that server failed. So the client
asks the leader for the member list. It also asks for the list while there is no leader, so that its
error messages can count the members, and name those that need to be started. Finally,
it asks if a short host name may or may not mean the leader.

A leader that the client was not given shows that its list of servers is incomplete or outdated.
From then on, the client asks each new leader, however many servers it was given.

A server that reports an outage may only be cut off from the others. So the client then asks the
members that are missing from its roster who leads.
"""

from typing import Final

from raftudp.client.session.pending import PendingRequests
from raftudp.client.session.roster import KnownServer
from raftudp.client.session.timers import Timer, Timers
from raftudp.diagnosis.failed_request import Condition
from raftudp.formats.wire.client_messages import LeaderHint, Status, StatusAnswer
from raftudp.system.network.addresses import is_same_server

ENOUGH_SERVERS: Final = 3
"""The smallest number of configured servers with which a client does not ask the leader for the
member list. With that many, the client still knows a server after two have failed.
"""
ASK_AGAIN_US: Final = 500_000
ELECTION_US: Final = 500_000
"""The time within which an election usually ends. A longer time without a leader is an outage."""
OUTAGE_ASK_US: Final = 5_000_000
TRIES_MAXIMUM: Final = 3


class MemberDiscovery:
    """Sends the status requests from which one session learns the members' names and addresses."""

    def __init__(self, requests: PendingRequests, timers: Timers) -> None:
        self._requests = requests
        self._roster = requests.roster
        self._timers = timers

        self._is_needed = len(self._roster.servers) < ENOUGH_SERVERS
        self._is_due = False
        self._tries = 0
        self._timer: Timer | None = None

        self._names_wanted_from: KnownServer | None = None
        self._name_tries = 0

        self._outage_due_us = 0
        """The earliest time at which an outage causes another request."""
        self._others_due_us = 0
        """The earliest time at which an outage causes another Hello to the unknown members."""
        self._hint_due_us = 0
        """The earliest time at which a leader hint causes another request."""

    def leader_changed(self) -> None:
        """Make the next `flush` ask the new leader for the member list, if the client was given
        fewer than `ENOUGH_SERVERS` servers, or has ever had a leader that it was not given.
        """
        leader = self._requests.search.leader
        if leader is not None:
            given = (known.address for known in self._roster.servers.values() if known.configured)
            was_given = any(is_same_server(address, leader.address) for address in given)
            if not was_given:
                self._is_needed = True

        if self._is_needed:
            self._end()
            self._is_due = True

    def note_no_leader(self, server: KnownServer, now_us: int) -> None:
        """Handle the answer of `server` that it knows no leader. If the name of any server is
        unknown, the next `flush` asks `server` for the member list, at most `TRIES_MAXIMUM` times
        per session. In an outage it asks once per `OUTAGE_ASK_US`, because the members may have
        changed since the client was given its servers.
        """
        is_named = all(known.name is not None for known in self._roster.servers.values())
        is_outage = (
            server.condition is Condition.NO_LEADER
            and server.changed_us is not None
            and now_us - server.changed_us >= ELECTION_US
        )
        is_due_for_names = not is_named and self._name_tries < TRIES_MAXIMUM
        is_due_for_outage = is_outage and now_us >= self._outage_due_us
        if is_due_for_names or is_due_for_outage:
            self._outage_due_us = now_us + OUTAGE_ASK_US
            self._names_wanted_from = server

        self._ask_other_members(server, now_us)

    def _ask_other_members(self, server: KnownServer, now_us: int) -> None:
        """Ask the unknown members who leads, if `server` has had no leader for longer than an
        election takes.

        The pause grows with the outage, because these members are usually down, and many clients
        may be waiting.
        """
        outage_us = now_us - (server.changed_us or now_us)
        if outage_us < ELECTION_US or now_us < self._others_due_us:
            return

        for member in self._roster.unknown_members():
            self._requests.search.ask_once(member.address, now_us)
            self._others_due_us = now_us + min(outage_us, OUTAGE_ASK_US)

    def note_leader(self, server: KnownServer, hint: LeaderHint, now_us: int) -> None:
        """Handle the answer of `server` that names a leader. If the roster needs the member list to
        match the leader's address, ask `server` for it, at most once per `ASK_AGAIN_US`.
        """
        if now_us >= self._hint_due_us and self._roster.needs_members_for(hint):
            self._hint_due_us = now_us + ASK_AGAIN_US
            self._requests.send_once(server.address, Status, now_us)

    def flush(self, now_us: int) -> None:
        """Send the status requests that are due."""
        if self._names_wanted_from is not None:
            self._name_tries += 1
            self._requests.send_once(self._names_wanted_from.address, Status, now_us)
            self._names_wanted_from = None

        if not self._is_due:
            return
        leader = self._requests.search.open_leader
        if leader is None:
            return

        self._is_due = False
        self._tries += 1
        self._requests.send_once(leader.address, Status, now_us)
        if self._tries < TRIES_MAXIMUM:
            self._timer = self._timers.schedule(now_us + ASK_AGAIN_US, self._ask_again)

    def _ask_again(self, _now_us: int) -> None:
        self._timer = None
        self._is_due = True

    def receive(self, answer: StatusAnswer) -> None:
        """Process a server's status, no matter who requested it."""
        if answer.membership.members:
            self._end()
            self._roster.note_names(answer.membership)

    def _end(self) -> None:
        self._is_due = False
        self._tries = 0
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
