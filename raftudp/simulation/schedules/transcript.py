"""The output of scripts: messages, steps and states as lines of text."""

from collections.abc import Iterator

from raftudp.core.consensus import messages
from raftudp.core.consensus.messages import AddressedMessage, Message
from raftudp.core.consensus.outputs import Outputs
from raftudp.core.consensus.replication_messages import (
    AppendEntries,
    AppendEntriesResponse,
    EntryPiece,
    EntryPiecesReceived,
    InstallSnapshot,
    PiecesReceived,
)
from raftudp.core.consensus.vocabulary import (
    FIRST_TERM,
    Entry,
    EntryKind,
    Membership,
    MembershipPosition,
    ServerId,
)
from raftudp.simulation.pictures.labels import piece_text
from raftudp.simulation.schedules.scripted_cluster import ScriptedCluster


def render_identity(identity: ServerId) -> str:
    """An instance as text. The first instance is shown by its name, later ones with their
    number.
    """
    life = identity.instance_id.rstrip(b".").decode().removeprefix(identity.name)
    if life in ("1", "\0" * 16):
        return identity.name
    return f"{identity.name}'{life}"


def render_entry(entry: Entry) -> str:
    """A log entry as text: its term and its content."""
    if isinstance(entry.data, Membership) and entry.term > FIRST_TERM:
        return f"{entry.term}:MEMBERSHIP({render_membership(entry.data)})"
    match entry.kind:
        case EntryKind.COMMAND | EntryKind.COMMAND_PART if isinstance(entry.data, bytes):
            text = entry.data.decode(errors="replace")
            if len(text) >= 20:
                text = f"{text[0]}*{len(text)}"
            return f"{entry.term}:{text}"
        case _:
            return f"{entry.term}:{entry.kind.name}"


def render_membership(membership: Membership) -> str:
    """A membership as text: the members, then the removed names."""
    words = []
    for member in membership.members:
        if member.instance_id is None:
            words.append(f"-{member.name}")
        else:
            identity = ServerId(member.name, member.instance_id)
            words.append(render_identity(identity))

    words += [f"!{name}" for name in membership.dismissed]
    return " ".join(words)


def render_message(message: Message) -> str:
    """One line about a message."""
    match message:
        case messages.RequestVote() | messages.RequestPreVote() as asked:
            log = f"log {asked.last_log_index}/{asked.last_log_term}"
            return f"{type(asked).__name__} term {asked.term} {log}"
        case messages.RequestVoteResponse(term=term, vote_granted=granted):
            answer = "votes" if granted else "does not vote"
            return f"{answer} (term {term})"
        case messages.RequestPreVoteResponse(term=term, vote_granted=granted):
            answer = "would vote" if granted else "would not vote"
            return f"{answer} (term {term})"
        case AppendEntries():
            entries = " ".join(render_entry(entry) for entry in message.entries)
            return (
                f"AppendEntries term {message.term} after {message.previous_log_index}/"
                f"{message.previous_log_term} commit {message.leader_commit} [{entries}]"
            )
        case AppendEntriesResponse(success=True):
            return f"holds all up to {message.match_index} (term {message.term})"
        case AppendEntriesResponse():
            return (
                f"does not match at {message.rejected_index}, "
                f"try {message.hint_index}/{message.hint_term} (term {message.term})"
            )
        case _:
            return render_other(message)


def render_other(message: Message) -> str:
    """Describe in one line a message that concerns entry pieces, membership or snapshots. For any
    other message, return its class name.
    """
    match message:
        case EntryPiece() | EntryPiecesReceived():
            return f"{piece_text(message)} (term {message.term})"
        case messages.DiscoveryResponse(leader=leader):
            lost = ", the quorum is lost" if message.is_quorum_lost else ""
            dismissed = ", you were removed" if message.is_dismissed else ""
            who = render_identity(leader) if leader else "nobody"
            return f"DiscoveryResponse: led by {who}{dismissed}{lost}"
        case messages.DiscoveryMessage(membership_position=MembershipPosition(True, term, index)):
            return f"DiscoveryMessage, a member by {index}/{term}"
        case messages.ChallengeResponse(wants_to_join=wants):
            refusal = "" if wants else ", does not want to join"
            return f"ChallengeResponse{refusal}"
        case messages.Removed():
            return f"Removed by {message.index}/{message.term}"
        case InstallSnapshot():
            piece = f"piece {message.number} of {message.count or '?'}"
            return f"InstallSnapshot term {message.term} up to {message.index}, {piece}"
        case PiecesReceived():
            return f"has all pieces below {message.received_below} (term {message.term})"
        case _:
            return type(message).__name__


def render_addressed(addressed: AddressedMessage) -> str:
    """One line with the sender, the receiver and the message."""
    sender = render_identity(addressed.sender)
    receiver = render_identity(addressed.receiver)
    return f"{sender} -> {receiver}: {render_message(addressed.message)}"


def render_step(name: str, outputs: Outputs) -> Iterator[str]:
    """What a server did in one step, without its messages."""
    for event in outputs.trace:
        other = f" {render_identity(event.other)}" if event.other else ""
        detail = f": {event.detail}" if event.detail else ""
        yield f"{name} {event.action}{other} (term {event.term}, index {event.index}){detail}"

    for proposal in outputs.proposals:
        if proposal.refusal is not None:
            yield f"{name} refuses {proposal.token!r}: {proposal.refusal.name}"
        elif str(proposal.token).startswith(("remove ", "allow ")):
            yield f"{name} answers {proposal.token!r}: done"

    if outputs.installed is not None:
        yield f"{name} stands on a snapshot up to {outputs.installed.index}"
    for index, entry in enumerate(outputs.committed, outputs.first_committed):
        yield f"{name} commits {index} = {render_entry(entry)}"

    for grant in outputs.reads:
        result = f"at {grant.read_index}" if grant.refusal is None else grant.refusal.name
        yield f"{name} read {grant.token}: {result}"


def render_logs(cluster: ScriptedCluster) -> Iterator[str]:
    """Yield one line with each server's log. A `|` follows the committed entries."""
    for name, machine in sorted(cluster.machines.items()):
        committed = len(machine.committed)
        entries = [render_entry(entry) for entry in machine.log]
        entries.insert(committed, "|")
        yield f"{name}: {' '.join(entries)}"


def render_roles(cluster: ScriptedCluster) -> Iterator[str]:
    for name, machine in sorted(cluster.machines.items()):
        status = cluster.status(name)
        seen = " (knows that a cluster exists)" if status.cluster_seen else ""
        who = render_identity(machine.identity)
        epoch = "" if status.cluster is None else status.cluster.epoch
        where = f" of epoch {epoch}" if epoch not in ("", 1) else ""
        lost = " (the quorum is lost)" if status.is_quorum_lost else ""
        yield f"{who}: {status.role.name} in term {status.term}{where}{seen}{lost}"


def render_members(cluster: ScriptedCluster) -> Iterator[str]:
    """The membership in each log."""
    for _, machine in sorted(cluster.machines.items()):
        status = machine.server.status(cluster.now_us)
        if status.membership.members:
            state = "" if status.membership_committed else " (not committed)"
            who = render_identity(machine.identity)
            yield f"{who}: {render_membership(status.membership)}{state}"
