"""The state machine of HTTP/2 without sockets: against the library jh2, and with any bytes."""

import random
from collections import defaultdict
from typing import Any

import hpack
from hypothesis import given
from hypothesis import strategies as st
from jh2 import events
from jh2.connection import H2Connection
from jh2.settings import SettingCodes

from raftudp.gateways.etcd.transport.http2.compression import encode
from raftudp.gateways.etcd.transport.http2.connection import WINDOW_BYTES, Http2Connection
from tests.gateways.etcd import raw_http2 as raw
from tests.gateways.etcd.http2_checks import (
    CONNECTIONS,
    OK,
    TEXTS,
    Echo,
    blocks,
    check_blocks,
    check_frames,
)

BYTES = random.Random(0).randbytes(200_000)


class Pair:
    """jh2 as the client of an `Echo`. It raises an error if the server exceeds a window."""

    def __init__(self, sizes: list[int]) -> None:
        self.server = Echo()
        self.client: Any = H2Connection()
        self.client.initiate_connection()
        self.unsent: dict[int, bytes] = {}
        self.received: dict[int, bytes] = defaultdict(bytes)
        self.ended: set[int] = set()
        self._now_s = 0.0
        self.deliver()
        self.set_window(raw.DEFAULT_WINDOW)
        for number, size in enumerate(sizes):
            self.client.send_headers(2 * number + 1, raw.PUT)
            self.unsent[2 * number + 1] = BYTES[number : number + size]

    def deliver(self, cut: int = 0) -> None:
        data = self.client.data_to_send()
        self._now_s += 1
        for part in (data[:cut], data[cut:]):
            for event in self.client.receive_data(self.server.exchange(part, self._now_s)):
                assert not isinstance(event, events.ConnectionTerminated | events.StreamReset)
                if isinstance(event, events.DataReceived):
                    self.received[event.stream_id] += event.data
                elif isinstance(event, events.StreamEnded):
                    self.ended.add(event.stream_id)

    def set_window(self, size: int) -> None:
        self.client.update_settings({SettingCodes.INITIAL_WINDOW_SIZE: size})
        self.deliver()

    def send(self, stream: int, size: int) -> None:
        while (data := self.unsent.get(stream)) is not None:
            room = min(size, self.client.local_flow_control_window(stream), raw.FRAME_BYTES)
            if data and room <= 0:
                return
            self.client.send_data(stream, data[:room], end_stream=len(data) <= room)
            self.unsent[stream] = data[room:]
            size -= room
            if len(data) <= room:
                del self.unsent[stream]


SIZES = st.sampled_from([1, 9, 16_383, 16_384, 16_385, 65_535, 65_536]) | st.integers(1, 150_000)
STEPS = st.tuples(
    st.sampled_from(["send", "send", "deliver", "widen", "widen all", "settings", "reset"]),
    st.integers(0, 3),
    SIZES,
)


@given(st.lists(st.just(0) | SIZES, min_size=1, max_size=4), st.lists(STEPS, max_size=30))
def test_all_bytes_arrive_within_the_windows(
    sizes: list[int], steps: list[tuple[str, int, int]]
) -> None:
    """In both directions, however the client changes its windows and cancels other streams."""
    pair = Pair(sizes)
    wanted = dict(pair.unsent)
    for kind, number, size in steps:
        stream = 2 * (number % len(sizes)) + 1
        if kind == "deliver":
            pair.deliver(size % 50)
        elif kind == "settings":
            pair.set_window(size - 1)
        elif kind == "widen all":
            pair.client.increment_flow_control_window(size)
        elif stream in pair.ended or stream not in wanted:
            continue
        elif kind == "send":
            pair.send(stream, size)
        elif kind == "widen":
            pair.client.increment_flow_control_window(size, stream)
        else:
            pair.client.reset_stream(stream)
            pair.unsent.pop(stream, None)
            del wanted[stream]
    pair.client.increment_flow_control_window(4 * len(BYTES))
    pair.set_window(len(BYTES))
    for _ in range(10):
        for stream in wanted:
            pair.send(stream, len(BYTES))
        pair.deliver()
    assert {stream: pair.received[stream] for stream in wanted} == wanted
    assert pair.ended >= wanted.keys() and not pair.server.http2.streams


def started(streams_maximum: int) -> Http2Connection:
    http2 = Http2Connection(streams_maximum, 16_384)
    feed(http2, raw.PREFACE, raw.settings(), raw.frame(raw.SETTINGS, raw.ACK, 0))
    return http2


def feed(http2: Http2Connection, *frames: bytes) -> bytes:
    http2.receive(b"".join(frames))
    while http2.has_frames:
        http2.parse(0.0)
    return http2.sender.take()


def test_what_was_read_is_given_back_while_other_streams_wait() -> None:
    """They must not use up the window before the client learns of that part."""
    http2 = started(100)
    data = bytes(16_000)
    for stream in range(1, 2 * (WINDOW_BYTES // (4 * len(data))), 2):
        output = feed(http2, raw.headers(stream), 4 * raw.frame(raw.DATA, 0, stream, data))
        if stream == 1:
            http2.acknowledge(http2.streams[1], 0)
    assert output == raw.window_update(0, 4 * len(data))


def test_a_reset_for_each_of_thousands_of_lasting_streams_is_no_flood() -> None:
    """Go's client sends them when the server has ended all its watches."""
    http2 = started(1_024)
    streams = range(1, 10_000, 2)
    http2.allow_streams(len(streams))
    feed(http2, *map(raw.headers, streams))
    for stream in http2.take_changed():
        http2.end(stream, OK)
    feed(http2, *map(raw.reset, streams))
    assert not http2.is_closed


# -- any bytes. tests/suites/fuzz/targets.py runs the same checks with atheris ---------------------


@given(CONNECTIONS)
def test_any_frames_get_a_valid_reaction(data: bytes) -> None:
    """An error of the client ends its stream or its connection."""
    check_frames(data)


@given(blocks(), st.binary(max_size=8))
def test_the_decoder_of_headers_agrees_with_a_library(valid: bytes, rest: bytes) -> None:
    """For valid blocks and for others."""
    check_blocks(valid + rest)


@given(st.lists(st.tuples(TEXTS, TEXTS)))
def test_a_library_decodes_our_headers(fields: list[tuple[bytes, bytes]]) -> None:
    """Also with a table of no bytes."""
    decoder = hpack.Decoder(2**30)
    decoder.header_table_size = 0
    assert [tuple(field) for field in decoder.decode(encode(fields), raw=True)] == fields
