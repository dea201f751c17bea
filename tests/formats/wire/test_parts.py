"""Large messages in parts arrive complete, even if parts are lost, repeated or reordered."""

from collections.abc import Callable
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftudp.core.congestion.path import NEVER
from raftudp.core.congestion.runs import Run, cut_runs
from raftudp.errors import DecodeError
from raftudp.formats.wire.batches import join_runs
from raftudp.formats.wire.client_messages import ArrivedParts, Part, PartsArrived
from raftudp.formats.wire.codec import decode_answer, encode_message
from raftudp.formats.wire.part_sender import OutgoingParts, PartSender
from raftudp.formats.wire.parts import FIRST_TRANSFER, IncomingParts, PartReceiver, ranges_in
from raftudp.limits import (
    BODY_BYTES_MINIMUM,
    MESSAGE_BYTES_MAXIMUM,
    PART_BYTES_OVERHEAD,
    PARTS_MAXIMUM,
    TRANSFER_BYTES_MAXIMUM,
    TRANSFER_BYTES_PER_PEER_MAXIMUM,
    TRANSFER_SILENCE_US,
    TRANSFERS_MAXIMUM,
)
from tests.formats.wire import strategies


def body_of(size: int) -> bytes:
    return bytes(number * 7 % 251 for number in range(size))


def cut(body: bytes, part_bytes: int) -> list[Part]:
    outgoing = OutgoingParts(7, body, part_bytes)
    return [outgoing.part(number) for number in range(outgoing.count)]


def join(parts: list[Part]) -> IncomingParts:
    incoming = IncomingParts(parts[0], now_us=0)
    for part in parts:
        incoming.add(part, now_us=0)
    return incoming


@given(st.binary(min_size=1, max_size=200), st.integers(1, 210), st.data())
def test_parts_in_any_order_and_number_join_to_the_body(
    body: bytes, part_bytes: int, data: st.DataObject
):
    """Parts in any order, with repetitions, give the original body."""
    parts = cut(body, part_bytes)
    again = data.draw(st.lists(st.sampled_from(parts), max_size=5))
    incoming = join(data.draw(st.permutations(parts + again)))
    assert incoming.complete
    assert incoming.body() == body
    assert incoming.arrived == (1 << len(parts)) - 1


@given(st.lists(st.integers(0, 199), min_size=1, unique=True))
def test_received_parts_are_reported(numbers: list[int]):
    """The acknowledgement has one bit for each of them."""
    parts = cut(body_of(400), 2)
    receiver = PartReceiver()
    for number in numbers:
        receiver.receive(PROCESS, parts[number], 0)

    (acknowledgement,) = receiver.acknowledgements(PROCESS, [7])
    ((transfer, bits),) = acknowledgement.transfers
    assert transfer == 7
    assert int.from_bytes(bits, "little") == sum(1 << number for number in numbers)


PART_BYTES = BODY_BYTES_MINIMUM - PART_BYTES_OVERHEAD
PROCESS = b"p" * 16
ROUND_TRIP_US = 20_000


def parts_of(sender: PartSender, now_us: int, bytes_maximum: int = NEVER) -> list[Part]:
    """What the sender wants to send now, one for each datagram."""
    return [part for (part,) in cut_runs(zip(sender.take_parts(now_us, bytes_maximum)))]


