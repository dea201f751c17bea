"""The parts of the etcd gateway that need no cluster."""

import asyncio
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftudp.client.keys.types import Range
from raftudp.client.session.refusals import not_sent
from raftudp.errors import (
    ClientError,
    NoAnswer,
    NotDone,
    OutcomeUnknown,
    SessionExpired,
    with_reason,
)
from raftudp.gateways.etcd.protocol.failures import etcd_error
from raftudp.gateways.etcd.protocol.key_ranges import covers
from raftudp.gateways.etcd.protocol.messages import pb
from raftudp.gateways.shared.access.rights import KeySet
from raftudp.gateways.shared.key_ranges import in_range
from raftudp.gateways.shared.shared_reads import SharedReads
from tests.gateways.etcd.key_ranges import BOUNDS, KEYS


@given(st.lists(BOUNDS, max_size=4), BOUNDS, BOUNDS)
def test_a_range_is_covered_if_each_of_its_keys_is(
    prefixes: list[bytes], start: bytes, end: bytes
) -> None:
    """Only then. For an empty range, its start decides."""
    keys = [start, *(key for key in KEYS if in_range(key, start, end))]
    is_covered = all(key.startswith(tuple(prefixes)) for key in keys)
    assert covers(KeySet(tuple(prefixes)), start, end) is is_covered


@pytest.mark.parametrize(
    ("error", "text"),
    [
        (OutcomeUnknown("", ""), "request timed out"),
        (SessionExpired("", ""), "request timed out"),
        (ClientError(""), "request timed out"),
        (NoAnswer("", "slow"), "request timed out"),
        (NoAnswer("", "no-leader"), "no leader"),
        (NotDone(""), "no leader"),
        (
            with_reason(NotDone(""), NoAnswer("Perhaps a machine is overloaded", "no-leader")),
            "no leader",
        ),
        (with_reason(NotDone("not done: "), not_sent(5)), "too many requests"),
    ],
)
def test_an_unknown_outcome_is_no_refusal(error: ClientError, text: str) -> None:
    """Clients may repeat a write after a refusal."""
    assert str(etcd_error(error)) == f"etcdserver: {text}"


def test_messages_have_the_numbers_of_etcd() -> None:
    """A comparison keeps an operand of 0, and its end has the number 64."""
    compare = pb.Compare(key=b"a", range_end=b"b", target="MOD", mod_revision=0)
    assert compare.SerializeToString() == b"\x10\x02\x1a\x01a\x30\x00\x82\x04\x01b"


def test_a_read_never_joins_a_request_that_was_sent_before_it_arrived() -> None:
    """Equal reads that arrive together share one, also if one of their callers goes away."""
    sent: list[Range] = []

    class Space:
        answers = asyncio.Event()

        async def range(self, wanted: Range) -> int:
            sent.append(wanted)
            number = len(sent)
            await self.answers.wait()
            return number

    async def read_all() -> list[Any]:
        reads = SharedReads(Space().range)

        def start(key: bytes) -> asyncio.Task[Any]:
            return asyncio.create_task(reads.read(Range(key)))

        gone, *tasks = map(start, (b"a", b"a", b"a", b"b"))
        while not sent:
            await asyncio.sleep(0)
        gone.cancel()
        tasks.append(start(b"a"))
        await asyncio.sleep(0)
        Space.answers.set()
        return await asyncio.gather(*tasks)

    assert asyncio.run(read_all()) == [1, 1, 2, 3]
