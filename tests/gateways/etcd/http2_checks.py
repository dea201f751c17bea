"""Random HTTP/2 input and the checks for it, for Hypothesis and for the fuzzer."""

from contextlib import suppress

import hpack
from hypothesis import strategies as st

from raftudp.gateways.etcd.transport.http2.compression import Decoder, encode
from raftudp.gateways.etcd.transport.http2.connection import Http2Connection
from raftudp.gateways.etcd.transport.http2.frames import ProtocolViolation
from raftudp.gateways.etcd.transport.http2.stream import Stream
from tests.gateways.etcd import raw_http2 as raw
from tests.gateways.etcd.http2_cases import CONNECTION_ERRORS, MALFORMED, STREAM_ERRORS, VALID

OK = encode([(b":status", b"200")])


class Echo:
    """A server that sends each body back. It reads on only when all is sent."""

    def __init__(self, streams_maximum: int = 100, head_bytes_maximum: int = 16_384) -> None:
        self.http2 = Http2Connection(streams_maximum, head_bytes_maximum)
        self._known: set[Stream] = set()

    def exchange(self, data: bytes, now_s: float = 0.0) -> bytes:
        http2 = self.http2
        output = b""
        http2.receive(data)
        while http2.has_frames:
            http2.parse(now_s)
        http2.answer_ping()
        while True:
            changed = http2.take_changed()
            for stream in changed:
                self._serve(stream)
            part = http2.sender.take()
            output += part
            if not (part or changed):
                return output

    def _serve(self, stream: Stream) -> None:
        if stream not in self._known:
            self._known.add(stream)
            self.http2.send_headers(stream, OK)
        if stream.received and not stream.unsent_bytes:
            body = bytes(stream.received)
            stream.received.clear()
            self.http2.send_data(stream, [body[:3], b"", body[3:]], len(body))
            self.http2.acknowledge(stream)
        if stream.has_all and not (stream.received or stream.unsent_bytes):
            self.http2.end(stream)


def check_frames(data: bytes) -> None:
    """Nothing is raised, and the server's frames are whole, in order, and end with an error."""
    server = Echo(4, 1_024)
    cut = sum(data[-1:])
    output = server.exchange(raw.PREFACE + raw.settings() + data[:cut]) + server.exchange(
        data[cut:]
    )
    begun = set()
    ended = set()
    was_reset = set()
    kind = None
    while output:
        assert kind != raw.GOAWAY, "it is the last frame"
        length = int.from_bytes(output[:3])
        kind = output[3]
        flags = output[4]
        stream = int.from_bytes(output[5:9])
        assert length <= min(raw.FRAME_BYTES, len(output) - 9) and stream not in was_reset
        if kind in (raw.HEADERS, raw.DATA):
            assert stream % 2 and stream not in ended and (kind == raw.DATA) == (stream in begun)
            begun.add(stream)
            ended |= {stream} if flags & raw.END_STREAM else set()
        elif kind == raw.RST_STREAM:
            was_reset.add(stream)
        output = output[9 + length :]
    streams = server.http2.streams
    assert (kind == raw.GOAWAY) == server.http2.is_closed and not (streams.keys() & ended)
    assert not (streams and server.http2.is_closed) and len(streams) <= 16


def check_blocks(data: bytes) -> None:
    """The decoder agrees with that of `hpack`, also about the table after each block."""
    own = Decoder()
    other = hpack.Decoder(2**30)
    for block in data.split(b"\xff\0\xff"):
        wanted = None
        with suppress(hpack.HPACKError):
            wanted = [tuple(field) for field in other.decode(block, raw=True)]
        try:
            assert own.decode(block) == wanted
        except ProtocolViolation:
            assert wanted is None or has_a_padded_number(block)
            return


def has_a_padded_number(block: bytes) -> bool:
    """A decoder may limit the length of a number (RFC 7541, 5.1), and ours takes fewer bytes."""
    return b"\x80\x80\0" in block


CASES = [*VALID.values(), *MALFORMED.values(), *(frames for frames, _ in STREAM_ERRORS.values())]
CASES += [frames for cases in CONNECTION_ERRORS.values() for frames in cases.values()]
STREAMS = st.sampled_from([1, 3, 5, 7])
FRAMES = st.one_of(
    st.builds(raw.request, STREAMS),
    st.builds(raw.headers, STREAMS),
    st.builds(raw.reset, STREAMS),
    st.builds(raw.frame, st.just(raw.DATA), st.integers(0, 1), STREAMS, st.binary(max_size=20)),
    st.builds(raw.window_update, st.just(0) | STREAMS, st.integers(0, 9)),
    st.builds(raw.settings, st.tuples(st.integers(1, 6), st.integers(0, 9))),
    st.builds(raw.frame, st.integers(0, 10), st.integers(0, 255), STREAMS, st.binary(max_size=9)),
    st.sampled_from([case for case in CASES if len(case) < 1_000]),
)
CONNECTIONS = st.lists(FRAMES, max_size=8).map(b"".join)
TEXTS = st.sampled_from([b"", b"a", b":path", b"te", b"x" * 130, b"e" * 1_400]) | st.binary()


@st.composite
def blocks(draw: st.DrawFn) -> bytes:
    """Valid blocks of one connection, with the separator of `check_blocks`."""
    encoder = hpack.Encoder()
    found = []
    for fields in draw(st.lists(st.lists(st.tuples(TEXTS, TEXTS, st.booleans()), max_size=5))):
        if draw(st.booleans()):
            encoder.header_table_size = draw(st.sampled_from([0, 40, 200, 4_096]))
        found.append(encoder.encode(fields, huffman=draw(st.booleans())))
    return b"\xff\0\xff".join(found)
