"""Planted bugs in cluster creation, recovery, epochs and snapshots."""

from typing import Final

from raftudp.core.consensus import discovery, transitions
from raftudp.core.consensus.log import Log
from raftudp.core.consensus.messages import AddressedMessage, EpochNotice, FirstMembership
from raftudp.core.consensus.server import Server
from raftudp.core.consensus.state import State
from raftudp.core.consensus.vocabulary import (
    Cluster,
    Entry,
    EntryKind,
    Index,
    Member,
    Membership,
    SnapshotHead,
)
from raftudp.core.store.sessions import Sessions
from raftudp.diagnosis.voters import Voters
from raftudp.errors import RecoveryError
from raftudp.operations.administration.quorum_recovery import Recovered, _Recovery
from raftudp.simulation.planted_bugs.planting import (
    ASSERTION,
    SHORT,
    STUCK,
    UNGUARDED,
    Patch,
    also,
    bug,
    replaces,
)
from raftudp.simulation.settings import Fault
from raftudp.simulation.users.operators import SimulatedMarker
from raftudp.system.marker.content import MarkerContent, MarkerState
from tests.simulation.planted_bugs.patches import always
from tests.simulation.schedules import world_schedules
from tests.simulation.schedules.text_schedules import schedule

DISASTER: Final = SHORT._replace(seconds=12, faults=(Fault.DELAY, Fault.DISASTER, Fault.HOLDING))
SNAPSHOTS: Final = SHORT._replace(
    seconds=8, faults=(Fault.AMNESIA, Fault.COMPACTION, Fault.STOPPING)
)

_install = Log.install
_head_at = Log.head_at
_judge = discovery.update_quorum_lost
_finish = Server._finish


@bug("created-after-total-loss", ["one founding"], settings=DISASTER)
@replaces(discovery, "update_quorum_lost")
def _create_alone(state: State, now_us: int) -> None:
    """Empty replicas create a cluster by themselves if all their peers are empty."""
    names = [name for name, _ in state.configuration.peers]
    if discovery.is_everyone_empty(state, now_us) and state.identity.name == min(names):
        member = Member(state.identity.name, state.address, state.identity.instance_id)
        cluster = Cluster(state.random.randbytes(16), 1, state.random.randbytes(16))
        transitions.join_cluster(state, cluster, Membership((member,)), now_us)
        return
    _judge(state, now_us)


@bug(
    "second-cluster-joined",
    ["one founding", "one cluster", "epochs", "monotonic"],
    script=schedule("second_cluster_creation"),
)
@also(*UNGUARDED, Patch(Server, "_check_epoch", always))
@replaces(Server, "_on_first_membership")
def _on_first_membership_anew(
    self: Server, addressed: AddressedMessage, message: FirstMembership, now_us: int
) -> None:
    """A replica of one cluster joins another one."""
    state = self._state
    assert addressed.cluster is not None
    if state.cluster != addressed.cluster and message.membership.is_filled_by(state.identity):
        state.cluster = addressed.cluster
        state.log = Log()
        state.commit_index = state.delivered_index = 0
        state.log.append([Entry(1, EntryKind.MEMBERSHIP, message.membership)])
        transitions.become_follower(state, now_us)
        state.current_term = 1


@bug(
    "epoch-ignored",
    [
        *("leader append", "log matching", "one leader", "commitment", "state machine safety"),
        *("leader completeness", "election", "committed truncated", "epochs", ASSERTION),
    ],
    script=schedule("message_of_an_older_epoch"),
)
@also(*UNGUARDED)
@replaces(Server, "_check_epoch")
def _check_cluster_only(self: Server, addressed: AddressedMessage, cluster: Cluster) -> bool:
    """Messages of other epochs are accepted."""
    mine = self._state.cluster
    if isinstance(addressed.message, EpochNotice):
        return False
    return mine is None or cluster.cluster_id == mine.cluster_id


def finish_blindly(self: _Recovery, content: MarkerContent) -> Recovered:
    """Finish a recovery without checking that the marker file still has `content`. Two planted bugs
    use this function.
    """
    member = content.membership.members[0]
    while not self._has_adopted(content, member):
        self._tell(content, member)
        if not self._pause():
            raise RecoveryError("it takes too long")
    self._marker.replace(content, content._replace(state=MarkerState.RECOVERED))
    self._open(content.cluster, "not open")
    return Recovered(content.cluster, member.name, is_new=True, notices=())


@bug(
    "recovery-without-compare-and-set",
    ["one epoch", "recovery", "founding", "old epoch"],
    script=world_schedules.two_recoveries_at_once,
)
@also(Patch(_Recovery, "_finish", finish_blindly))
@replaces(SimulatedMarker, "replace")
def _replace_blindly(
    self: SimulatedMarker, expected: MarkerContent, content: MarkerContent
) -> bool:
    """A recovery overwrites the marker file without comparing it."""
    self._change(content)
    return True


@bug(
    "recovery-while-a-quorum-lives",
    ["recovery"],
    script=world_schedules.recovery_during_a_partition,
)
@replaces(Voters, "is_quorum_lost")
def _lost_anyway(self: Voters) -> bool:
    """A recovery proceeds although a quorum may still run."""
    return True


@bug(
    "snapshot-keeps-conflict",
    ["log matching", "state machine safety", "leader completeness", ASSERTION],
    script=schedule("snapshot_over_a_conflicting_log"),
)
@also(*UNGUARDED)
@replaces(Log, "install")
def _install_keeping_all(self: Log, head: SnapshotHead) -> None:
    """A log that conflicts with a snapshot keeps its later entries."""
    tail = [] if head.index >= self.last_index else self.between(head.index + 1, self.last_index)
    _install(self, head)
    if tail and self.last_index == head.index:
        self.append(tail)


@bug("snapshot-kept-for-good", [STUCK], script=schedule("two_snapshots_in_a_row"))
@replaces(Server, "_finish")
def _finish_keeping_produced(self: Server, now_us: int) -> None:
    """A leader believes that it still has a snapshot that it has already released."""
    leadership = self._state.leadership
    before = None if leadership is None else leadership.own_snapshot
    _finish(self, now_us)
    if leadership is not None and leadership.own_snapshot is None:
        leadership.own_snapshot = before


@bug("snapshot-of-another-term", ["snapshot"], settings=SNAPSHOTS)
@replaces(Log, "head_at")
def _head_of_the_term_before(self: Log, index: Index) -> SnapshotHead:
    """A snapshot has a wrong term for its last entry."""
    head = _head_at(self, index)
    return head._replace(term=max(1, head.term - 1))


@bug(
    "snapshot-without-sessions",
    ["equal states", "exactly once", "lost write", "result", "store"],
    settings=SNAPSHOTS,
)
@replaces(Sessions, "load")
def _load_nothing(self: Sessions, loaded: object) -> None:
    """A snapshot contains the keys, but not the sessions."""
