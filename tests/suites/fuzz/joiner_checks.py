"""What must hold for the joiner of blocks, whatever arrives.

An input is a series of reads. Each has a head, which says who sent it, when, and how large its
datagrams are.
"""

from collections import Counter
from collections.abc import Iterator
from struct import Struct
from typing import NamedTuple

from hypothesis import strategies as st

from raftudp.limits import DATAGRAM_BYTES_MAXIMUM, INCOMPLETE_BLOCKS_MAXIMUM
from raftudp.system.network.blocks import (
    EXPECTED_US,
    INCOMPLETE_US,
    REPORTS_MAXIMUM,
    BlockCutter,
    BlockJoiner,
)

HEAD = Struct("BBBB")
"""The sender, the size of a datagram less 1, the pause before the read, and the read's length."""
PAUSE_UNIT_US = 10_000
PEERS = range(INCOMPLETE_BLOCKS_MAXIMUM + 8)
"""The senders whose fragments are expected. All others are strangers."""
BLOCK = bytes(range(200))
FRAGMENT_BYTES = 20


class Read(NamedTuple):
    """One read from the socket."""

    sender: int
    size_bytes: int
    pause_us: int
    data: bytes


def reads_in(data: bytes) -> Iterator[Read]:
    """The reads of an input. A socket returns no empty read to the joiner."""
    while len(data) > HEAD.size:
        sender, size, pause, length = HEAD.unpack_from(data)
        end = HEAD.size + max(length, 1)
        yield Read(sender, size + 1, pause * PAUSE_UNIT_US, data[HEAD.size : end])
        data = data[end:]


def check_reads(data: bytes) -> None:
    """The joiner invents no bytes, keeps few, reports seldom, and still works afterwards."""
    joiner: BlockJoiner[int] = BlockJoiner()
    for peer in PEERS:
        joiner.expect(peer, bytes([peer]), 0)

    now_us = 0
    reports: Counter[int] = Counter()
    for read in reads_in(data):
        now_us += read.pause_us
        kept_bytes = joiner.incomplete_bytes
        joined = joiner.join(read.data, read.size_bytes, read.sender, now_us)

        returned_bytes = sum(map(len, joined.datagrams))
        assert returned_bytes + joiner.incomplete_bytes <= kept_bytes + len(read.data)
        assert joiner.incomplete_bytes <= INCOMPLETE_BLOCKS_MAXIMUM * DATAGRAM_BYTES_MAXIMUM

        if read.sender not in PEERS or now_us >= EXPECTED_US:
            assert b"".join(joined.datagrams) == read.data
            assert (joined.report_to, joiner.incomplete_bytes) == (None, kept_bytes)
        elif joined.report_to is not None:
            reports[read.sender] += 1
            assert joined.report_to == bytes([read.sender])
            assert reports[read.sender] <= REPORTS_MAXIMUM

    _check_first_block(joiner, now_us)
    joiner.expire(now_us + INCOMPLETE_US)
    assert not joiner.incomplete_bytes


def _check_first_block(joiner: BlockJoiner[int], now_us: int) -> None:
    """The first block after a pause is joined without a report."""
    joiner.expect(0, b"process", now_us)
    fragments = bytes(BlockCutter(FRAGMENT_BYTES).cut(BLOCK))
    assert joiner.join(fragments, FRAGMENT_BYTES, 0, now_us) == ([BLOCK], None)


@st.composite
def valid_reads(draw: st.DrawFn) -> bytes:
    """An input in which one sender's blocks arrive in order, in reads of one or more fragments."""
    sender = draw(st.sampled_from([0, 1, PEERS.stop]))
    size_bytes = draw(st.integers(8, 40))
    cutter = BlockCutter(size_bytes)

    data = b""
    for block in draw(st.lists(st.binary(min_size=41, max_size=120), min_size=1, max_size=4)):
        fragments = bytes(cutter.cut(block))
        read_bytes = size_bytes * draw(st.integers(1, 6))
        for start in range(0, len(fragments), read_bytes):
            read = fragments[start : start + read_bytes]
            data += HEAD.pack(sender, size_bytes - 1, 0, len(read)) + read
    return data
