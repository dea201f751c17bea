"""Discovery messages: how servers without a leader find each other.

See raftudp/core/consensus/MEMBERS.md#finding-the-other-servers.

A server without a leader regularly sends a `DiscoveryMessage` to all names that it knows. From the
answers, an empty server learns that a cluster exists, and a removed server that it was removed.
Surviving members learn which members lost their data.
"""

from typing import NamedTuple

from raftudp.core.consensus import rollback_detection
from raftudp.core.consensus.messages import DiscoveryMessage, DiscoveryResponse, Removed
from raftudp.core.consensus.quorum import quorum_size
from raftudp.core.consensus.state import NEVER, State
from raftudp.core.consensus.trace import Action
from raftudp.core.consensus.vocabulary import (
    ANY_INSTANCE,
    Cluster,
    Index,
    MembershipPosition,
    Role,
    ServerId,
    Term,
)
from raftudp.limits import MEMBERS_MAXIMUM

FRESH_INTERVALS = 12
"""The number of discovery intervals for which news about another server stays valid."""


class _LogPosition(NamedTuple):
    """The position of an entry. Positions compare by term, and then by index."""

    term: Term
    log_index: Index


def handle_timer(state: State, now_us: int) -> bool:
    """End the rollback check if it is complete, and return whether to send discovery messages.
    Before their deadline, do nothing.
    """
    if now_us < state.discovery.deadline_us:
        return False
    # The rollback check must get its chance to end in every case. The others ignore this server's
    # new address as long as its messages carry the nonce of that check.
    is_checking = not rollback_detection.try_to_end_check(state, now_us)
    return is_checking or state.leader is None or state.discovery.has_wrong_address


def messages(state: State, now_us: int) -> list[tuple[ServerId, DiscoveryMessage]]:
    """Return the discovery messages that a server without a leader sends, and schedule the next
    ones.

    They go to the configured peers, the members, and the reported leader. They also go to any
    member that has sent a discovery message to this server. Such a member may have joined after
    this server was configured, or while it was stopped.
    """
    state.discovery.deadline_us = now_us + state.configuration.discovery_interval_us
    names = _peers_and_members(state)
    if state.discovery.leader_seen is not None:
        leader_name, _address = state.discovery.leader_seen
        names.append(leader_name)
    return _messages_to(state, [*names, *state.discovery.members_heard_us])


def messages_of_leader(state: State, now_us: int) -> list[tuple[ServerId, DiscoveryMessage]]:
    """Return a leader's discovery messages to the configured peers and members that it does not
    hear from.

    Such a server may be empty and know only former members, so it could not find the cluster by
    itself.
    """
    horizon_us = now_us - state.configuration.election_timeout_us_maximum
    leadership = state.as_leader
    if now_us < state.discovery.deadline_us or leadership.elected_us > horizon_us:
        return []
    state.discovery.deadline_us = now_us + state.configuration.discovery_interval_us

    heard = {
        identity.name
        for identity, progress in leadership.progress.items()
        if state.is_answering(progress, now_us)
    }
    heard.update(leadership.newcomers)
    silent = [name for name in _peers_and_members(state) if name not in heard]
    return _messages_to(state, silent)


def _peers_and_members(state: State) -> list[str]:
    peers = [name for name, _address in state.configuration.peers]
    return peers + [member.name for member in state.membership.members]


def _messages_to(state: State, names: list[str]) -> list[tuple[ServerId, DiscoveryMessage]]:
    """Address one discovery message to each of the names, except this server's own."""
    message = message_of(state)
    others = [name for name in dict.fromkeys(names) if name != state.identity.name]
    return [(ServerId(name, ANY_INSTANCE), message) for name in others]


def message_of(state: State) -> DiscoveryMessage:
    """The discovery message of this server."""
    nonce = 0 if state.rollback.check is None else state.rollback.check.nonce
    return DiscoveryMessage(state.address, state.membership_position, nonce)


def handle_discovery_message(
    state: State,
    sender: ServerId,
    cluster: Cluster | None,
    discovery_message: DiscoveryMessage,
    now_us: int,
) -> Removed | DiscoveryResponse | None:
    """Record what a discovery message says about its sender, and return the answer. Returns None if
    this server belongs to no cluster.
    """
    _record_sender_state(state, sender.name, cluster, now_us)
    if state.role is Role.EMPTY:
        return None

    if cluster is not None:
        removed = removal_of(state, sender, discovery_message.membership_position)
        if removed is not None:
            return removed

    # With a nonce, the sender may be an old copy of a data directory that runs at another address.
    if not discovery_message.nonce:
        _record_address(state, sender, discovery_message.address)
    _record_data_loss(state, sender, discovery_message.membership_position, now_us)

    return DiscoveryResponse(
        leader=state.leader,
        leader_address="" if state.leader is None else state.address_of(state.leader),
        is_dismissed=sender.name in state.membership.dismissed,
        is_quorum_lost=is_quorum_lost(state, now_us),
        nonce=discovery_message.nonce,
        seen=rollback_detection.observed_state(state, sender),
    )


def _record_data_loss(
    state: State, sender: ServerId, reported: MembershipPosition, now_us: int
) -> None:
    """Record whether the member with the sender's name has lost its data."""
    if reported.was_member:
        # The member has its data, so an empty server under its name was no loss.
        state.quorum_loss.replacement_heard_us.pop(sender.name, None)
    elif (
        state.leader is None
        and state.membership.member(sender.name) is not None
        and not state.membership.is_filled_by(sender)
    ):
        state.quorum_loss.replacement_heard_us[sender.name] = now_us


