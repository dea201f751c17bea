"""Schedules that test a client's large requests and paged answers. Each schedule sends the
replica's answers itself.
"""

from collections.abc import Callable
from contextlib import suppress
from random import Random

from raftudp.client.requests import ListKeys
from raftudp.client.results import Listing
from raftudp.client.session.client_session import Session
from raftudp.client.session.request_transport import Outgoing
from raftudp.client.session.roster import AnswerSource
from raftudp.core.congestion.runs import Run, cut_runs
from raftudp.core.consensus.vocabulary import ServerId
from raftudp.core.store.commands import Put
from raftudp.core.store.keys.commands import Failure, Page
from raftudp.errors import DecodeError, NotDone
from raftudp.feature_level import FLOOR
from raftudp.formats.wire import client_messages as wire
from raftudp.formats.wire.client_messages import PROTOCOL
from raftudp.formats.wire.codec import decode_request
from raftudp.formats.wire.parts import PartReceiver, first_part
from raftudp.simulation.checks.violations import Stuck, Violation
from raftudp.simulation.clients.clients import enlarged
from raftudp.simulation.schedules.scripted_cluster import BODY_BYTES, CLUSTER

_LEADER = AnswerSource("a:6000", ServerId("a", b"i" * 16), b"p" * 16, CLUSTER)
_CLIENT_ID = b"c" * 16
_RECORD = (1).to_bytes(8) + b"value"
_LATE_US = 60_000_000


def _session(seed: int, body_bytes: Callable[[str], int] = lambda _: BODY_BYTES) -> Session:
    return Session(
        [_LEADER.server], client_id=_CLIENT_ID, random=Random(seed), body_bytes=body_bytes
    )


def _open(session: Session) -> None:
    """Open a client session that has pending writes, by passing it the answers that a leader would
    send.
    """
    (hello,) = (one.request for one in session.take_outgoing(0))
    assert isinstance(hello, wire.Hello)
    hint = wire.LeaderHint("a", _LEADER.server)
    answer = wire.HelloAnswer(hello.request, _LEADER.process, hint, True, PROTOCOL, 0)
    session.receive_answer(_LEADER, answer, 0)
    session.take_outgoing(0)
    session.receive_answer(_LEADER, wire.SessionOpened(_CLIENT_ID, 5, FLOOR, None), 0)


def write_given_up_in_a_shared_message(seed: int) -> None:
    """Check that a write that ended with `NotDone` never reaches the leader, although it shares a
    message with another write.

    Two writes wait in one message behind a larger one. The caller of the first gives up. Then the
    link has room again, and the second write is still wanted.
    """
    session = _session(seed)
    session.submit(Put(b"ahead", bytes(63_500)), 0, _LATE_US)
    given_up = session.submit(Put(b"given up", bytes(2_000)), 0, _LATE_US)
    session.submit(Put(b"wanted", bytes(2_000)), 0, _LATE_US)
    _open(session)
    outgoing = session.take_outgoing(0)

    session.cancel(given_up)
    ((_, outcome),) = session.take_completions()
    assert isinstance(outcome, NotDone)

    receiver = PartReceiver()
    arrived = b""
    for now_us in range(10_000, 1_000_000, 10_000):
        parts = [one.request for one in outgoing if isinstance(one.request, wire.Part | Run)]
        arrived += b"".join(receiver.receive(b"", part, now_us) or b"" for part in parts)
        for answer in receiver.acknowledgements(
            b"", {first_part(one).transfer: None for one in parts}
        ):
            session.receive_answer(_LEADER, answer, now_us)
        session.handle_timer(now_us)
        outgoing = session.take_outgoing(now_us)

    assert b"wanted" in arrived
    if b"given up" in arrived:
        raise Violation("not done", "the leader got a write whose caller was told `not done`")


