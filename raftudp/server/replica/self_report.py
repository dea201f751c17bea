"""What a replica says about itself: its state, and the answers to questions that need no leader."""

from collections.abc import Callable, Sequence
from typing import Final, NamedTuple, assert_never

from raftudp.core.consensus.outputs import ServerStatus
from raftudp.core.consensus.server import Server
from raftudp.core.consensus.vocabulary import Index, Role
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.formats.wire import admin_messages as admin_wire
from raftudp.formats.wire import client_messages as wire
from raftudp.formats.wire import replica_states
from raftudp.formats.wire.admin_messages import (
    DigestRequest,
    HistoryAnswer,
    HistoryRequest,
    LogEntry,
)
from raftudp.formats.wire.client_messages import Answer, Follower, Status, StatusAnswer
from raftudp.formats.wire.replica_states import Durability, ReplicaRole, ReplicaState
from raftudp.server.replica.entry_summaries import summarised
from raftudp.server.replica.event_history import EventHistory
from raftudp.server.replica.guards.application_rights import visible_status
from raftudp.server.replica.guards.availability import leader_hint
from raftudp.server.replica.received import Origin
from raftudp.server.replica.snapshots.digest_requests import Digests

ROLE_NAMES: Final[dict[Role, ReplicaRole]] = {
    Role.EMPTY: replica_states.EMPTY,
    Role.LEARNER: replica_states.LEARNER,
    Role.FOLLOWER: replica_states.FOLLOWER,
    Role.PRE_CANDIDATE: replica_states.CANDIDATE,
    Role.CANDIDATE: replica_states.CANDIDATE,
    Role.LEADER: replica_states.LEADER,
}


class Identity(NamedTuple):
    """What a replica reports about itself."""

    process: bytes
    """The ID of the process: 16 random bytes, chosen when the process starts."""
    version: str
    started_us: int


class SelfReport:
    """Derives a replica's state, and answers requests about the replica itself, such as
    `Status`.
    """

    def __init__(
        self,
        server: Server,
        state_machine: ReplicatedState,
        *,
        identity: Identity,
        durability: Durability,
        events: EventHistory,
        digests: Digests,
        expects_cluster: Callable[[], bool],
        machine_stopped_at: Callable[[], Index],
    ) -> None:
        self._server = server
        self._state_machine = state_machine
        self.identity: Final = identity
        self._durability = durability
        self._events = events
        self._digests = digests
        self._expects_cluster = expects_cluster
        self._machine_stopped_at = machine_stopped_at
        self._joined_at: Index | None = None
        """The last log index when this server was first seen as a voting member. Lower if the log
        was truncated since. None until it is a voter in a committed membership, and after its
        removal.
        """

    def note_status(self, status: ServerStatus) -> None:
        """Record the log index at which this server became a voting member, or clear it if the
        server is not a member.
        """
        is_member = status.membership.is_filled_by(status.identity)
        if not is_member:
            self._joined_at = None
        elif status.membership_committed or self._joined_at is not None:
            self._joined_at = min(self._joined_at or status.last_log_index, status.last_log_index)

    def state_of(self, status: ServerStatus) -> ReplicaState:
        """The replica's state that follows from the server's status. See `Replica.state`."""
        if status.is_quorum_lost:
            return replica_states.QUORUM_LOST
        if status.is_left_behind:
            return replica_states.OUTDATED

        if status.cluster is None:
            if status.is_everyone_empty and self._expects_cluster():
                return replica_states.TOTAL_LOSS
            knows_of_one = self._expects_cluster() or status.cluster_seen is not None
            return replica_states.CATCHING_UP if knows_of_one else replica_states.NOT_INITIALISED

        if status.leader is None:
            return replica_states.NO_QUORUM
        if self._joined_at is None or self._state_machine.last_applied < self._joined_at:
            return replica_states.CATCHING_UP
        return replica_states.CATCHING_UP if self._machine_stopped_at() else replica_states.READY

    def hello(self, request: int, status: ServerStatus) -> wire.HelloAnswer:
        """The answer to a Hello."""
        return wire.HelloAnswer(
            request=request,
            process=self.identity.process,
            leader=leader_hint(status),
            is_open=status.is_open,
            protocol=wire.PROTOCOL,
            level=self._state_machine.level,
        )

    def answer(
        self,
        origin: Origin,
        request: Status | HistoryRequest | DigestRequest | admin_wire.RestoreRequest,
        now_us: int,
    ) -> Answer:
        """Answer a question about this replica itself. That needs no leader."""
        match request:
            case Status(number):
                status = self.describe(number, now_us)
                return visible_status(status) if origin.is_application else status
            case HistoryRequest():
                return self._tell_history(request, now_us)
            case DigestRequest():
                return self._digests.answer(request, now_us)
            case admin_wire.RestoreRequest(number):
                return self._tell_restore(number)
            case _:
                assert_never(request)

    def _tell_restore(self, request: int) -> admin_wire.RestoreAnswer:
        state = self._state_machine
        if state.restore is None:
            return admin_wire.RestoreAnswer(
                request, restore_id=0, keys_only=False, leases=0, prefixes=()
            )
        begin = state.restore.begin
        # A new cluster uses its class only from the first call on, so `in_use` would not do.
        keys_only = state.own_machine.latest is not None and not begin.machine
        return admin_wire.RestoreAnswer(request, begin.restore_id, keys_only, *begin.keeping)

    def _tell_history(self, request: HistoryRequest, now_us: int) -> HistoryAnswer:
        first, entries = self._server.latest_entries(request.last_index, request.entries_maximum)
        told: Sequence[LogEntry | admin_wire.SummarisedEntry]
        if request.with_summaries:
            _, before = self._server.latest_entries(first - 1, 1)  # it may be a part of a command
            told = summarised(before + entries)[len(before) :]
        else:
            told = [LogEntry(entry.term, entry.kind.name.lower()) for entry in entries]

        return HistoryAnswer(
            request.request,
            self._server.status(now_us).commit_index,
            first,
            tuple(told),
            self._events.latest(now_us),
        )

    def describe(self, request: int, now_us: int) -> StatusAnswer:
        """The whole status, as an administrator gets it."""
        status = self._server.status(now_us)
        followers = tuple(Follower(*follower[:5]) for follower in status.followers)
        return StatusAnswer(
            request=request,
            name=status.identity.name,
            instance_id=status.identity.instance_id,
            role=ROLE_NAMES[status.role],
            state=self.state_of(status),
            durability=self._durability,
            term=status.term,
            leader=leader_hint(status),
            commit_index=status.commit_index,
            last_applied=self._state_machine.last_applied,
            last_log_index=status.last_log_index,
            last_log_term=status.last_log_term,
            is_dismissed=status.is_dismissed,
            is_open=status.is_open,
            cluster=status.cluster,
            uptime_s=(now_us - self.identity.started_us) // 1_000_000,
            version=self.identity.version,
            membership=status.membership,
            followers=followers,
        )
