"""The client session must handle authentic answers that no correct replica would give."""

from random import Random

from hypothesis import given, settings
from hypothesis import strategies as st

from raftudp.client.requests import Administer, Get, ListKeys
from raftudp.client.session.roster import AnswerSource
from raftudp.core.consensus.vocabulary import Cluster, ServerId
from raftudp.core.store.commands import Put
from raftudp.errors import DecodeError
from raftudp.formats.wire.admin_messages import OpenCluster, Transfer
from raftudp.formats.wire.codec import encode_message
from tests.client.world import CLUSTER, MS, SECOND, SessionWorld
from tests.suites.fuzz.false_requests import FalseRequests

ANSWERS = 60
OTHER_CLUSTERS: list[Cluster | None] = [
    None,
    CLUSTER._replace(epoch=2, epoch_id=b"f" * 16),
    CLUSTER._replace(cluster_id=b"d" * 16),
]


@settings(max_examples=30, deadline=None)
@given(seed=st.integers(0, 2**64 - 1))
def test_every_operation_ends_once_whatever_is_answered(seed: int) -> None:
    """The session must end every operation exactly once, even if many answers are wrong.

    Wrong answers have wrong numbers, kinds, clusters or processes, or are parts of no message. The
    session either raises DecodeError or accepts them.
    """
    random = Random(seed)
    world = SessionWorld(seed=seed)
    processes = [replica.process for replica in world.replicas.values()]
    false_requests = FalseRequests(random, [*processes, b"client-id-000000", b"x" * 16], CLUSTER)
    handles = [
        world.submit(operation)
        for operation in (
            Put(b"a", b"1"),
            Get(b"a"),
            Put(b"large", bytes(3_000)),
            Get(b"large"),
            ListKeys(b""),
            ListKeys(b"", b"", is_one_page=True, revision=3),
            Administer(None, Transfer("")),
            Administer("host-1:6000", OpenCluster(CLUSTER)),
        )
    ]
    for _ in range(ANSWERS):
        source = random.choice([one.source() for one in world.replicas.values()])
        if random.random() < 0.2:
            source = source._replace(
                cluster=random.choice(OTHER_CLUSTERS), process=random.choice(processes)
            )
        if random.random() < 0.1:
            source = AnswerSource("", ServerId("stranger", b"s" * 16), b"x" * 16, CLUSTER)
        body = encode_message(false_requests.answer())
        if random.random() < 0.1:
            body = body[:-1]
        try:
            world.session.receive(source, body, world.now_us)
        except DecodeError:
            continue
        world.run_for(random.choice([0, 1, 5 * MS]))
    world.run(lambda: len(world.completed) == len(handles))
    assert sorted(world.completed) == sorted(handles)
    world.run_for(20 * SECOND)
    assert world.session.next_deadline() is None, "no timer may be left when nothing is waiting"
