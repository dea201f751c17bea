"""What a replica says to clients of earlier and later versions."""

from __future__ import annotations

import pytest

from raftudp.core.store.commands import Put
from raftudp.core.store.keys.changes import Place
from raftudp.core.store.keys.commands import GetRange
from raftudp.feature_level import FLOOR, SERVING_LEVEL
from raftudp.formats.encoding import cbor
from raftudp.formats.wire import client_messages as w
from raftudp.formats.wire.codec import decode_answer, decode_request, encode_answer
from raftudp.formats.wire.compat import messages as old
from raftudp.server.replica.compat.answers import BY_TYPE
from raftudp.server.replica.compat.translator import _current
from raftudp.server.replica.received import UnversionedOrigin
from tests.in_memory_cluster import InMemoryClient, InMemoryCluster, Node, only


@pytest.mark.parametrize("fields", [(999, 7, b"x"), (26, 7, bytes(16), (99, "x"))])
def test_an_unknown_request_is_refused(
    client: InMemoryClient, leader: Node, fields: tuple[object, ...]
) -> None:
    """So is an unknown administrative action."""
    refused = client.ask(leader, decode_request(cbor.encode(fields)), w.RequestRefused)
    assert refused[:2] == ((7,), w.RefusalReason.UNKNOWN_REQUEST)


def test_an_unknown_reason_is_a_refusal() -> None:
    """The client does not wait until its time is over."""
    refused = decode_answer(cbor.encode((45, (7,), 999, ("", ""))))
    assert refused == w.RequestRefused((7,), w.RefusalReason.UNKNOWN, w.LeaderHint("", ""))


def test_an_old_client_gets_no_further_field(client: InMemoryClient, leader: Node) -> None:
    """It would drop the answer."""
    client.origin = UnversionedOrigin(*client.origin)
    hello = client.ask(leader, w.Hello(1), w.HelloAnswer)
    assert cbor.decode(encode_answer(hello)) == (40, *hello[:4])
    member = w.LeaderHint("m", "m:1")
    refused = w.RequestRefused((1,), w.RefusalReason.NOT_SUPPORTED, hello.leader, member)
    body = encode_answer(BY_TYPE[w.RequestRefused](refused))
    assert cbor.decode(body) == (45, (1,), 23, member)


@pytest.mark.parametrize(
    ("previous", "asked"),
    [
        (old.WatchRequest(1, b"a", 3, 5), w.watch_of(1, b"a", Place(3), 5)),
        (
            old.ContinueWatch(1, b"\xff", Place(3, 0, b"k"), 5),
            w.watch_of(1, b"\xff", Place(3, 0, b"k"), 5),
        ),
        (
            old.EventsRequest(1, b"a", b"c", Place(3), True, False, 5),
            w.Watch(1, b"a", b"c", Place(3), True, True, False, 5),
        ),
        (
            old.WatchRequest(old.WAITS_FOR_LOCK, b"a", 3, 5),
            w.LockWait(old.WAITS_FOR_LOCK, b"a", 3, 5),
        ),
        (w.LeaseRequest(1, old.RENEWING_LEASE, bytes(16)), w.RenewLeases(1, bytes(16))),
        (w.LeaseRequest(1, 7, b"a"), w.LeaseCheck(1, 7, b"a")),
        (w.Backup(1, bytes(16), old.BACKUP_SAVED_NUMBER), w.BackupSaved(1, bytes(16))),
    ],
)
def test_the_old_form_of_a_request_means_the_same(previous: object, asked: w.Request) -> None:
    """Clients up to 0.7.0 send these."""
    assert (type(_current(previous)), _current(previous)) == (type(asked), asked)


@pytest.mark.parametrize("version", [None, 0, 2])
def test_the_old_form_of_a_new_session_means_the_same(version: int | None) -> None:
    """With and without a state machine."""
    opened = w.SessionOpened(bytes(16), 9, FLOOR, version)
    told = {one.sequence: one.revision for one in BY_TYPE[w.SessionOpened](opened).results}
    assert (told[0], told[old.LEVEL_SEQUENCE], told.get(old.MACHINE_SEQUENCE)) == (
        9,
        FLOOR,
        version,
    )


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
        old.List(4, True, b"", None, 9),
    ):
        assert client.ask(leader, asked, w.RequestRefused).reason is w.RefusalReason.NOT_READY
