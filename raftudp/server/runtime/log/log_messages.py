"""What the events of the core and the states of a replica mean, in plain sentences for the log."""

from collections.abc import Mapping
from typing import Final

from raftudp.core.consensus.trace import DISK_BEHIND, HANDOVER, Action, TraceEvent
from raftudp.core.store.commands import Outcome
from raftudp.errors import DatagramRefusal
from raftudp.formats.wire.client_messages import RefusalReason
from raftudp.formats.wire.replica_states import (
    CATCHING_UP,
    NO_QUORUM,
    NOT_INITIALISED,
    OUTDATED,
    QUORUM_LOST,
    READY,
    TOTAL_LOSS,
    ReplicaState,
)
from raftudp.server.replica.received import outcome_label

EVENTS: Final[Mapping[Action, str]] = {
    Action.BIND: "{server} belongs to a cluster now.",
    Action.RESUME: "{server} continues in term {term}, with its log{up_to}.",
    Action.DISCOVERY_ANSWERED: ("{other} answered: there is a cluster, which {server} will join."),
    Action.DUPLICATE_IDENTITY: "Two replicas run under the name {other}. Stop one of them.",
    Action.NEWCOMER: "{other} is running and has no data. {server} sends it the data.",
    Action.CAUGHT_UP: "{other} has all the data{up_to}.",
    Action.VACATE: "{other} restarted without its data. It cannot vote until it has caught up.",
    Action.FILL: "{other} has the data again, and can vote.",
    Action.ADD: "{other} has the data, and is a new member.",
    Action.REMOVE: "{other} is removed from the cluster.",
    Action.ALLOW: "A server that was removed may join the cluster again.",
    Action.MOVED: "{other} has a new address: {detail}.",
    Action.READDRESS: "The membership gets the new address of {other}.",
    Action.OUTDATED: "{other} runs a version that can't read the data of this cluster."
    " It gets no data until you install the leader's version there.",
    Action.EVICT: "{other} lost data that it had acknowledged: its disk holds an old copy."
    " It must start empty.",
    Action.OVER: "This instance of {server} ended: {detail}. It starts empty.",
    Action.ADOPT_EPOCH: "Recovery: the cluster continues with the data of {server}, in {detail}.",
    Action.QUORUM_LOST: "Quorum lost: a majority of the members lost their data."
    " Reads and writes are refused.",
    Action.QUORUM_NOT_LOST: "The quorum is no longer lost.",
    Action.SNAPSHOT_INSTALLED: "{server} loaded a snapshot from {other}, with the data{up_to}.",
    Action.PRE_CAMPAIGN: "No message from {leader}. {server} asks who would vote for it in"
    " term {next_term}.",
    Action.TIMEOUT: "{server} starts the election for term {term}.",
    Action.BECOME_LEADER: "{server} won the election, and is the leader of term {term}.",
    Action.STEP_DOWN: "{server} is no longer the leader of term {term}.",
    Action.FOLLOW: "{server} follows {other}, the leader of term {term}.",
    Action.UPDATE_TERM: "{other} has the higher term {term}. {server} adopts it.",
    Action.GRANT_VOTE: "{server} votes for {other} in term {term}.",
    Action.REFUSE_VOTE: "{server}, in term {term}, refuses to vote for {other}: {detail}.",
    Action.TRUNCATE: "{server} drops its log entries after index {index}. They were never"
    " committed.",
    Action.QUORUM_UNHEARD: "No majority of the members answers {server}, the leader of term {term},"
    " so it steps down. Reads and writes wait for a new leader.",
    Action.MEMBERSHIP: "The list of members at index {index} is committed.",
    Action.OPEN: "The cluster is open to clients.",
    Action.SKIP: "All replicas skip the command at index {detail}, because the state machine had"
    " not enough memory for it. The cluster continues.",
    Action.TRANSFER: "Planned handover: {server}, the leader of term {term}, hands leadership to"
    " {other}.",
    Action.TRANSFER_ENDED: "{other} did not take over leadership in time.",
    Action.MEMBER_STOPPING: "Planned stop: {other} was told to stop, and is expected back.",
}
"""The template of the log message for each event of the core. `{server}` is the server on which the
event occurred, `{other}` is the other server involved, and `{detail}` is the event's detail.
`{up_to}` names the log index if it is known: the dashboard gets events without it.
"""
HANDOVER_EVENTS: Final[Mapping[Action, str]] = {
    Action.TIMEOUT: "Planned handover: {other} hands leadership to {server}, which starts the"
    " election for term {term}.",
    Action.GRANT_VOTE: "Planned handover: {server} votes for {other} in term {term}.",
}
"""The messages that replace those of `EVENTS` if the leader has asked for the election."""
DISK_HANDOVER: Final = (
    "The disk of {server} has lacked a committed entry for 10 s, so {server} hands leadership to"
    " {other}. Check that disk: it hangs, or is too slow for these writes."
)
FINAL_EVENTS: Final = frozenset({"wrong_setting", "machine_refused", "storage_failed"})
"""The names of the log events for errors that end the process. Their field `why` has the error
text.
"""
STATES: Final[Mapping[ReplicaState, str]] = {
    READY: "{server} is ready.",
    NOT_INITIALISED: "{server} is empty, and belongs to no cluster.",
    CATCHING_UP: "{server} is catching up.",
    NO_QUORUM: "{server} knows no leader, so it cannot serve reads and writes.",
    QUORUM_LOST: "Quorum lost: a majority of the members lost their data."
    " Reads and writes are refused.",
    TOTAL_LOSS: "Total loss: all servers are empty, and the data of the cluster is lost.",
    OUTDATED: "{server} is too old for the data of its cluster.",
}

