"""Messages in parts: which parts are repeated, and when."""

from raftudp.client.session.request_transport import (
    RequestTransport,
)
from raftudp.client.session.timers import Timers
from raftudp.core.congestion.runs import cut_runs
from raftudp.formats.wire.client_messages import ArrivedParts, Part, PartsArrived, Write
from raftudp.formats.wire.codec import decode_request, encode_message
from raftudp.formats.wire.part_sender import OutgoingParts
from raftudp.formats.wire.parts import ACKNOWLEDGEMENT_DELAY_US, FIRST_TRANSFER
from raftudp.limits import BODY_BYTES_MINIMUM, PART_BYTES_OVERHEAD, TRANSFER_SILENCE_US
from tests.client.world import CLUSTER, SECOND

PART_BYTES = BODY_BYTES_MINIMUM - PART_BYTES_OVERHEAD
PROCESS = b"p" * 16


def made() -> tuple[RequestTransport, Timers]:
    timers = Timers()
    transport = RequestTransport(
        timers, lambda _: BODY_BYTES_MINIMUM, lambda _: None, encode_message
    )
    return transport, timers


def sent_by(transport: RequestTransport, now_us: int = SECOND) -> list[int]:
    """The numbers of the parts that must be sent now."""
    requests = [one.request for one in cut_runs(transport.take_outgoing(now_us))]
    return [request.number for request in requests if isinstance(request, Part)]


def told_by(transport: RequestTransport, now_us: int = SECOND) -> list[PartsArrived]:
    """The reports about answers that come in parts."""
    requests = [decode_request(body) for _, body, _, _ in transport.take_outgoing(now_us)]
    return [request for request in requests if isinstance(request, PartsArrived)]


def arrived(transfer: int, *numbers: int) -> PartsArrived:
    """The report that these parts have arrived."""
    bits = sum(1 << number for number in numbers).to_bytes(max(numbers) // 8 + 1, "little")
    return PartsArrived((ArrivedParts(transfer, bits),))


def write_of(parts: int) -> Write:
    """A request with this many parts."""
    return Write(PROCESS, 1, (bytes(parts * PART_BYTES - 100),))


def test_a_part_reported_missing_twice_is_sent_once() -> None:
    """Reports arrive before the parts that they request.

    Sending a part for each report would never end.
    """
    transport, _ = made()
    transport.send("a", write_of(4), SECOND)
    assert sent_by(transport) == [0, 1, 2, 3]
    later_us = SECOND + 50_000
    for _ in range(5):
        transport.receive_acknowledgement(arrived(FIRST_TRANSFER + 1, 0, 3), later_us)
    assert sent_by(transport, later_us + 10_000) == [1, 2]
    transport.receive_acknowledgement(arrived(FIRST_TRANSFER + 1, 0, 3), later_us + 11_000)
    assert sent_by(transport, later_us + 11_000) == []


def test_silence_repeats_a_part_until_the_transfer_is_given_up() -> None:
    """The pauses become longer, and the time is limited."""
    transport, timers = made()
    delivery = transport.send("a", write_of(4), SECOND)
    sent_by(transport)
    repetitions = now_us = 0
    while (due_us := timers.next_us()) is not None:
        now_us = due_us
        timers.fire(now_us)
        repetitions += len(sent_by(transport, now_us))
    assert 3 <= repetitions <= 6
    assert now_us == SECOND + TRANSFER_SILENCE_US
    assert not delivery.is_under_way


def test_a_delivery_knows_whether_it_can_have_arrived_and_how_often() -> None:
    """Once if each part was sent once, twice if each was sent twice."""
    transport, _ = made()
    large = transport.send("a", write_of(100), SECOND)
    small = transport.send("a", write_of(2), SECOND)
    assert not small.may_have_arrived
    sent_by(transport)
    assert not large.may_have_arrived
    assert small.may_have_arrived
    assert not small.may_arrive_twice
    transport.receive_acknowledgement(arrived(FIRST_TRANSFER + 1, *range(20)), SECOND + 20_000)
    sent_by(transport, SECOND + 20_000)
    assert small.may_arrive_twice


def test_a_request_that_is_sent_again_in_smaller_parts_may_arrive_twice() -> None:
    """It keeps its cluster, and is not taken for one that never left."""
    sizes = {"a": 1_400}
    transport = RequestTransport(Timers(), sizes.__getitem__, lambda _: CLUSTER, encode_message)
    delivery = transport.send("a", write_of(4), SECOND)
    assert sent_by(transport) == [0, 1, 2]
    assert not delivery.may_arrive_twice
    sizes["a"] = BODY_BYTES_MINIMUM
    again = cut_runs(transport.take_outgoing(SECOND))
    assert [one.cluster for one in again] == [CLUSTER] * 4
    assert delivery.is_under_way and delivery.may_have_arrived and delivery.may_arrive_twice


def test_the_memory_for_requests_is_limited_for_each_server() -> None:
    """Further writes wait in the session, without an encoded copy."""
    transport, _ = made()
    deliveries = []
    while transport.has_room("a"):
        deliveries.append(transport.send("a", write_of(1_200), SECOND))
    assert len(deliveries) == 16
    assert transport.has_room("b")
    deliveries[0].cancel()
    assert transport.has_room("a")


def test_a_late_part_does_not_begin_an_answer_again() -> None:
    """The replica only gets another report that everything has arrived."""
    transport, _ = made()
    parts = OutgoingParts(FIRST_TRANSFER, bytes(2 * PART_BYTES), PART_BYTES)
    assert transport.receive_part("a", PROCESS, parts.part(0), SECOND) is None
    assert transport.receive_part("a", PROCESS, parts.part(1), SECOND) == bytes(2 * PART_BYTES)
    assert told_by(transport) == [arrived(FIRST_TRANSFER, 0, 1)]
    assert transport.receive_part("a", PROCESS, parts.part(0), SECOND) is None
    assert told_by(transport, SECOND + ACKNOWLEDGEMENT_DELAY_US) == [arrived(FIRST_TRANSFER, 0, 1)]


def test_gaps_are_reported_after_a_pause() -> None:
    """One report then covers all parts that have arrived meanwhile."""
    transport, timers = made()
    parts = OutgoingParts(FIRST_TRANSFER, bytes(4 * PART_BYTES), PART_BYTES)
    transport.receive_part("a", PROCESS, parts.part(2), SECOND)
    assert told_by(transport) == []
    timers.fire(SECOND + ACKNOWLEDGEMENT_DELAY_US)
    assert told_by(transport, SECOND + ACKNOWLEDGEMENT_DELAY_US) == [arrived(FIRST_TRANSFER, 2)]