def _record_sender_state(state: State, name: str, cluster: Cluster | None, now_us: int) -> None:
    """Record whether a server is empty or belongs to a cluster."""
    if cluster is None:
        state.discovery.members_heard_us.pop(name, None)
        if any(name == expected for expected, _address in state.configuration.peers):
            state.discovery.empty_heard_us[name] = now_us
        return

    state.discovery.empty_heard_us.pop(name, None)
    is_known = name in state.discovery.members_heard_us
    has_room = len(state.discovery.members_heard_us) < MEMBERS_MAXIMUM
    if state.leader is None and (is_known or has_room):
        state.discovery.members_heard_us[name] = now_us


def _record_address(state: State, sender: ServerId, address: str) -> None:
    """Record the new address of a member that was restored from disk at another address."""
    member = state.membership.member(sender.name)
    if (
        member is not None
        and member.instance_id == sender.instance_id
        and address not in ("", state.address_of(sender))
    ):
        state.discovery.reported_addresses = {
            server: told
            for server, told in state.discovery.reported_addresses.items()
            if state.membership.is_filled_by(server)
        }
        state.discovery.reported_addresses[sender] = (member.address, address)
        state.note(Action.MOVED, sender, address)


def removal_of(state: State, sender: ServerId, reported: MembershipPosition) -> Removed | None:
    """Return the `Removed` message for `sender` if it is no longer a member; otherwise None.

    The message also goes to a server that may have been removed without ever knowing that it was a
    member. This is safe, because this server's committed log reaches at least as far as the latest
    membership of `sender`. So that membership was replaced by a committed one, or can never be
    committed.
    """
    log = state.log
    commit = _LogPosition(log.term_at(state.commit_index), state.commit_index)
    senders_latest = _LogPosition(reported.membership_term, reported.membership_index)
    committed = log.committed_membership(state.commit_index).membership
    if committed.is_filled_by(sender) or state.membership.is_filled_by(sender):
        return None
    if commit < senders_latest:
        return None  # this server is behind the sender, which may have become a member meanwhile

    member = committed.member(sender.name)
    was_vacated = member is not None and member.vacated == sender.instance_id
    if reported.was_member or was_vacated or log.names(sender):
        return Removed(*commit)
    if not 0 < reported.membership_index < log.base.membership_index:
        return None

    # The sender lacks memberships that this log has compacted, and it may have been in one. But its
    # message may be old: if it has received the base's membership since, it must keep running. By
    # `is_removed_by`, it then ignores a position just before that membership.
    before_base = _LogPosition(log.base.membership_term, log.base.membership_index - 1)
    if before_base >= senders_latest:
        return Removed(*before_base)
    # The sender's membership has a later term than the base's, so it would ignore `before_base`.
    return Removed(*commit)


def is_removed_by(state: State, message: Removed) -> bool:
    """Whether this server must obey a `Removed` message. It must if the sender's committed log
    reaches at least to this server's latest membership.
    """
    own_latest = _LogPosition(state.log.membership_term, state.log.membership_index)
    return state.cluster is not None and _LogPosition(message.term, message.index) >= own_latest


def handle_response(
    state: State, member: ServerId, cluster: Cluster, message: DiscoveryResponse, now_us: int
) -> None:
    """Process a member's answer to a discovery message."""
    rollback_detection.handle_answer(state, member.name, message.nonce)
    state.discovery.is_dismissed = message.is_dismissed
    if message.leader is not None and message.leader_address:
        state.discovery.leader_seen = (message.leader.name, message.leader_address)
    if message.is_quorum_lost:
        state.quorum_loss.reported_us = now_us
    if state.role is Role.EMPTY and state.discovery.cluster_seen != cluster:
        state.discovery.cluster_seen = cluster
        state.note(Action.DISCOVERY_ANSWERED, member)


def is_everyone_empty(state: State, now_us: int) -> bool:
    """Whether all servers expected by this empty server have recently reported that they are empty.

    Also, no server may have reported that it belongs to a cluster.
    """
    if state.role is not Role.EMPTY:
        return False
    horizon_us = now_us - FRESH_INTERVALS * state.configuration.discovery_interval_us
    if any(heard_us >= horizon_us for heard_us in state.discovery.members_heard_us.values()):
        return False
    others = [name for name, _ in state.configuration.peers if name != state.identity.name]
    return all(state.discovery.empty_heard_us.get(name, -NEVER) >= horizon_us for name in others)


def is_quorum_lost(state: State, now_us: int) -> bool:
    """Whether too few members still have their data to form a quorum. Always False while a leader
    is known.

    A member has lost its data if it is vacant, or if an empty server recently sent a discovery
    message under its name. Being unreachable is not enough.

    A server that is not a member also believes other servers' reports of a lost quorum. A member
    ignores such reports, because it may have the last copy of the data.
    """
    if state.leader is not None:
        return False

    horizon_us = now_us - FRESH_INTERVALS * state.configuration.discovery_interval_us
    membership = state.membership
    is_reported = state.quorum_loss.reported_us >= horizon_us
    if not state.is_member and (is_reported or not membership.members):
        return is_reported

    left = 0
    for member in membership.members:
        replacement_heard_us = state.quorum_loss.replacement_heard_us.get(member.name, -NEVER)
        if member.instance_id is not None and replacement_heard_us < horizon_us:
            left += 1
    return left < quorum_size(membership)


def update_quorum_lost(state: State, now_us: int) -> None:
    """Record whether the quorum is lost, and add a trace event if it changed."""
    is_lost = is_quorum_lost(state, now_us)
    if is_lost != state.quorum_loss.is_lost:
        action = Action.QUORUM_LOST if is_lost else Action.QUORUM_NOT_LOST
        state.note(action)
    state.quorum_loss.is_lost = is_lost
