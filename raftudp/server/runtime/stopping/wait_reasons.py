"""The sentences that explain why a replica that was told to stop still runs."""

from raftudp.common.sentences import Names
from raftudp.core.consensus.outputs import ServerStatus
from raftudp.core.consensus.vocabulary import Role
from raftudp.diagnosis.advice import BRING_BACK
from raftudp.diagnosis.evidence import UNHEARD_US
from raftudp.server.runtime.stopping.graceful_shutdown import GracefulShutdown


def what_it_waits_for(shutdown: GracefulShutdown, status: ServerStatus) -> str | None:
    """Describe, for the log, why the replica can't end safely yet. Returns None if it can."""
    if shutdown.is_safe_to_end(status):
        return None

    if missing := shutdown.members_without_pods(status):
        return (
            "the cluster would stop without this replica, because these members have no pods:"
            f" {', '.join(missing)}. Scale the StatefulSet up until it has them, or remove them"
            " as `raftudp why` shows"
        )

    if status.role is Role.LEADER:
        reason = "no other member could take over leadership: each is down, behind or stopping"
        return reason + _way_out(status)

    if shutdown.leaves:
        name = status.identity.name
        return (
            "this replica is not removed from the cluster yet, because too few of the other members"
            f" answer. If it ends as a member, run 'member remove {name}' in the shell when there"
            f" is a leader, and then 'member add {name}' to free its name{_way_out(status)}"
        )

    if status.leader is None:
        return "there is no leader, and only a leader can permit the stop"
    return "without this replica, no majority of the members has all data" + _way_out(status)


def _way_out(status: ServerStatus) -> str:
    """Name the members whose return would let this replica end, as further sentences. Empty if
    there are none.
    """
    # A follower hears only its leader, so it can't tell which of several other followers is down.
    present = {status.identity.name}
    if status.leader:
        present.add(status.leader.name)
    present |= {
        one.name
        for one in status.followers
        if one.last_heard_us is not None and one.last_heard_us <= UNHEARD_US
    }

    names = Names(one.name for one in status.membership.members if one.name not in present)
    if not names:
        return ""

    if len(names) > 1 and status.role is not Role.LEADER:
        awaited = f"those of {names} that are down or behind, which `raftudp why` names"
    else:
        awaited = f"{names}"
    text = f". It waits for {awaited}. {BRING_BACK.format(awaited=names)}"

    # A follower gets no answer either if its own request is lost on the way.
    if status.role is not Role.LEADER and status.leader is not None:
        text += (
            ". If all members run, the datagrams of this replica may get lost: check the network"
            f" from it to {status.leader.name}"
        )
    return text
