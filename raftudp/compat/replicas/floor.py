"""Raises a cluster of 0.6.0 to the floor. Its leader does not do that by itself.

The first write asks for it, and so does a read that can't be answered without it. Such a leader
refuses while a member is down. Then all that the present level allows goes on.
"""

from __future__ import annotations

from typing import Final
from weakref import WeakSet

from raftudp.client.requests import ReadRange, command_bytes
from raftudp.client.results import Administered, Value
from raftudp.client.session.feature_gate import FeatureGate, FeatureRequest
from raftudp.client.session.pending import PendingRequest, PendingRequests
from raftudp.client.session.refusals import refusal_text
from raftudp.client.session.roster import KnownServer
from raftudp.compat.data.commands import exceeds_old_limits, first_level_of
from raftudp.compat.releases import too_old_text
from raftudp.consensus.vocabulary import Cluster
from raftudp.encoding.keyspace import encode_result
from raftudp.errors import ClientError, NotDone
from raftudp.feature_level import FLOOR
from raftudp.limits import RESERVED_PREFIX
from raftudp.store.commands import Operation
from raftudp.store.keys.commands import Failure, Receipt
from raftudp.wire.client_messages import (
    Answer,
    RaiseLevel,
    RefusalReason,
    RequestRefused,
    TxnAnswer,
)

REFUSALS_MAXIMUM: Final = 4
"""Reads wait for so many refusals. By then a new leader has heard all members that run."""
_RAISE: Final = RaiseLevel(FLOOR)
_TXN_NOT_ENABLED: Final = encode_result(Receipt(Failure.NOT_ENABLED, 0, 0), ())


class Floor:
    """Holds back the writes and reads of one session until the cluster has the floor."""

    def __init__(self, requests: PendingRequests) -> None:
        self._requests = requests
        self.refused: WeakSet[FeatureGate] = WeakSet()
        """The gates of writes whose first request was refused, because a member is down."""
        self.reads: dict[PendingRequest, None] = {}
        self._gate_of_reads = FeatureGate(requests, self._release_reads)
        self._raised_in: Cluster | None = None

    def request_for(
        self, gate: FeatureGate, operation: Operation, submitted_us: int
    ) -> FeatureRequest | None:
        """The request that a write must wait for, if the level of its gate is below the floor."""
        if gate not in self.refused:
            return gate.ask(_FirstRaise, _RAISE, submitted_us)
        if first_level_of(operation) > gate.level or exceeds_old_limits(
            operation, command_bytes(operation)
        ):
            return gate.ask(_Raise, _RAISE, submitted_us)
        return None

    def holds(self, read: PendingRequest, answer: Answer) -> bool:
        """Whether this answer is of no use. Then the read is repeated with the floor."""
        is_raised = self._raised_in == self._requests.roster.cluster
        if not _is_not_enabled(answer) and (is_raised or not _starts_watch(read)):
            return False
        if not is_raised:  # otherwise that replica is behind, and the read's timer repeats it
            read.renumber()
            self.reads[read] = None
            self._gate_of_reads.ask(_RaiseForReads, _RAISE, read.submitted_us)
        return True

    def _release_reads(self, _request: FeatureRequest, outcome: Value | ClientError) -> None:
        reads, self.reads = self.reads, {}
        for read in reads:
            if not isinstance(outcome, ClientError):
                self._raised_in = self._requests.roster.cluster
                read.enqueue()
            elif not read.is_ended:
                read.finish(NotDone("").because(outcome))


def _is_not_enabled(answer: Answer) -> bool:
    if type(answer) is TxnAnswer:
        return answer.result == _TXN_NOT_ENABLED
    return getattr(answer, "failure", None) is Failure.NOT_ENABLED


def _starts_watch(read: PendingRequest) -> bool:
    """Whether it checks the revision of `watch(after=...)`. Level 5 answers that, but the watch
    would then take the revision for a log index.
    """
    wanted = getattr(read, "wanted", None)
    return type(wanted) is ReadRange and wanted.fetch[:3] == (RESERVED_PREFIX, b"", 0)


class _Raise(FeatureRequest):
    """It waits for a member that is down, until its writes end."""

    def _act_on_refusal(self, server: KnownServer, answer: RequestRefused, now_us: int) -> None:
        member = answer.member.name if answer.member else ""
        if answer.reason is RefusalReason.NOT_SUPPORTED:
            self._fail(too_old_text(member or "a member"))
        elif answer.reason is RefusalReason.VERSION_UNKNOWN:
            self._member_is_down(refusal_text(server, answer.reason, member))
        if not self.is_ended:
            super()._act_on_refusal(server, answer, now_us)

    def _member_is_down(self, _text: str, /) -> None:
        pass


class _FirstRaise(_Raise):
    """All writes wait for it. If a member is down, they come to the gate again."""

    def _member_is_down(self, _text: str, /) -> None:
        self.drop()
        self.requests.compat.floor.refused.add(self._gate)
        self._gate.on_end(self, Administered(""))


class _RaiseForReads(_Raise):
    """It has no deadline, so it ends by itself when its reads have."""

    @property
    def _is_wanted(self) -> bool:
        return not all(read.is_ended for read in self.requests.compat.floor.reads)

    @property
    def waits_for_leader(self) -> bool:
        return super().waits_for_leader and self._is_wanted

    def send(self, now_us: int) -> None:
        if self._is_wanted:
            super().send(now_us)
        else:
            self._fail("no read waits")

    def _member_is_down(self, text: str, /) -> None:
        self._refusals += 1
        if self._refusals >= REFUSALS_MAXIMUM:
            self._fail(text)
