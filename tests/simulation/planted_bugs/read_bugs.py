"""Planted bugs in reads."""

from typing import Final

from raftudp.client.session.monotonic_reads import StaleRead
from raftudp.client.session.roster import KnownServer
from raftudp.core.consensus import reading, replication
from raftudp.core.consensus.outputs import ReadGrant
from raftudp.core.consensus.quorum import quorum_value
from raftudp.core.consensus.replication_messages import AppendEntries, AppendEntriesResponse
from raftudp.core.consensus.role_state import Leadership, WaitingRead
from raftudp.core.consensus.server import Server
from raftudp.core.consensus.state import NEVER, State
from raftudp.core.consensus.vocabulary import Role, ServerId
from raftudp.formats.wire.client_messages import RangePages, Read
from raftudp.server.replica.received import Origin
from raftudp.server.replica.requests.read_requests import Reads
from raftudp.simulation.planted_bugs.planting import SHORT, also, bug, replaces
from raftudp.simulation.settings import Fault
from tests.simulation.schedules.text_schedules import schedule

_confirmed = reading.confirmed
_take_response = replication.handle_response
_reject = replication.reject
_check_term = Server._check_term
_receive = Reads.receive

LEADERSHIP: Final = SHORT._replace(
    faults=(
        Fault.CLOCKS,
        Fault.DELAY,
        Fault.HOLDING,
        Fault.LOSS,
        Fault.PARTITIONS,
        Fault.PAUSES,
        Fault.TRANSFERS,
    )
)


@bug("read-before-own-term-commit", ["read index", "stale read"], settings=LEADERSHIP)
@replaces(reading, "index")
def _index_at_once(state: State, leadership: Leadership) -> bool:
    """A new leader reads at the commit index that it had as a follower."""
    for token in leadership.unindexed_reads:
        leadership.waiting_reads.append(
            WaitingRead(token, state.commit_index, state.replication.round + 1)
        )
    is_news = bool(leadership.unindexed_reads)
    leadership.unindexed_reads.clear()
    return is_news


@bug(
    "read-acknowledged-by-another-round",
    ["read index", "stale read"],
    script=schedule("read_from_a_deposed_leader"),
)
@replaces(replication, "handle_response")
def _take_for_latest_round(
    state: State,
    leadership: Leadership,
    follower: ServerId,
    message: AppendEntriesResponse,
    now_us: int,
) -> None:
    """A response to an earlier heartbeat round counts as confirming the leadership in the current
    round.
    """
    _take_response(
        state, leadership, follower, message._replace(round=state.replication.round), now_us
    )


@bug(
    "rejection-names-its-round",
    ["read index", "stale read"],
    script=schedule("answer_to_an_earlier_process"),
)
@replaces(replication, "reject")
def _reject_by_round(state: State, message: AppendEntries) -> AppendEntriesResponse:
    """A follower that rejects an old `AppendEntries` echoes its round number. After a restart, the
    sender may be using the same number to confirm a read.
    """
    return _reject(state, message)._replace(round=message.round)


def _grant_all(leadership: Leadership) -> list[ReadGrant]:
    grants = [ReadGrant(read.token, None, read.read_index) for read in leadership.waiting_reads]
    leadership.waiting_reads.clear()
    return grants


@bug("read-unconfirmed", ["read index", "stale read"], settings=LEADERSHIP)
@replaces(reading, "confirmed")
def _grant_at_once(state: State, leadership: Leadership) -> list[ReadGrant]:
    """A leader reads without confirming that it still leads."""
    return _grant_all(leadership)


@bug(
    "lease-on-any-clock",
    ["read index", "stale read"],
    script=schedule("read_from_a_deposed_leader"),
)
@replaces(reading, "confirmed")
def _grant_under_lease(state: State, leadership: Leadership) -> list[ReadGrant]:
    """A leader that has recently heard from a quorum serves reads without confirming its
    leadership. This is unsafe, because clocks drift and leadership can be transferred.
    """
    if leadership.waiting_reads:
        heard = {
            identity: -NEVER if p.last_heard_us is None else p.last_heard_us
            for identity, p in leadership.progress.items()
        }
        now_us = heard[state.identity] = leadership.rounds_sent_us[-1]
        since_us = now_us - quorum_value(state.membership, heard, absent=-NEVER)
        if since_us < state.configuration.election_timeout_us_minimum:
            return _grant_all(leadership)
    return _confirmed(state, leadership)


@bug("higher-term-unheeded", ["read index", "stale read"], settings=LEADERSHIP._replace(rate=400))
@also(*_reject_by_round.changes)
@replaces(Server, "_check_term")
def _check_term_unless_leader(self: Server, sender: ServerId, term: int, now_us: int) -> bool:
    """A leader accepts responses of a higher term, whose round numbers then confirm its reads. The
    runs use a high request rate, because a read must still be waiting when the next leader commits.
    """
    if self._state.role is Role.LEADER and term > self._state.current_term:
        return True
    return _check_term(self, sender, term, now_us)


@bug("stale-answer", ["stale read"])
@replaces(Reads, "receive")
def _receive_as_stale(
    self: Reads, origin: Origin, request: Read | RangePages, is_empty: bool, now_us: int
) -> None:
    """A replica answers linearizable reads from its own store at once."""
    _receive(self, origin, request._replace(stale=True), is_empty, now_us)


@bug("stale-read-goes-back", ["monotonic reads"], settings=LEADERSHIP)
@replaces(StaleRead, "admit")
def _accept_all(_self: StaleRead, _server: KnownServer | None, _revision: int) -> bool:
    """A client accepts a stale read's answer although its revision is lower than a revision that
    the client has already seen.
    """
    return True
