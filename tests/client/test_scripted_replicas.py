"""The scripted replicas of the client's tests answer as real replicas do."""

import pytest

from raftudp.core.store.commands import Put, PutWithTtl
from raftudp.formats.wire import client_messages as wire
from raftudp.formats.wire.codec import decode_answer, encode_message
from tests.client.world import CLUSTER, SessionWorld
from tests.in_memory_cluster import InMemoryCluster

SECOND = 1_000_000
WRITES = (Put(b"plain", b"1"), PutWithTtl(b"timed", b"2", 60_000, None, None))
KEYS = (b"plain", b"timed", b"absent")
REQUESTS = [
    wire.Hello(1),
    wire.Status(1),
    wire.InvitationRequest(1),
    *(wire.Read(stale, (wire.GetRequest(1, key),)) for key in KEYS for stale in (False, True)),
    *(wire.LifetimeRequest(1, key) for key in KEYS),
    *(wire.LockWait(1, key, 1, wait_ms) for key in (b"timed", b"absent") for wait_ms in (0, 9_000)),
]


def essence(answer: wire.Answer) -> tuple[object, ...]:
    """The parts of an answer that don't depend on names, revisions, levels and clocks."""
    match answer:
        case wire.HelloAnswer():
            parts = (answer.protocol, answer.is_open, answer.level > 0)
        case wire.StatusAnswer():
            parts = (answer.role, answer.state, answer.version)
        case wire.RequestRefused():
            parts = (answer.reason, answer.member)
        case wire.ReadAnswer():
            parts = (answer.has_ttl, [result.value for result in answer.results])
        case wire.LifetimeAnswer():
            parts = (answer.left_us is None, answer.is_window, answer.level > 0)
        case wire.WatchPage():
            parts = (answer.loss, answer.place, answer.changes)
        case _:
            parts = ()
    return (type(answer), *parts)


@pytest.mark.parametrize("is_leader", [True, False], ids=["leader", "follower"])
@pytest.mark.parametrize("asked", REQUESTS, ids=repr)
def test_the_answers_are_alike(asked: wire.Request, is_leader: bool) -> None:
    cluster = InMemoryCluster(3)
    cluster.create_cluster()
    client = cluster.connect()
    world = SessionWorld()
    for write in WRITES:
        client.execute(write)
        world.ask(write)
    cluster.run(SECOND)

    real = client.send(cluster.leader() if is_leader else cluster.follower(), asked)
    bodies = world["ss-0" if is_leader else "ss-1"].take(encode_message(asked), CLUSTER)

    assert [essence(decode_answer(body)) for body in bodies] == [essence(one) for one in real]