def carry(bodies: list[bytes], is_lost: Callable[[object], bool]) -> tuple[list[bytes], list[Part]]:
    """Send until all is acknowledged. Returns the messages that arrived, and all parts sent."""
    sender = PartSender(BODY_BYTES_MINIMUM)
    receiver = PartReceiver()
    now_us = 0
    for transfer, body in enumerate(bodies, FIRST_TRANSFER):
        sender.add(transfer, body, now_us)
    arrived = []
    sent = []
    while sender:
        parts = parts_of(sender, now_us)
        sent += parts
        parts = [part for part in parts if not is_lost(part)]
        runs = join_runs([(part,) for part in parts])
        arrived += filter(None, [receiver.receive(PROCESS, run, now_us) for (run,) in runs])
        now_us += ROUND_TRIP_US
        transfers = dict.fromkeys(part.transfer for part in parts)
        for acknowledgement in receiver.acknowledgements(PROCESS, transfers):
            assert len(encode_message(acknowledgement)) <= BODY_BYTES_MINIMUM
            if not is_lost(acknowledgement):
                sender.acknowledge(acknowledgement, now_us)
    assert (sender.size_bytes, sender.unsent_bytes, sender.path.in_flight_bytes) == (0, 0, 0)
    assert sender.next_deadline_us() == NEVER
    return arrived, sent


@pytest.mark.parametrize("seed", range(12))
def test_messages_arrive_once_although_datagrams_are_lost(seed: int):
    """A tenth of all parts and acknowledgements is lost."""
    random = Random(seed)
    bodies = [random.randbytes(random.choice([1, 2_000, 20_000, 200_000])) for _ in range(12)]
    arrived, _ = carry(bodies, lambda _: random.random() < 0.1)
    assert sorted(arrived) == sorted(bodies)


def test_only_lost_parts_are_sent_again():
    """This holds also with hundreds of gaps."""
    lost: list[object] = []

    def is_lost(one: object) -> bool:
        if isinstance(one, Part) and one.number % 5 == 1 and one not in lost:
            lost.append(one)
            return True
        return False

    _, sent = carry([bytes(1_000 * PART_BYTES)], is_lost)
    assert (len(sent), len(lost)) == (1_200, 200)


@pytest.mark.parametrize(
    ("round_trip_us", "wait_us", "is_outage"),
    [(1_000, 200_000, False), (600_000, 2_000_000, False), (1_000, 4_000_000, True)],
    ids=["busy receiver", "slow link", "outage"],
)
def test_the_duration_of_a_transfer_leaves_out_only_outages(
    round_trip_us: int, wait_us: int, is_outage: bool
):
    """The first part is acknowledged after a round trip, and the second after a further wait."""
    sender = PartSender(BODY_BYTES_MINIMUM)
    message = sender.add(FIRST_TRANSFER, bytes(2 * PART_BYTES), 1)
    assert len(parts_of(sender, 1)) == 2

    now_us = 1 + round_trip_us
    sender.acknowledge(PartsArrived((ArrivedParts(FIRST_TRANSFER, b"\x01"),)), now_us)
    counted_us = sender.path.timeout_us if is_outage else wait_us
    sender.acknowledge(PartsArrived((ArrivedParts(FIRST_TRANSFER, b"\x03"),)), now_us + wait_us)

    assert message.duration_us == round_trip_us + counted_us


def test_a_short_message_does_not_wait_for_a_long_one():
    """It arrives first, although it was added later."""
    arrived, _ = carry([bytes(500_000), bytes(3_000)], lambda _: False)
    assert list(map(len, arrived)) == [3_000, 500_000]


def test_short_messages_get_half_of_the_bytes_beside_a_long_one():
    """Neither kind can stop the other, although a run of the long one is much larger."""
    _, sent = carry([bytes(600_000), *[bytes(3_000)] * 200], lambda _: False)
    long_bytes = sum(len(part.data) for part in sent[:600] if part.transfer == FIRST_TRANSFER)
    assert 0.35 < long_bytes / sum(len(part.data) for part in sent[:600]) < 0.65


def test_a_window_of_parts_is_one_run_and_one_record():
    """The work does not grow with the number of datagrams."""
    sender = PartSender(BODY_BYTES_MINIMUM)
    sender.add(FIRST_TRANSFER, bytes(500_000), 0)
    (run,) = sender.take_parts(0)
    assert isinstance(run, Run) and len(run.message.data) == sender.path.in_flight_bytes > 20_000


