"""Newcomers: servers that want to become members, as the leader knows them.

The leader sends a challenge, a new random number, to one instance. The answer proves that this
instance was running after the challenge was sent. A replayed discovery message can't prove that.
"""

from raftudp.core.consensus.messages import Challenge, ChallengeResponse, DiscoveryMessage
from raftudp.core.consensus.progress import Mode
from raftudp.core.consensus.role_state import Newcomer
from raftudp.core.consensus.state import NEVER, NONCE_BITS, State
from raftudp.core.consensus.trace import Action
from raftudp.core.consensus.vocabulary import MembershipPosition, Role, ServerId
from raftudp.limits import LEARNERS_MAXIMUM

SILENCE_ELECTION_TIMEOUTS = 10
"""The number of election timeouts of silence after which a newcomer is dropped."""


def handle_discovery_message(
    state: State, sender: ServerId, discovery_message: DiscoveryMessage, now_us: int
) -> None:
    """Record the sender of a discovery message as a newcomer, if this server leads and the sender
    may join.
    """
    if state.role is not Role.LEADER or state.membership.is_filled_by(sender):
        return
    name = sender.name
    if not _may_join(state, sender, discovery_message.membership_position):
        return

    leadership = state.as_leader
    known = leadership.newcomers.get(name)
    if known is not None and known.identity == sender:
        known.address = discovery_message.address
        known.discovered_us = now_us
    elif known is not None and _has_answered_recently(state, known, now_us):
        # Keep the one that answers. Two processes with one name would otherwise replace each other
        # at each discovery message, and neither would catch up.
        _report_duplicate(state, known)
    elif known is not None or len(leadership.newcomers) < LEARNERS_MAXIMUM:
        if known is not None:
            drop(state, known)
        leadership.newcomers[name] = Newcomer(sender, discovery_message.address, now_us)
        if name == state.identity.name:
            _report_duplicate(state, leadership.newcomers[name])


def handle_challenge_response(
    state: State, sender: ServerId, message: ChallengeResponse, now_us: int
) -> None:
    """Process the answer to a challenge: the newcomer was running after the challenge was sent."""
    if state.role is not Role.LEADER:
        return

    known = state.as_leader.newcomers.get(sender.name)
    if known is None or known.identity != sender or not known.nonce or message.nonce != known.nonce:
        return

    known.nonce = 0
    if not message.wants_to_join or not _may_join(state, sender, message.membership_position):
        drop(state, known)
        return

    known.address = message.address
    # The proof counts from when the challenge was sent, not from now: the answer may have been
    # delayed for long.
    known.proved_us = known.challenged_us

    took_us = now_us - known.challenged_us
    known.delay_us = min(took_us, known.answered_after_us)
    known.answered_after_us = took_us
    known.first_proved_us = min(known.first_proved_us, known.proved_us)


def _may_join(state: State, sender: ServerId, membership_position: MembershipPosition) -> bool:
    """Whether the instance `sender` may become a member.

    An instance is refused if its own log or this server's log shows that it was a member before, or
    if neither log reaches back far enough to rule that out. A name that an administrator has
    removed is refused too.
    """
    member = state.membership.member(sender.name)
    return not (
        membership_position.was_member
        or state.log.names(sender)
        or (member is not None and member.vacated == sender.instance_id)
        or (member is None and sender.name in state.membership.dismissed)
        or 0 < membership_position.membership_index < state.log.base.membership_index
    )


def update(state: State, now_us: int) -> list[tuple[ServerId, Challenge]]:
    """Update the newcomers. Called at each heartbeat.

    Drops silent ones, starts to send the log to those that answered a challenge, and returns the
    challenges to send.
    """
    sent = []
    for newcomer in list(state.as_leader.newcomers.values()):
        if state.membership.is_filled_by(newcomer.identity) or _is_silent(state, newcomer, now_us):
            drop(state, newcomer)
            continue
        if newcomer.identity.name == state.identity.name:
            continue

        _admit(state, newcomer, now_us)
        _check_caught_up(state, newcomer)

        if _needs_challenge(state, newcomer, now_us):
            # An open challenge is repeated as it is, because its answer may be on its way.
            if not newcomer.nonce or _is_challenge_outdated(newcomer):
                newcomer.nonce = state.random.getrandbits(NONCE_BITS) + 1
                newcomer.challenged_us = now_us
            newcomer.repeated_us = now_us
            sent.append((newcomer.identity, Challenge(newcomer.nonce)))
    return sent


