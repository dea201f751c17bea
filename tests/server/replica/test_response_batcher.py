"""Results are grouped by client, and fit into datagrams."""

from raftudp.core.store.commands import Outcome
from raftudp.core.store.keys.records import NUMBERS
from raftudp.formats.wire.client_messages import (
    GetResult,
    LeaderHint,
    LongGetResult,
    ReadAnswer,
    RefusalReason,
    RequestRefused,
    WriteAnswer,
    WriteRefused,
    WriteResult,
)
from raftudp.formats.wire.codec import encode_message
from raftudp.limits import COMMANDS_PER_REQUEST_MAXIMUM, INTEGER_MAXIMUM
from raftudp.server.replica.received import Origin
from raftudp.server.replica.response_batcher import ResponseBatcher

ONE, OTHER = (Origin(("10.0.0.9", port), b"p" * 16) for port in (1, 2))
CLIENT = b"c" * 16
LEADER = LeaderHint("a" * 63, "h" * 253 + ":65535")
BODY_BYTES = 944


def test_answers_fit_into_datagrams() -> None:
    """With any results, and with the longest numbers and names. No result is lost."""
    responses = ResponseBatcher(lambda _: BODY_BYTES)
    numbers = range(INTEGER_MAXIMUM - 200, INTEGER_MAXIMUM)
    for number in numbers:
        result = WriteResult(number, Outcome.INVALID, INTEGER_MAXIMUM)
        responses.add_written(ONE, CLIENT, result)
        responses.add_value(ONE, INTEGER_MAXIMUM, GetResult(number, b"v" * 20, INTEGER_MAXIMUM))
        responses.add_write_refused(ONE, CLIENT, INTEGER_MAXIMUM, RefusalReason.INVALID, number)
        responses.add_refused(ONE, RefusalReason.INVALID, number)
    answers = [answer for _, answer in responses.take_answers(LEADER)]
    assert max(len(encode_message(answer)) for answer in answers) <= BODY_BYTES
    written = [r.sequence for one in answers if isinstance(one, WriteAnswer) for r in one.results]
    gotten = [r.request for one in answers if isinstance(one, ReadAnswer) for r in one.results]
    kept = [n for one in answers if isinstance(one, WriteRefused) for n in one.sequences]
    refused = [n for one in answers if isinstance(one, RequestRefused) for n in one.requests]
    assert written == gotten == kept == refused == list(numbers)


def test_answers_with_long_get_results_fit_into_datagrams() -> None:
    responses = ResponseBatcher(lambda _: BODY_BYTES)
    result = LongGetResult(INTEGER_MAXIMUM, b"v" * 20, INTEGER_MAXIMUM, bytes(NUMBERS.size))
    for _ in range(50):
        responses.add_value(ONE, INTEGER_MAXIMUM, result)

    answers = [answer for _, answer in responses.take_answers(LEADER)]

    assert max(len(encode_message(answer)) for answer in answers) <= BODY_BYTES
    assert sum(len(one.results) for one in answers if isinstance(one, ReadAnswer)) == 50


def test_answers_have_a_limited_number_of_results() -> None:
    """Decoders have this limit for datagrams of any size."""
    responses = ResponseBatcher(lambda _: 60_000)
    for number in range(COMMANDS_PER_REQUEST_MAXIMUM + 1):
        responses.add_written(ONE, CLIENT, WriteResult(number, Outcome.DONE, 1))
    sizes = [
        len(one.results)
        for _, one in responses.take_answers(LEADER)
        if isinstance(one, WriteAnswer)
    ]
    assert sizes == [COMMANDS_PER_REQUEST_MAXIMUM, 1]


def test_each_origin_has_its_own_answer() -> None:
    """Results never go to another client, and are returned once."""
    responses = ResponseBatcher(lambda _: BODY_BYTES)
    responses.add_written(ONE, CLIENT, WriteResult(1, Outcome.DONE, 1))
    responses.add_written(OTHER, CLIENT, WriteResult(2, Outcome.DONE, 2))
    assert {origin for origin, _ in responses.take_answers(LEADER)} == {ONE, OTHER}
    assert responses.take_answers(LEADER) == []


def test_large_results_share_answers_only_with_each_other() -> None:
    """They are sent in parts, and don't delay the small ones."""
    responses = ResponseBatcher(lambda _: BODY_BYTES)
    for number, size in enumerate((1, 5_000, 1, 5_000, 60_000, 100_000)):
        responses.add_value(ONE, 1, GetResult(number, bytes(size), 1))
    answers = [one for _, one in responses.take_answers(LEADER) if isinstance(one, ReadAnswer)]
    groups = [[result.request for result in one.results] for one in answers]
    assert groups == [[0, 2], [1, 3], [4], [5]]
