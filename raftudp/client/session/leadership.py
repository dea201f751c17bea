"""Finds the leader.

The search runs while a request needs the leader, and follows the servers' hints about who leads. A
hint only says where to ask. A server counts as the leader if it says so itself, or if it is already
known and the previous leader names it. If the server is not the leader after all, it refuses the
request.
"""

from collections import OrderedDict
from collections.abc import Callable, Iterator
from random import Random
from typing import Final, NamedTuple

from raftudp.client.session.roster import OUTDATED_US, AnswerSource, KnownServer, Roster
from raftudp.client.session.timers import RETRY_US_MINIMUM, RoundTrips, Timer, Timers, retry_us
from raftudp.diagnosis.failed_request import Condition
from raftudp.formats.wire.client_messages import Hello, HelloAnswer, LeaderHint, RefusalReason

ASKED_AT_A_TIME: Final = 3
"""Number of servers that are asked at once in one round of the leader search, so that a server that
is down causes no delay.
"""
MANY_FORMER_ADDRESSES: Final = 2 * ASKED_AT_A_TIME
"""The number of silent, unlisted addresses that can fill two rounds of the search in a row. Fewer
delay it by no more than one round, as listed servers that are down do.
"""
ROUND_US_MAXIMUM: Final = 150_000
"""The usual limit of the time between two rounds of the leader search. It is short, because an
election takes a few hundred milliseconds. Slow answers or a long search raise the limit.
"""
SLOWER_US_PER_ROUND: Final = 10_000
SLOW_ROUND_US_MAXIMUM: Final = 500_000
"""The upper limit of the time between rounds in a long leader search, for example when slow disks
make an election take seconds. The allowed time grows by `SLOWER_US_PER_ROUND` with each round, up
to this value, and replaces `ROUND_US_MAXIMUM` once it is larger.
"""
PAUSE_US_MINIMUM: Final = 10_000
PAUSE_US_MAXIMUM: Final = 75_000
"""The limits of the pause before the next round of the leader search, after the leader has refused
a request. A planned handover takes milliseconds, so the first pause is short. Each later one is as
long as the time since that refusal.
"""
HANDOVER_US: Final = 500_000
"""Longest gap between two refusals that belong to the same change of leader."""
UNANSWERED_US: Final = RETRY_US_MINIMUM * 3 // 4
"""The age at which a Hello counts as unanswered: the shortest time between ordinary rounds of the
leader search.
"""
HINTS_PER_ROUND: Final = 3
"""The maximum number of leader hints that are followed in one round of the search. Further hints in
that round are ignored, because two servers may name each other.
"""
ROUNDS_BEFORE_GIVING_UP: Final = 3
"""How often the leader search must have asked each server before it stops waiting for the silent
ones. It then gives up only if the answers show that the cluster needs an administrator.
"""
HELLOS_REMEMBERED_MAXIMUM: Final = 256


class _PendingHello(NamedTuple):
    """An unanswered Hello."""

    server: KnownServer
    when_us: int


type SendHello = Callable[[str, Hello, int], object]


