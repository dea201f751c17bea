"""Messages of a later version, and requests to a replica whose feature level is too low."""

import pytest

from raftudp.core.store.commands import Put
from raftudp.core.store.keys.changes import Place
from raftudp.core.store.keys.commands import GetRange
from raftudp.feature_level import SERVING_LEVEL
from raftudp.formats.encoding import cbor
from raftudp.formats.wire import client_messages as w
from raftudp.formats.wire.codec import decode_answer, decode_request
from tests.in_memory_cluster import InMemoryClient, InMemoryCluster, Node, only
from tests.server.replica.client_requests import list_of


@pytest.mark.parametrize("fields", [(999, 7, b"x"), (26, 7, bytes(16), (99, "x"))])
def test_an_unknown_request_is_refused(
    client: InMemoryClient, leader: Node, fields: tuple[object, ...]
) -> None:
    """So is an unknown administrative action."""
    refused = client.ask(leader, decode_request(cbor.encode(fields)), w.RequestRefused)
    assert refused[:2] == ((7,), w.RefusalReason.UNKNOWN_REQUEST)


def test_an_unknown_reason_is_a_refusal() -> None:
    """The client does not wait until its time is over."""
    refused = decode_answer(cbor.encode((45, (7,), 999, ("", ""), None)))
    assert refused == w.RequestRefused((7,), w.RefusalReason.UNKNOWN, w.LeaderHint("", ""), None)


def test_nothing_is_served_below_the_serving_level() -> None:
    """Revisions would be log indexes."""
    cluster = InMemoryCluster(1).run_version(SERVING_LEVEL - 1).create_cluster()
    client = cluster.connect()
    leader = cluster.leader()
    assert only(client.execute(Put(b"a", b"")), w.WriteRefused).reason is w.RefusalReason.NOT_READY
    for asked in (
        w.Read(True, (w.GetRequest(1, b"a"),)),
        w.RangePages(2, True, GetRange(b"a", b"", None, False), 0, None, False, 0),
        w.watch_of(3, b"", Place(1), 0),
        list_of(4, b"", 9, stale=True),
    ):
        assert client.ask(leader, asked, w.RequestRefused).reason is w.RefusalReason.NOT_READY