REFUSED: Final[Mapping[DatagramRefusal, str]] = {
    DatagramRefusal.SHORT: "too short",
    DatagramRefusal.VERSION: "in another version of the format",
    DatagramRefusal.UNKNOWN_KEY: "encrypted with an unknown key",
    DatagramRefusal.UNAUTHENTICATED: "changed on the way, or encrypted with a wrong key",
    DatagramRefusal.REPLAYED: "received twice",
    DatagramRefusal.MALFORMED: "with invalid content",
    DatagramRefusal.MISADDRESSED: "for another server or cluster",
}
"""The description of refused datagrams in the log, by the reason for the refusal."""
_EXECUTED: Final = {outcome_label(one) for one in (Outcome.DONE, Outcome.ABSENT, Outcome.DIFFERENT)}
"""Outcomes of requests that were executed. They are only logged if they were slow."""


def message_of(event: TraceEvent, server: str, leader: str | None = None) -> str:
    """Return the log message for an event of the core on `server`. `leader` is the name of the
    leader in the event's term, if known.
    """
    planned = HANDOVER_EVENTS.get(event.action) if event.detail == HANDOVER else None
    if event.detail == DISK_BEHIND:
        planned = DISK_HANDOVER
    return (planned or EVENTS[event.action]).format(
        server=server,
        other="A server" if event.other is None else event.other.name,
        detail=event.detail or "no reason given",
        leader=f"the leader {leader}" if leader else "a leader",
        term=event.term,
        next_term=event.term + 1,
        index=event.index,
        up_to=f" up to index {event.index}" if event.index else "",
    )


def state_message(state: ReplicaState, server: str) -> str:
    """Return the log message for the state of `server`. An unknown state, as from a later version,
    is returned unchanged.
    """
    return STATES[state].format(server=server) if state in STATES else state


def request_message(server: str, kind: str, outcome: str, duration_ms: float) -> str:
    """Return the log message for a client's request that failed or was slow."""
    if outcome in _EXECUTED:
        return f"A client's {kind} request was slow: it took {duration_ms:.0f} ms."
    if outcome == RefusalReason.PENDING_LOST.label:
        return (
            f"{server} lost leadership {duration_ms:.0f} ms after a client's {kind} request"
            " arrived. It may or may not be executed. The client asks the new leader."
        )
    reason = outcome.replace("_", " ")
    return f"A client's {kind} request was refused after {duration_ms:.0f} ms: {reason}."


def refusals_message(refused: Mapping[DatagramRefusal, int]) -> str:
    """Return the log message for refused datagrams. `refused` has their number by reason."""
    reasons = [f"{count} {REFUSED[reason]}" for reason, count in refused.items()]
    return f"Datagrams were refused: {'; '.join(reasons)}."
