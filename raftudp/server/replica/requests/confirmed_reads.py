"""The replicas' part in confirmed reads (raftudp/core/consensus/RAFT.md#reads).

A confirmed read costs each confirmer a datagram, while many ordinary reads share one round. So the
leader invites a client only while few clients read.
"""

from typing import Final

from raftudp.core.consensus.server import Server
from raftudp.formats.wire.client_messages import (
    ConfirmedRead,
    Invitation,
    InvitationRequest,
    TermAnswer,
    TermRequest,
)
from raftudp.limits import CONFIRMERS_MAXIMUM
from raftudp.server.replica.received import Origin
from raftudp.server.replica.requests.read_requests import Reads
from raftudp.server.replica.response_batcher import ResponseBatcher

READERS_MAXIMUM: Final = 4
"""The largest number of clients with a read in the last `RECENT_US` at which one is invited."""
RECENT_US: Final = 20_000


class ConfirmedReads:
    """Answers the requests for invitations, for this replica's term, and for confirmed reads."""

    def __init__(self, server: Server, reads: Reads, responses: ResponseBatcher) -> None:
        self._server = server
        self._reads = reads
        self._responses = responses

    def invite(self, origin: Origin, request: InvitationRequest, now_us: int) -> None:
        """Invite a client, or decline."""
        term, needed, followers = self._server.possible_confirmers()
        since_us = now_us - RECENT_US
        readers = {process for process, read_us in self._reads.latest if read_us > since_us}
        if len(readers) > READERS_MAXIMUM or not 0 < needed <= CONFIRMERS_MAXIMUM:
            invitation = Invitation(request.request, term=0, needed=0, followers=())
        else:
            invitation = Invitation(request.request, term, needed, followers)
        self._responses.add(origin, invitation)

    def tell_term(self, origin: Origin, request: TermRequest) -> None:
        """Answer as a confirmer."""
        self._responses.add(origin, TermAnswer(request.request, self._server.confirmable_term))

    def answer_without_round(self, origin: Origin, request: ConfirmedRead, now_us: int) -> bool:
        """Let a read skip the round if its confirmers can prove the leadership. Returns False if
        the caller must handle it as an ordinary read.
        """
        read_index = self._server.index_for_confirmed_read(request.term, request.confirmers)
        if read_index is None:
            return False
        return self._reads.receive_with_index(origin, request.read, read_index, now_us)
