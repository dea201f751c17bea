"""The latest log entries and events, which clients can read from a replica."""

from raftudp.core.consensus.trace import Action, TraceEvent
from raftudp.core.consensus.vocabulary import ServerId
from raftudp.formats.wire.admin_messages import HistoryAnswer, HistoryRequest, LogEntry, PastEvent
from raftudp.limits import EVENT_DETAIL_CHARACTERS, EVENTS_MAXIMUM, INTEGER_MAXIMUM
from raftudp.server.replica.event_history import EventHistory
from tests.in_memory_cluster import InMemoryClient, InMemoryCluster, Node

OTHER = ServerId("ss-1", bytes(16))


def ask(client: InMemoryClient, node: Node, last_index: int, count: int) -> HistoryAnswer:
    return client.ask(
        node, HistoryRequest(client.request(), last_index, count, False), HistoryAnswer
    )


def test_the_end_of_the_log(cluster: InMemoryCluster) -> None:
    """All replicas have the same entries, up to the index that the client names."""
    client = InMemoryClient(cluster)
    for node in cluster.nodes.values():
        answer = ask(client, node, INTEGER_MAXIMUM, 3)
        assert (answer.first_index, answer.commit_index) == (2, 4)
        assert [entry.kind for entry in answer.entries] == ["noop", "level", "open"]
        first = ask(client, node, 1, 5)
        assert (first.first_index, first.entries) == (1, (LogEntry(1, "membership"),))
        assert ask(client, node, INTEGER_MAXIMUM, 0).entries == ()


def test_an_election(cluster: InMemoryCluster) -> None:
    """The new leader reports it, and so do its followers."""
    old = cluster.leader()
    cluster.cut_off.add(old.name)
    cluster.run(2_000_000)
    leader = cluster.leader()
    events = ask(InMemoryClient(cluster), leader, 0, 0).events
    assert [event.action for event in events][-2:] == [Action.TIMEOUT, Action.BECOME_LEADER]
    (third,) = set(cluster.nodes) - {old.name, leader.name}
    follows = ask(InMemoryClient(cluster), cluster.nodes[third], 0, 0).events[-1]
    assert (follows.action, follows.other) == (Action.FOLLOW, leader.name)
    assert 0 < follows.ago_us < 2_000_000


def test_a_refused_vote(cluster: InMemoryCluster) -> None:
    """A server that was cut off lacks entries, and asks for votes."""
    behind = cluster.follower()
    cluster.cut_off.add(behind.name)
    client = cluster.connect()
    cluster.run(2_000_000)
    cluster.cut_off.clear()
    cluster.run(2_000_000)
    details = {
        event.detail
        for node in cluster.nodes.values()
        for event in ask(client, node, 0, 0).events
        if event.action == Action.REFUSE_VOTE and event.other == behind.name
    }
    assert "its log is older" in details


def test_what_is_remembered() -> None:
    """A limited number of events, each repeated one only once."""
    history = EventHistory()
    for term in range(EVENTS_MAXIMUM + 5):
        history.add(TraceEvent(Action.TIMEOUT, term, 7), term)
    refused = TraceEvent(Action.REFUSE_VOTE, 90, 7, OTHER, "x" * 500)
    history.add(refused, 100)
    history.add(TraceEvent(Action.UPDATE_TERM, 90, 7), 110)
    history.add(refused, 120)
    events = history.latest(125)
    assert len(events) == EVENTS_MAXIMUM
    detail = "x" * EVENT_DETAIL_CHARACTERS
    assert events[-1] == PastEvent(5, Action.REFUSE_VOTE, 90, "ss-1", detail)
    assert events[0].term == 6