@given(st.sets(st.integers(0, 70)))
def test_the_ranges_of_bits_have_all_of_them_and_do_not_touch(numbers: set[int]):
    """They are in order."""
    ranges = list(ranges_in(sum(1 << number for number in numbers)))
    assert [number for one in ranges for number in one] == sorted(numbers)
    assert all(one.stop not in numbers for one in ranges)


def test_a_larger_size_is_used_only_for_messages_that_have_not_begun():
    """A running one continues."""
    sender = PartSender(BODY_BYTES_MINIMUM)
    sender.add(FIRST_TRANSFER, bytes(4 * PART_BYTES), 0)
    sender.take_parts(0, 1)
    sender.add(FIRST_TRANSFER + 1, bytes(1_400), 0)
    assert sender.resize(1_400, lambda: 0, 0) == {}
    sizes = [len(part.data) for part in parts_of(sender, 0)]
    assert sizes == [*[PART_BYTES] * 3, 1_400 - PART_BYTES_OVERHEAD, PART_BYTES_OVERHEAD]


@pytest.mark.parametrize(("sent_bytes", "earlier_copies"), [(2_000, 0), (9_000, 1)])
def test_after_a_shrink_a_message_is_sent_again_and_its_copies_are_counted(
    sent_bytes: int, earlier_copies: int
):
    """The large parts may still arrive, but they make a copy only if all of them were sent."""
    sender = PartSender(1_400)
    receiver = PartReceiver()
    body = body_of(9_000)
    message = sender.add(FIRST_TRANSFER, body, 0)
    large = sender.take_parts(0, sent_bytes)
    renumbered = sender.resize(BODY_BYTES_MINIMUM, lambda: FIRST_TRANSFER + 1, 1)
    assert renumbered == {FIRST_TRANSFER: FIRST_TRANSFER + 1}
    assert (message.copies, sender.path.in_flight_bytes) == (earlier_copies, 0)
    small = parts_of(sender, 1)
    assert max(len(encode_message(part)) for part in small) <= BODY_BYTES_MINIMUM
    arrived = list(filter(None, [receiver.receive(PROCESS, one, 2) for one in large + small]))
    assert arrived == [body] * message.copies == [body] * (earlier_copies + 1)
    for transfer in (FIRST_TRANSFER, FIRST_TRANSFER + 1):
        assert not message.has_ended
        for acknowledgement in receiver.acknowledgements(PROCESS, [transfer]):
            sender.acknowledge(acknowledgement, ROUND_TRIP_US)
    assert sender.take_ended() == [message]
    assert (sender.size_bytes, sender.unsent_bytes, sender.path.in_flight_bytes) == (0, 0, 0)


def test_parts_that_were_never_sent_cannot_be_acknowledged():
    """They are still sent."""
    sender = PartSender(BODY_BYTES_MINIMUM)
    message = sender.add(FIRST_TRANSFER, bytes(4 * PART_BYTES), 0)
    sender.take_parts(0, 2 * PART_BYTES)
    sender.acknowledge(PartsArrived((ArrivedParts(FIRST_TRANSFER, b"\xff"),)), ROUND_TRIP_US)
    assert not message.has_ended
    assert [part.number for part in parts_of(sender, ROUND_TRIP_US)] == [2, 3]


def test_a_cancelled_message_leaves_the_window_to_the_next_one():
    """None of its parts is sent afterwards."""
    sender = PartSender(BODY_BYTES_MINIMUM)
    first = sender.add(FIRST_TRANSFER, bytes(500_000), 0)
    sender.add(FIRST_TRANSFER + 1, bytes(500_000), 0)
    window = len(parts_of(sender, 0))
    sender.cancel(first)
    assert [part.transfer for part in parts_of(sender, 0)] == [FIRST_TRANSFER + 1] * window