def drop(state: State, newcomer: Newcomer) -> None:
    """Drop a newcomer that became a member or is gone."""
    leadership = state.as_leader
    del leadership.newcomers[newcomer.identity.name]
    if not state.membership.is_filled_by(newcomer.identity):
        leadership.progress.pop(newcomer.identity, None)


def drop_leaving(state: State, sender: ServerId) -> None:
    """Drop a newcomer that is about to stop."""
    if state.role is not Role.LEADER:
        return
    newcomer = state.as_leader.newcomers.get(sender.name)
    if newcomer is not None and newcomer.identity == sender:
        drop(state, newcomer)


def _admit(state: State, newcomer: Newcomer, now_us: int) -> None:
    """Start to send the log to a newcomer that is running and whose name is new or belongs to a
    vacant member.
    """
    member = state.membership.member(newcomer.identity.name)
    horizon_us = now_us - state.configuration.election_timeout_us_maximum
    leadership = state.as_leader
    if (
        newcomer.identity not in leadership.progress
        and newcomer.proved_us >= horizon_us - newcomer.delay_us
        and (member is None or member.instance_id is None)
    ):
        leadership.progress[newcomer.identity] = state.new_progress(
            newcomer.identity, state.log.last_index + 1
        )
        state.note(Action.NEWCOMER, newcomer.identity)


def _check_caught_up(state: State, newcomer: Newcomer) -> None:
    progress = state.as_leader.progress.get(newcomer.identity)
    if (
        newcomer.caught_up_us == NEVER
        and progress is not None
        and progress.mode is Mode.REPLICATE
        and progress.caught_up_us is not None
        # The newcomer must have the latest membership. Only then its next answer says whether it
        # was a member before.
        and state.log.membership_index <= min(state.commit_index, progress.match_index)
    ):
        newcomer.caught_up_us = progress.caught_up_us
        state.note(Action.CAUGHT_UP, newcomer.identity, index=progress.match_index)


def _needs_challenge(state: State, newcomer: Newcomer, now_us: int) -> bool:
    """Whether to challenge the newcomer now: it has not answered a challenge yet, or not since it
    caught up.
    """
    if newcomer.identity in state.as_leader.progress and not (
        newcomer.proved_us < newcomer.caught_up_us < NEVER
    ):
        return False
    is_due = now_us - newcomer.repeated_us >= state.configuration.discovery_interval_us
    return is_due or _is_challenge_outdated(newcomer)


def _is_challenge_outdated(newcomer: Newcomer) -> bool:
    """Whether the newcomer has caught up since its latest challenge."""
    return newcomer.challenged_us < newcomer.caught_up_us < NEVER


def _is_silent(state: State, newcomer: Newcomer, now_us: int) -> bool:
    progress = state.as_leader.progress.get(newcomer.identity)
    heard_us = None if progress is None else progress.last_heard_us
    latest_us = max(newcomer.discovered_us, newcomer.proved_us, heard_us or -NEVER)
    silence_us = SILENCE_ELECTION_TIMEOUTS * state.configuration.election_timeout_us_maximum
    return now_us - latest_us > silence_us


def _has_answered_recently(state: State, newcomer: Newcomer, now_us: int) -> bool:
    """Whether the newcomer has recently answered a challenge or a replication message."""
    progress = state.as_leader.progress.get(newcomer.identity)
    if progress is not None and state.is_answering(progress, now_us):
        return True
    # The next proof is up to one delay older when it arrives, and takes another one to arrive.
    timeout_us = state.configuration.election_timeout_us_maximum + 2 * newcomer.delay_us
    return newcomer.proved_us >= now_us - timeout_us


def is_abandoned(state: State, now_us: int) -> bool:
    """Whether this server is a learner with an empty log whose leader has been silent for
    `SILENCE_ELECTION_TIMEOUTS` election timeouts.

    Such a learner can safely become an empty server again: it has no data that other servers could
    need, and the leader has dropped it by now. It can then join a new cluster, in case the members
    have lost their data.
    """
    silence_us = SILENCE_ELECTION_TIMEOUTS * state.configuration.election_timeout_us_maximum
    return (
        state.role is Role.LEARNER
        and state.log.last_index == 0
        and now_us - state.election.heard_from_leader_us > silence_us
    )


def _report_duplicate(state: State, newcomer: Newcomer) -> None:
    """Report that two servers use the same name. The operator must stop one of them."""
    if not newcomer.is_duplicate_reported:
        newcomer.is_duplicate_reported = True
        state.note(Action.DUPLICATE_IDENTITY, newcomer.identity)