class LeaderSearch:
    """Finds the leader and remembers it, until a request to it is not answered."""

    def __init__(
        self,
        *,
        roster: Roster,
        timers: Timers,
        random: Random,
        numbers: Iterator[int],
        send_hello: SendHello,
        is_wanted: Callable[[], bool],
        on_leader: Callable[[], None],
        on_lost: Callable[[int], None],
    ) -> None:
        self._roster = roster
        self._timers = timers
        self._random = random
        self._numbers = numbers
        self._send_hello = send_hello
        self._is_wanted = is_wanted
        self._on_leader = on_leader
        self._on_lost = on_lost
        """The callback that is called when the search gives up because no leader is possible. Its
        argument is the time at which the search began.
        """

        self.leader: KnownServer | None = None
        """The leader, if known. It may not be open to clients yet."""
        self._is_doubted = False
        """Whether the known leader may have failed or been replaced, usually because it left a
        request unanswered. An answer that only a leader can give resets the flag.
        """
        self._is_busy = False
        """Whether the leader is considered slow rather than gone: it answered a Hello while
        `_is_doubted` was set, and still claims to lead. The search then pauses until another answer
        is late.
        """

        self._asked: OrderedDict[int, _PendingHello] = OrderedDict()
        self.latest_round_trip_us = 0
        self._round_trips = RoundTrips()
        """The measured round-trip times of Hellos, which set the shortest time between rounds of
        the search. If many clients lose their leader, too many Hellos would keep the servers from
        electing a new one.
        """

        self._round_timer: Timer | None = None
        self._rounds = 0
        self._since_us = 0
        """When the first round of this search began."""
        self._handover_began_us = self._no_leader_us = -HANDOVER_US
        """The times at which a request first (`_handover_began_us`) and last (`_no_leader_us`)
        found no leader, during the latest change of leader.
        """
        self._is_round_unanswered = False
        """Whether no server has answered since the latest round began."""
        self._hints_left = HINTS_PER_ROUND

    @property
    def open_leader(self) -> KnownServer | None:
        """The leader, if it is open to clients."""
        return self.leader if self.leader is not None and self.leader.is_open else None

    @property
    def serving(self) -> KnownServer | None:
        """The leader, if it is open to clients and answers."""
        return None if self._is_doubted and not self._is_busy else self.open_leader

    def want(self, now_us: int) -> None:
        """Start a leader search, unless one is running or a serving leader is known."""
        if self._round_timer is None and self.serving is None:
            if self.leader is None:  # a new client can arrive in the middle of a handover
                self._note_no_leader(now_us)
            self._ask_round(now_us)

    def doubt(self, server: KnownServer, now_us: int) -> None:
        """Record that `server` did not answer a request. If it is the leader, start a search to
        verify that it still leads.
        """
        self._roster.went_unanswered(server)
        if server is self.leader:
            self.verify(now_us)

    def verify(self, now_us: int) -> None:
        """Search even if a leader is known. Requests go to that leader until another is found."""
        if self.leader is not None and (not self._is_doubted or self._is_busy):
            self._is_doubted = True
            self._is_busy = False
            self._rounds = 0
        self.want(now_us)

    def note_moved(self, server: KnownServer, now_us: int) -> None:
        """Repeat an unanswered Hello at once, because the server has another IP address now."""
        if self._hellos_to(server):
            self._ask(server, now_us)

    def confirm(self, server: KnownServer | None) -> None:
        """Stop doubting the known leader if it is `server`, which has just done something that only
        a leader can do.
        """
        if server is not None and server is self.leader:
            self._is_doubted = self._is_busy = False
            self._rounds = 0
            self._hints_left = HINTS_PER_ROUND
            self._no_leader_us = -HANDOVER_US

    def refused(
        self, server: KnownServer, reason: RefusalReason, hint: LeaderHint, now_us: int
    ) -> None:
        """Handle the refusal of a request that a leader would accept. If `server` is the known
        leader, stop using it as the leader and search again.
        """
        leader = self.leader
        if leader is None:
            return
        if server is not leader:
            # A server that moved is known at two addresses, and answers by its process.
            if leader.process is None or server.process != leader.process:
                return
            server = leader

        if reason is RefusalReason.OTHER_PROCESS:
            self.leader = None
            self._roster.forget_process(server)
            self._ask(server, now_us)
            self._pause(now_us)
            return

        if reason is RefusalReason.NOT_OPEN:
            server.note_not_open()
        self.leader = None
        self._pause(now_us)
        if hint.name and hint.name != server.name:
            self._follow(hint, now_us)

    def abandon(self, server: KnownServer, now_us: int) -> None:
        """Stop using this server as the leader, and search again after a pause."""
        if server is self.leader:
            self.leader = None
            self._pause(now_us)

    def receive_foreign(self, server: KnownServer, now_us: int) -> None:
        """Handle an answer from a server of another cluster or an older recovery epoch, which the
        roster has already recorded. Stop using the server as the leader, and count its Hellos as
        answered.
        """
        self.abandon(server, now_us)
        answered = self._hellos_to(server)
        for number in answered:
            del self._asked[number]
        if answered:
            self._give_up_if_all_agree()

    def _pause(self, now_us: int) -> None:
        """Start a new search after a short pause, because the leader has refused a request."""
        self._note_no_leader(now_us)
        pause_us = min(self._pause_us(now_us), PAUSE_US_MAXIMUM)
        self._restart_after(pause_us, now_us)

    def _note_no_leader(self, now_us: int) -> None:
        if now_us >= self._no_leader_us + HANDOVER_US:
            self._handover_began_us = now_us
        self._no_leader_us = now_us

    def _pause_us(self, now_us: int) -> int:
        # A crowd of clients makes the round trips long, and so slows its own questions down.
        waited_us = now_us - self._handover_began_us
        return max(PAUSE_US_MINIMUM, waited_us, 2 * self.latest_round_trip_us)

    def _restart_after(self, pause_us: int, now_us: int) -> None:
        if self._round_timer is not None:
            self._round_timer.cancel()
        self._rounds = 0
        self._is_round_unanswered = False
        spread_us = retry_us(0, self._random, pause_us)
        self._round_timer = self._timers.schedule(now_us + spread_us, self._ask_round)

    def _ask_round(self, now_us: int) -> None:
        """Run one round of the search: send a Hello to the next few servers and to the doubted
        leader, if any, and schedule the next round. The search ends when a leader serves, or none
        is needed or possible.
        """
        self._round_timer = None
        self._hints_left = HINTS_PER_ROUND
        if self.serving is not None or not self._is_wanted():
            return

        hellos_per_server = self._rounds * ASKED_AT_A_TIME // len(self._roster.servers)
        if hellos_per_server >= ROUNDS_BEFORE_GIVING_UP and self._needs_administrator():
            self._give_up()
            return

        if self._rounds == 0:
            self._since_us = now_us
        servers = self._servers_for_round()
        first_asked_us = {asked.server: asked.when_us for asked in reversed(self._asked.values())}
        self._is_round_unanswered = True

        for server in servers:
            if server in first_asked_us:
                # In a rollout, the stopping leader may be the only server that can be asked for the
                # new address, so this question does not wait for a timeout.
                self._roster.suspect_move(server.address)
            if now_us - first_asked_us.get(server, now_us) >= UNANSWERED_US:
                self._roster.went_unanswered(server)
                # A leader that is not open gets no requests, so only an unanswered Hello shows that
                # it is gone.
                if server is self.leader:
                    self._is_doubted = True
                    self._is_busy = False
            self._ask(server, now_us)

        soonest_us = self._round_trips.timeout_us
        slow_us = min(self._rounds * SLOWER_US_PER_ROUND, SLOW_ROUND_US_MAXIMUM)
        longest_us = max(ROUND_US_MAXIMUM, soonest_us, slow_us)
        wait_us = retry_us(self._rounds, self._random, longest_us, soonest_us)
        self._rounds += 1
        self._round_timer = self._timers.schedule(now_us + wait_us, self._ask_round)

    def _servers_for_round(self) -> list[KnownServer]:
        """The next servers in turn, and the doubted leader.

        The roster keeps the former addresses of moved members, because members can move back. If
        there are many, a round with only such addresses also asks the server that answered last.
        """
        servers = self._roster.take_turns(ASKED_AT_A_TIME)
        if self.leader is not None and self.leader not in servers:
            servers.append(self.leader)

        # The doubted leader is in each round, so it does not count as a listed server.
        has_listed = any(server.configured and server is not self.leader for server in servers)
        if has_listed or any(server.is_answering for server in servers):
            return servers

        known = self._roster.servers.values()
        former = [server for server in known if not (server.configured or server.is_answering)]
        answering = [server for server in known if server.is_answering]
        if answering and len(former) >= MANY_FORMER_ADDRESSES:
            last_to_answer = max(answering, key=lambda server: server.answered_us or 0)
            servers.append(last_to_answer)
        return servers

    def ask_once(self, address: str, now_us: int) -> None:
        """Send one Hello to a server that is not in the roster. Only an answer adds the server to
        the roster, and so to the rounds of the search.
        """
        server = KnownServer(address, configured=False)
        if self._hellos_to(server):
            self._roster.went_unanswered(server)  # it may have another IP address now
        self._ask(server, now_us)

    def _ask(self, server: KnownServer, now_us: int) -> None:
        request = next(self._numbers)
        self._asked[request] = _PendingHello(server, now_us)
        if len(self._asked) > HELLOS_REMEMBERED_MAXIMUM:
            self._asked.popitem(last=False)
        self._send_hello(server.address, Hello(request), now_us)

    def asked(self, request: int) -> KnownServer | None:
        """The server to which this Hello was sent. None if no answer is expected."""
        asked = self._asked.get(request)
        return None if asked is None else asked.server

    def _hellos_to(self, server: KnownServer) -> list[int]:
        """The request numbers of the unanswered Hellos to the address of `server`, including those
        sent before the roster dropped the server.
        """
        return [n for n, asked in self._asked.items() if asked.server.address == server.address]

    def receive_refusal(self, request: int, reason: RefusalReason, now_us: int) -> None:
        """Record that a server has refused a Hello, by which it reports that the cluster can't
        elect a leader. Other servers may know better, so the search continues until all have
        answered or had time to answer.
        """
        hello = self._asked.pop(request)
        server = self._roster.server_at(hello.server.address)
        self._roster.note_refusal(server, reason, LeaderHint(name="", address=""))
        self.abandon(server, now_us)
        self._give_up_if_all_agree()

    def _give_up_if_all_agree(self) -> None:
        """Give up if every server has reported that no leader is possible."""
        reporters = self._roster.with_condition_since(self._since_us)
        have_all_reported = len(reporters) == len(self._roster.servers)
        if have_all_reported and self._needs_administrator():
            self._give_up()

    def _needs_administrator(self) -> bool:
        return self.leader is None and self._roster.needs_administrator(self._since_us)

    def _give_up(self) -> None:
        """End the search, and tell the waiting requests. The next request that needs the leader
        starts a new one.
        """
        if self._round_timer is not None:
            self._round_timer.cancel()
            self._round_timer = None
        self._rounds = 0
        self._on_lost(self._since_us)

    def receive(
        self, server: KnownServer, source: AnswerSource, answer: HelloAnswer, now_us: int
    ) -> None:
        """Process a server's answer: who it is, and who leads in its view."""
        asked_now = self._asked.get(answer.request)
        if asked_now is not None:
            self.latest_round_trip_us = now_us - asked_now.when_us
            self._round_trips.note(self.latest_round_trip_us)
        for number in self._hellos_to(server):
            if number <= answer.request:
                del self._asked[number]

        # Only an answer brings the next round forward, so overloaded servers get no early rounds.
        if self._is_round_unanswered:
            pause_us = self._pause_us(now_us)
            if pause_us < PAUSE_US_MAXIMUM:
                self._restart_after(pause_us, now_us)

        was_open = server.is_open
        is_other_process = self._roster.handle_hello(server, source, answer)
        claims_to_lead = answer.leader.name and answer.leader.name == source.identity.name
        # An empty server is never the leader, even if the leader has the same name.
        if claims_to_lead and source.cluster is not None:
            self._claimed(server, is_news=is_other_process or not was_open)
            return

        if server is self.leader:
            self.leader = None
        if self._roster.is_address_of(server.address, answer.leader):
            # Another server has the leader's address now, so its name was resolved too early.
            self._roster.went_unanswered(server)
        if answer.leader.name:
            self._follow(answer.leader, now_us)

    def _claimed(self, server: KnownServer, is_news: bool) -> None:
        """Handle a server's claim to be the leader. `is_news` means that its process has changed,
        or that it was not open to clients before.

        A leader that still answers is not replaced, because `server` may have lost leadership
        without knowing.
        """
        if server is self.leader:
            self._is_busy = self._is_doubted
            if is_news:
                self._on_leader()
        elif self.leader is None or self._is_doubted:
            self._lead(server)

    def _lead(self, server: KnownServer) -> None:
        self.leader = server
        self._is_doubted = self._is_busy = False
        self._on_leader()

    def _follow(self, hint: LeaderHint, now_us: int) -> None:
        """Follow a hint about who leads: accept that server as the leader if it is known to be
        serving and no leader is known, or else send it a Hello. Does nothing if it is the leader
        already, the present leader is not in doubt, or `HINTS_PER_ROUND` is used up.
        """
        server = self._roster.locate(hint)
        if server is self.leader or (self.leader is not None and not self._is_doubted):
            return
        if self._hints_left == 0:
            return
        self._hints_left -= 1

        # A server that has not answered lately may have been restarted at another address. So it
        # gets a Hello first, unless the link is so long that this would delay each handover.
        is_recent = now_us - (server.answered_us or 0) < OUTDATED_US
        is_distant = self.latest_round_trip_us > PAUSE_US_MINIMUM
        is_present = server.is_answering and (is_recent or is_distant)
        is_known = server.process is not None and server.is_open and is_present

        if is_known and self.leader is None and server.condition is Condition.SERVING:
            self._lead(server)
        else:
            self._ask(server, now_us)