def test_a_message_that_the_receiver_does_not_take_ends_although_others_arrive():
    """A receiver without room for a message never acknowledges its parts."""
    sender = PartSender(BODY_BYTES_MINIMUM)
    receiver = PartReceiver()
    ignored = sender.add(FIRST_TRANSFER, bytes(2 * PART_BYTES), 0)
    times_us = range(0, 2 * TRANSFER_SILENCE_US, 5 * ROUND_TRIP_US)
    for transfer, now_us in enumerate(times_us, FIRST_TRANSFER + 1):
        other = sender.add(transfer, bytes(PART_BYTES), now_us)
        parts = [part for part in parts_of(sender, now_us) if part.transfer != FIRST_TRANSFER]
        for part in parts:
            receiver.receive(PROCESS, part, now_us)
        for one in receiver.acknowledgements(PROCESS, {part.transfer for part in parts}):
            sender.acknowledge(one, now_us + ROUND_TRIP_US)
        assert other.is_complete

    assert ignored.has_ended and not ignored.is_complete
    assert not sender


def test_on_loopback_the_parts_in_flight_fit_into_the_usual_socket_buffer():
    """It has 212,992 bytes."""
    sender = PartSender(59_900)
    sender.add(FIRST_TRANSFER, bytes(MESSAGE_BYTES_MAXIMUM), 0)
    assert 120_000 < sum(len(part.data) for part in parts_of(sender, 0)) < 200_000