def write_sent_again_in_smaller_parts(seed: int) -> None:
    """Check that a refused write does not end with `NotDone` while another copy can still arrive.

    The write is first sent in large parts, which are delayed. The client lowers its datagram size,
    and sends a copy in small parts, which the leader refuses. Then the large parts arrive, and the
    leader may accept them.
    """
    sizes = [2 * BODY_BYTES]
    receiver = PartReceiver()
    session = _session(seed, lambda _: sizes[-1])
    session.submit(Put(b"key", bytes(5_000)), 0, _LATE_US)
    _open(session)

    (large,) = (one.request for one in session.take_outgoing(0))
    sizes.append(BODY_BYTES)
    (small,) = (one.request for one in session.take_outgoing(1))
    assert isinstance(large, Run) and isinstance(small, Run)

    write = decode_request(receiver.receive(b"", small, 2) or b"")
    assert isinstance(write, wire.Write)
    reason = wire.RefusalReason.STORE_FULL
    hint = wire.LeaderHint("a", _LEADER.server)
    refusal = wire.WriteRefused(_CLIENT_ID, write.attempt, reason, hint, (1,))
    session.receive_answer(_LEADER, refusal, 2)

    ((_, outcome),) = session.take_completions()
    if receiver.receive(b"", large, 3) and isinstance(outcome, NotDone):
        raise Violation("not done", "the leader got a write whose caller was told `not done`")


def path_shrinks_within_a_write(seed: int) -> None:
    """Check that a large write arrives within a second, although the path's datagram size shrinks
    after the write's first part.
    """
    sizes = {_LEADER.server: 2 * BODY_BYTES}
    session = _session(seed, sizes.__getitem__)
    value = enlarged(b"value", 5_000)
    session.submit(Put(b"key", value), 0, _LATE_US)
    _open(session)

    receiver = PartReceiver()
    parts = _parts_of(session.take_outgoing(0))[:1]
    sizes[_LEADER.server] = BODY_BYTES

    for now_us in range(10_000, 1_000_000, 10_000):
        for part in parts:
            with suppress(DecodeError):
                if value in (receiver.receive(b"", part, now_us) or b""):
                    return
        for answer in receiver.acknowledgements(b"", {part.transfer: None for part in parts}):
            session.receive_answer(_LEADER, answer, now_us)
        session.handle_timer(now_us)
        parts = _parts_of(session.take_outgoing(now_us))
        parts = [part for part in parts if len(part.data) < BODY_BYTES]

    raise Stuck("the write has not arrived within a second")


def _parts_of(outgoing: list[Outgoing]) -> list[wire.Part]:
    return [one.request for one in cut_runs(outgoing) if isinstance(one.request, wire.Part)]


def pages_of_two_series(seed: int) -> None:
    """Check that a listing has each key once and in order, even if its pages arrive shuffled.

    Simulates a request that was answered twice, with different page boundaries in each answer.
    """
    session = _session(seed)
    session.submit(ListKeys(stale=True, server=_LEADER.server), 0, _LATE_US)
    sent = [one.request for one in session.take_outgoing(0)]
    (request,) = (one for one in sent if isinstance(one, wire.RangePages))

    pages = []
    for series in (("abc", "de", "f"), ("ab", "cd", "ef")):
        start = request.fetch.key
        left = 6
        for letters in series:
            keys = tuple(letter.encode() for letter in letters)
            found = Page(left, keys, (_RECORD,) * len(keys))
            left -= len(keys)
            pages.append(
                wire.RangePage(request.request, Failure.NONE, 5, 5, start, found, False, not left)
            )
            start = keys[-1] + b"\0"

    Random(seed).shuffle(pages)
    for page in pages:
        session.receive_answer(_LEADER, page, 0)

    if not (completions := session.take_completions()):
        raise Violation("list", "it has not ended, although all pages of a series have arrived")
    ((_, listing),) = completions
    assert isinstance(listing, Listing)
    listed = b"".join(item.key for item in listing.items)
    if listed != b"abcdef":
        raise Violation("list", f"it has the keys {listed.decode()}")
