"""Planted bugs that concern interrupted administrators and removed servers."""

from raftudp.core.consensus import election
from raftudp.core.consensus.messages import AddressedMessage, EpochNotice
from raftudp.core.consensus.server import Server
from raftudp.core.consensus.state import State
from raftudp.core.consensus.vocabulary import Cluster, Role
from raftudp.diagnosis.evidence import Evidence
from raftudp.errors import FoundingError
from raftudp.operations.administration.cluster_creation import _Creation, _MemberProgress
from raftudp.operations.administration.quorum_recovery import _Recovery
from raftudp.simulation.planted_bugs.planting import STUCK, Patch, also, bug, replaces
from raftudp.system.marker.content import MarkerContent
from tests.simulation.planted_bugs.epoch_bugs import finish_blindly
from tests.simulation.schedules import world_schedules
from tests.simulation.schedules.text_schedules import schedule

_has_won = election.has_won
_check_epoch = Server._check_epoch
_progress_of_members = _Creation._progress_of_members


@bug(
    "recovery-in-one-step",
    ["one epoch", "recovery", "old epoch"],
    script=world_schedules.paused_recovery,
)
@also(Patch(_Recovery, "_finish", finish_blindly))
@replaces(_Recovery, "_is_under_way")
def _never_under_way(self: _Recovery, seen: MarkerContent, evidence: Evidence) -> bool:
    """An administrator continues a recovery although the marker file has changed."""
    return False


@bug("removed-server-disrupts", [STUCK], script=schedule("removed_server_is_not_informed"))
@replaces(election, "has_won")
def _campaigns_unasked(state: State) -> bool:
    """A server without a leader campaigns without a pre-vote."""
    return state.role is Role.PRE_CANDIDATE or _has_won(state)


@bug("told-of-an-epoch-that-is-not-open", [STUCK], script=schedule("recovery_that_is_never_opened"))
@replaces(Server, "_check_epoch")
def _tells_of_an_epoch_that_is_not_open(
    self: Server, addressed: AddressedMessage, cluster: Cluster
) -> bool:
    """Servers of the old epoch discard their data before the new epoch is open."""
    mine = self._state.cluster
    if mine is not None and cluster.cluster_id == mine.cluster_id and cluster.epoch < mine.epoch:
        self._send(addressed.sender, EpochNotice())
        return False
    return _check_epoch(self, addressed, cluster)


@bug("init-needs-first-instances", [STUCK], script=world_schedules.members_replaced_during_creation)
@replaces(_Creation, "_progress_of_members")
def _look_for_those_of_the_marker(self: _Creation, content: MarkerContent) -> _MemberProgress:
    """An interrupted `init` continues only if all instances in the marker file still run."""
    members = content.membership.members
    answers = self._ask([(member.name, member.address) for member in members])
    gone = [
        member.name
        for member in members
        if member.name not in answers or answers[member.name].instance_id != member.instance_id
    ]
    if gone:
        raise FoundingError(f"{', '.join(gone)} do not match the marker file")
    return _progress_of_members(self, content)
