"""Planted bugs in reads whose client confirms the leader itself."""

from collections.abc import Collection, Sequence
from typing import Any, Final

from raftudp.client.session.confirmed_reads import Addressed, Confirmation, ConfirmedReads, Held
from raftudp.client.session.roster import KnownServer
from raftudp.core.consensus import reading
from raftudp.core.consensus.state import State
from raftudp.core.consensus.vocabulary import Cluster, Index, ServerId, Term
from raftudp.formats.wire.client_messages import TermAnswer
from raftudp.simulation.planted_bugs.planting import SHORT, bug, replaces
from raftudp.simulation.settings import Fault
from tests.simulation.schedules import confirmed_read_schedules as schedules

_requests_for = ConfirmedReads.requests_for
_confirm = ConfirmedReads.confirm
_accepts = Confirmation.accepts
_index_for_confirmed_read = reading.index_for_confirmed_read

LONE_READER: Final = SHORT._replace(faults=(Fault.LONE_READER,))


@bug("confirmers-not-awaited", ["stale read"], settings=LONE_READER)
@replaces(ConfirmedReads, "requests_for")
def _ask_without_waiting(
    self: ConfirmedReads,
    leader: KnownServer,
    cluster: Cluster | None,
    number: int,
    read: Any,
    now_us: int,
) -> Sequence[Addressed]:
    """A client asks its confirmers, but uses the leader's answer at once."""
    requests = _requests_for(self, leader, cluster, number, read, now_us)
    self._unconfirmed.pop(number, None)
    return requests


@bug("unconfirmed-answer-arrives-late", ["stale read"], settings=LONE_READER)
@replaces(ConfirmedReads, "_fall_back")
def _keep_the_number(self: ConfirmedReads, number: int) -> None:
    """A read that was not confirmed keeps its number, so the deposed leader's answer can end it."""
    self._invited = None
    self._forget(number)


@bug("confirmer-of-any-term", ["stale read"], script=schedules.confirmer_follows_another_leader)
@replaces(Confirmation, "accepts")
def _accept_any_term(
    self: Confirmation, sender: ServerId, cluster: Cluster | None, answer: TermAnswer
) -> bool:
    """A client counts a confirmer that is in a later term."""
    return _accepts(self, sender, cluster, answer._replace(term=min(answer.term, self.term)))


@bug(
    "confirmer-of-any-epoch",
    ["old epoch"],
    script=schedules.survivor_reaches_the_term_of_the_old_epoch,
)
@replaces(Confirmation, "accepts")
def _accept_any_epoch(
    self: Confirmation, sender: ServerId, _cluster: Cluster | None, answer: TermAnswer
) -> bool:
    """A client counts a confirmer that has the leader's term in another recovery epoch."""
    return _accepts(self, sender, self.cluster, answer)


@bug("confirmation-of-any-read", ["stale read"], script=schedules.confirmation_arrives_again)
@replaces(Confirmation, "accepts")
def _accept_any_number(
    self: Confirmation, sender: ServerId, cluster: Cluster | None, answer: TermAnswer
) -> bool:
    """A client counts what a confirmer said before the read began."""
    return _accepts(self, sender, cluster, answer._replace(request=self.number))


@bug(
    "confirmer-of-any-instance", ["stale read"], script=schedules.address_leads_to_another_confirmer
)
@replaces(ConfirmedReads, "confirm")
def _accept_any_instance(
    self: ConfirmedReads, number: int, sender: ServerId, cluster: Cluster | None, answer: TermAnswer
) -> Sequence[Held] | None:
    """A client counts the answers to its questions, whichever instance has sent them."""
    if confirmation := self._unconfirmed.get(number):
        sender = sender._replace(instance_id=min(confirmation.missing))
    return _confirm(self, number, sender, cluster, answer)


@bug("old-copy-confirms", ["stale read"], script=schedules.confirmer_restarts_with_an_old_copy)
@replaces(reading, "confirmable_term")
def _confirm_during_the_check(state: State) -> Term:
    """A replica confirms its term while it still checks whether its disk is an old copy."""
    return state.current_term


@bug("confirmers-are-no-quorum", ["stale read"], script=schedules.cluster_outgrows_the_confirmers)
@replaces(reading, "index_for_confirmed_read")
def _trust_the_invitation(state: State, term: Term, _confirmers: Collection[bytes]) -> Index | None:
    """A leader answers at once, although the members have changed since its invitation."""
    everyone = [member.instance_id for member in state.others()]
    return _index_for_confirmed_read(state, term, everyone)