@pytest.mark.parametrize("buffer_bytes", [212_992, 8_000_000])
def test_on_loopback_more_is_in_flight_only_if_the_socket_buffer_takes_it(buffer_bytes: int):
    """A large buffer needs few round trips, and a small one loses little."""
    sender = PartSender(59_900)
    receiver = PartReceiver()
    body = bytes(1_000_000)
    now_us = rounds = lost_bytes = 0
    for transfer in range(FIRST_TRANSFER, FIRST_TRANSFER + 100):
        sender.add(transfer, body, now_us)
        while sender:
            parts = parts_of(sender, now_us)
            for part in parts[: buffer_bytes // 59_900]:
                receiver.receive(PROCESS, part, now_us)
            lost_bytes += sum(len(part.data) for part in parts[buffer_bytes // 59_900 :])
            now_us += 500
            rounds += 1
            for acknowledgement in receiver.acknowledgements(PROCESS, [transfer]):
                sender.acknowledge(acknowledgement, now_us)
    assert lost_bytes < 0.02 * 100 * len(body)
    assert rounds < (1_000 if buffer_bytes < len(body) else 200)


def test_the_memory_for_incomplete_messages_is_limited_for_each_sender_and_in_all():
    """Messages beyond the limits wait, until others are complete or silent for long."""
    receiver = PartReceiver()
    size = 1 << 20
    first = OutgoingParts(FIRST_TRANSFER, bytes(size), PART_BYTES).part(0)
    for transfer in range(FIRST_TRANSFER, FIRST_TRANSFER + 100):
        receiver.receive(PROCESS, first._replace(transfer=transfer), 0)
    assert receiver.size_bytes == TRANSFER_BYTES_PER_PEER_MAXIMUM
    for number in range(1_000):
        receiver.receive(b"%d" % number, first, 1)
    assert receiver.size_bytes == TRANSFER_BYTES_MAXIMUM
    assert (PROCESS, FIRST_TRANSFER) in receiver
    assert receiver.acknowledgements(b"999", [FIRST_TRANSFER]) == []
    receiver.receive(b"999", first, 1 + TRANSFER_SILENCE_US)
    assert receiver.size_bytes == size


def test_acknowledgements_of_many_transfers_fit_into_datagrams():
    """Each transfer is in one of them."""
    receiver = PartReceiver()
    for size, transfers in ((2_000, range(200)), (MESSAGE_BYTES_MAXIMUM, range(200, 210))):
        for transfer in transfers:
            message = OutgoingParts(FIRST_TRANSFER + transfer, bytes(size), PART_BYTES)
            receiver.receive(PROCESS, message.part(message.count - 1), 0)
    transfers = range(FIRST_TRANSFER, FIRST_TRANSFER + 210)
    encoded = map(encode_message, receiver.acknowledgements(PROCESS, transfers))
    fitting = [decode_answer(one) for one in encoded if len(one) <= BODY_BYTES_MINIMUM]
    assert sum(len(one.transfers) for one in fitting) == 210


def test_the_largest_message_in_the_smallest_datagrams():
    """A message of maximum size needs at most PARTS_MAXIMUM parts, and each fits a datagram."""
    parts = cut(bytes(MESSAGE_BYTES_MAXIMUM), BODY_BYTES_MINIMUM - PART_BYTES_OVERHEAD)
    assert len(parts) <= PARTS_MAXIMUM
    parts = [part._replace(transfer=2 * FIRST_TRANSFER - 1) for part in parts]
    assert all(len(encode_message(part)) <= BODY_BYTES_MINIMUM for part in parts[-2:])
    assert decode_answer(encode_message(parts[-1])) == parts[-1]


@given(strategies.parts, st.lists(strategies.parts, max_size=4))
def test_any_parts_fit_together_or_are_refused(first: Part, others: list[Part]):
    """Parts that contradict themselves or each other raise only DecodeError."""
    try:
        incoming = join([first, *others])
    except DecodeError:
        return
    if incoming.complete:
        assert len(incoming.body()) == first.total_bytes
    assert 0 < incoming.arrived < 1 << first.count


FIRST = Part(7, 0, 3, 25, bytes(10))
CONTRADICTIONS = {
    "another transfer": Part(8, 1, 3, 25, bytes(10)),
    "another count": Part(7, 1, 4, 25, bytes(10)),
    "another total": Part(7, 1, 3, 24, bytes(10)),
    "too short": Part(7, 1, 3, 25, bytes(9)),
    "too long": Part(7, 1, 3, 25, bytes(11)),
    "last too short": Part(7, 2, 3, 25, bytes(4)),
    "last too long": Part(7, 2, 3, 25, bytes(6)),
    "a run of other sizes": Run(Part(7, 1, 3, 25, bytes(15)), 8),
    "a run beyond the end": Run(Part(7, 2, 3, 25, bytes(15)), 10),
}


@pytest.mark.parametrize("part", CONTRADICTIONS.values(), ids=CONTRADICTIONS.keys())
def test_contradicting_parts_are_refused_and_change_nothing(part: Part):
    """A part that contradicts the first one is rejected. The transfer continues."""
    incoming = IncomingParts(FIRST, now_us=0)
    with pytest.raises(DecodeError):
        incoming.add(part, now_us=0)
    assert incoming.arrived == 0b1
    incoming.add(Part(7, 2, 3, 25, bytes(5)), now_us=0)
    incoming.add(Part(7, 1, 3, 25, bytes(10)), now_us=0)
    assert incoming.body() == bytes(25)


@pytest.mark.parametrize(
    "part",
    [
        Part(7, 0, 3, 25, b""),
        Part(7, 0, 3, 25, bytes(5)),
        Part(7, 0, 3, 25, bytes(13)),
        Part(7, 2, 3, 25, bytes(4)),
        Part(7, 2, 3, 25, bytes(25)),
        Part(7, 0, 1, 25, bytes(24)),
        Part(7, 0, 1, 25, bytes(26)),
    ],
    ids=repr,
)
def test_a_first_part_that_contradicts_itself_is_refused(part: Part):
    """The count, total size and data size of a part must be consistent."""
    with pytest.raises(DecodeError):
        IncomingParts(part, now_us=0)


def test_a_limited_number_of_complete_transfers_is_remembered():
    """A repeated part of the oldest one starts a new transfer."""
    receiver = PartReceiver()
    parts = [OutgoingParts(number, b"x", 1).part(0) for number in range(TRANSFERS_MAXIMUM + 1)]
    assert all(receiver.receive(b"p", part, 0) == b"x" for part in parts)
    assert receiver.receive(b"p", parts[1], 0) is None
    assert receiver.receive(b"p", parts[0], 0) == b"x"
