"""A client of HTTP/2 that sends any frames, and checks each frame of the gateway (RFC 9113).

It shares no code with the gateway's HTTP/2. It opens no window by itself.
"""

import json
import socket
from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from enum import IntEnum
from typing import Any

from jh2.hpack import Decoder

from raftudp.gateways.etcd.etcd_settings import EtcdSettings
from raftudp.gateways.etcd.loading import etcd_api
from raftudp.gateways.etcd.protocol.messages import pb
from tests.gateways.http.world import ADMINISTRATOR_TOKEN, GatewayWorld, Served

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
DATA, HEADERS, PRIORITY, RST_STREAM, SETTINGS = range(5)
PUSH_PROMISE, PING, GOAWAY, WINDOW_UPDATE, CONTINUATION = range(5, 10)
END_STREAM = ACK = 1
END_HEADERS = 4
PADDED = 8
HAS_PRIORITY = 32
TABLE_SIZE, ENABLE_PUSH, MAX_STREAMS, INITIAL_WINDOW, MAX_FRAME, MAX_HEADER_LIST = range(1, 7)
DEFAULT_WINDOW = 65_535
LARGEST_WINDOW = 2**31 - 1
FRAME_BYTES = 16_384
Fields = Iterable[tuple[str, str]]


class Error(IntEnum):
    """The codes of section 7."""

    NONE = 0
    PROTOCOL = 1
    INTERNAL = 2
    FLOW_CONTROL = 3
    SETTINGS_TIMEOUT = 4
    STREAM_CLOSED = 5
    FRAME_SIZE = 6
    REFUSED_STREAM = 7
    CANCEL = 8
    COMPRESSION = 9
    CONNECT = 10
    ENHANCE_YOUR_CALM = 11


def frame(kind: int, flags: int, stream: int, body: bytes = b"") -> bytes:
    return len(body).to_bytes(3) + bytes([kind, flags]) + stream.to_bytes(4) + body


def settings(*pairs: tuple[int, int]) -> bytes:
    return frame(SETTINGS, 0, 0, b"".join(n.to_bytes(2) + value.to_bytes(4) for n, value in pairs))


def window_update(stream: int, count: int) -> bytes:
    return frame(WINDOW_UPDATE, 0, stream, count.to_bytes(4))


def reset(stream: int, code: int = Error.CANCEL) -> bytes:
    return frame(RST_STREAM, 0, stream, code.to_bytes(4))


def goaway(code: int = Error.NONE) -> bytes:
    return frame(GOAWAY, 0, 0, bytes(4) + code.to_bytes(4))


def integer(value: int, bits: int, first: int = 0) -> bytes:
    """RFC 7541, 5.1."""
    limit = 2**bits - 1
    if value < limit:
        return bytes([first | value])
    result = [first | limit]
    value -= limit
    while value >= 128:
        result.append(value % 128 + 128)
        value //= 128
    return bytes([*result, value])


def string(text: str) -> bytes:
    return integer(len(text), 7) + text.encode("latin-1")


def block(fields: Fields, first: bytes = b"\0") -> bytes:
    """Literal fields. The first byte of each says whether it enters the table."""
    return b"".join(first + string(name) + string(value) for name, value in fields)


def grpc_fields(
    name: str = "KV/Range", changes: Mapping[str, str | None] | None = None
) -> list[tuple[str, str]]:
    """The headers of a call. A change to None leaves one out."""
    fields = {":method": "POST", ":scheme": "http", ":path": f"/etcdserverpb.{name}"}
    fields |= {":authority": "localhost", "content-type": "application/grpc", "te": "trailers"}
    changed = fields | {"token": ADMINISTRATOR_TOKEN, **(changes or {})}
    return [(name, value) for name, value in changed.items() if value is not None]


def json_fields(
    request: str, changes: Mapping[str, str | None] | None = None
) -> list[tuple[str, str]]:
    method, path = request.split()
    fields = {":method": method, ":path": path, "content-type": None, "te": None, "token": None}
    return grpc_fields("", {**fields, "authorization": ADMINISTRATOR_TOKEN, **(changes or {})})


def headers(stream: int, fields: Fields | None = None, flags: int = 0) -> bytes:
    fields = grpc_fields() if fields is None else fields
    return frame(HEADERS, END_HEADERS | flags, stream, block(fields))


def prefixed(data: bytes, flag: int = 0) -> bytes:
    return bytes([flag]) + len(data).to_bytes(4) + data


def message(request: Any) -> bytes:
    return prefixed(request.SerializeToString())


def put(key: bytes, value: bytes = b"") -> bytes:
    return message(pb.PutRequest(key=key, value=value))


PUT = grpc_fields("KV/Put")
WATCH = grpc_fields("Watch/Watch")
READ = message(pb.RangeRequest(key=b"a"))
CREATE = message(pb.WatchRequest(create_request={"key": b"a"}))


def request(stream: int, fields: Fields | None = None, body: bytes = READ) -> bytes:
    """A whole request. By default it reads a key."""
    return headers(stream, fields) + frame(DATA, END_STREAM, stream, body)


def serve(world: GatewayWorld, **options: Any) -> Served:
    return world.gateway(api=etcd_api(EtcdSettings()), **options)


@dataclass
class Response:
    """What has arrived on one stream."""

    headers: dict[str, str] = field(default_factory=dict)
    trailers: dict[str, str] = field(default_factory=dict)
    body: bytearray = field(default_factory=bytearray)
    is_complete: bool = False
    reset: int | None = None

    @property
    def has_ended(self) -> bool:
        return self.is_complete or self.reset is not None

    @property
    def status(self) -> int | None:
        """That of gRPC."""
        status = (self.trailers or self.headers).get("grpc-status")
        return None if status is None else int(status)

    def messages(self, kind: Any) -> list[Any]:
        """Those that are complete."""
        found = []
        at = 0
        while (end := at + 5 + int.from_bytes(self.body[at + 1 : at + 5])) <= len(self.body):
            assert self.body[at] == 0, "the gateway does not compress"
            found.append(kind.FromString(bytes(self.body[at + 5 : end])))
            at = end
        return found

    def objects(self) -> list[Any]:
        """The complete lines of JSON."""
        return list(map(json.loads, self.body.split(b"\n")[:-1]))


class RawClient:
    """One connection. It reads only while a test waits for it."""

    def __init__(self, world: GatewayWorld, served: Served, start: bytes | None = None) -> None:
        """Without `start`, the two sides exchange and acknowledge their settings."""
        self.world = world
        self.socket = served.new_socket()
        self.socket.setblocking(False)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.responses: dict[int, Response] = defaultdict(Response)
        self.settings: dict[int, int] = {}
        """Those of the gateway."""
        self.acknowledgements = 0
        self.pongs: list[bytes] = []
        self.goaways: list[tuple[int, int]] = []
        """The last stream and the code of each."""
        self.is_closed = False
        self.next_stream = 1
        self.credit: dict[int, int] = defaultdict(int)
        """By stream: the gateway's updates of the window, less what `send_data` has sent."""
        self._granted: dict[int, int] = defaultdict(int)
        """The same for the other direction."""
        self._own = {INITIAL_WINDOW: DEFAULT_WINDOW, MAX_FRAME: FRAME_BYTES}
        self._unacknowledged: deque[dict[int, int]] = deque()
        self._decoder = Decoder()
        self._unparsed = bytearray()
        self._has_settings = False
        self._block: tuple[int, int, bytes] | None = None
        self.send(PREFACE + settings() if start is None else start)
        if start is None:
            self.until(lambda: self.acknowledgements)
            self.send(frame(SETTINGS, ACK, 0))

    def send(self, *frames: bytes) -> None:
        """Send bytes, unless the gateway closes the connection meanwhile."""
        rest = memoryview(b"".join(frames))

        def is_sent() -> bool:
            nonlocal rest
            try:
                rest = rest[self.socket.send(rest) :]
            except BlockingIOError:
                self._read()
            except ConnectionError:
                return True
            return not rest

        self.world.until(is_sent)

    def send_data(self, stream: int, data: bytes, *, ends: bool = True) -> None:
        """Send as the windows allow, until the gateway ends the stream."""
        initial = self.settings.get(INITIAL_WINDOW, DEFAULT_WINDOW)

        def room() -> int:
            return min(initial + self.credit[stream], DEFAULT_WINDOW + self.credit[0], FRAME_BYTES)

        at = 0
        response = self.responses[stream]
        while at < len(data):
            self.until(lambda: room() > 0 or response.has_ended)
            if response.has_ended:
                return
            part = data[at : at + room()]
            at += len(part)
            self.credit[0] -= len(part)
            self.credit[stream] -= len(part)
            self.send(frame(DATA, ends and at == len(data), stream, part))

    def grant(self, stream: int, count: int) -> None:
        """Let the gateway send more."""
        self._granted[stream] += count
        self.send(window_update(stream, count))

    def change(self, setting: int, value: int) -> None:
        """The gateway must keep to the new value from its acknowledgement on."""
        self._unacknowledged.append({setting: value})
        self.send(settings((setting, value)))
        self.until(lambda: not self._unacknowledged)

    def begin(self, fields: Fields | None = None, body: bytes = READ, *, ends: bool = True) -> int:
        stream = self.next_stream
        self.next_stream += 2
        self.send(headers(stream, fields, END_STREAM if ends and not body else 0))
        self.send_data(stream, body, ends=ends)
        return stream

    def response(self, stream: int) -> Response:
        self.until(lambda: self.responses[stream].has_ended)
        return self.responses[stream]

    def call(self, fields: Fields | None = None, body: bytes = READ) -> Response:
        return self.response(self.begin(fields, body))

    def works(self) -> bool:
        """Whether a new call is answered. Its stream is above all that a test names itself."""
        self.next_stream = max(self.next_stream, 100_001)
        return self.call().status == 0 and not self.goaways

    def error(self) -> int | None:
        """Wait for the end of the connection. Returns the code of its last GOAWAY."""
        self.until(lambda: self.is_closed)
        return self.goaways[-1][1] if self.goaways else None

    def until(self, condition: Callable[[], object]) -> None:
        def is_met() -> object:
            self._read()
            assert condition() or not self.is_closed, f"closed after GOAWAY {self.goaways}"
            return condition()

        self.world.until(is_met)

    def _read(self) -> None:
        with suppress(BlockingIOError):
            try:
                data = self.socket.recv(1 << 20)
            except ConnectionError:
                data = b""
            self.is_closed = not data
            self._unparsed += data
        unparsed = self._unparsed
        while (end := 9 + int.from_bytes(unparsed[:3])) <= len(unparsed):
            assert end - 9 <= self._own[MAX_FRAME], "4.2: the frame is too large"
            self._handle(*unparsed[3:5], int.from_bytes(unparsed[5:9]), bytes(unparsed[9:end]))
            del unparsed[:end]

    def _handle(self, kind: int, flags: int, stream: int, body: bytes) -> None:
        assert self._has_settings or (kind, flags) == (SETTINGS, 0), "3.4: SETTINGS come first"
        assert (kind == CONTINUATION) == (self._block is not None), "6.10: a block is contiguous"
        assert kind == WINDOW_UPDATE or (stream == 0) == (kind in (SETTINGS, PING, GOAWAY))
        assert stream == 0 or stream % 2, "5.1.1: the gateway opens no stream"
        if kind == SETTINGS:
            self._handle_settings(flags, body)
        elif kind == PING:
            assert len(body) == 8
            if flags & ACK:
                self.pongs.append(body)
            else:
                self.send(frame(PING, ACK, 0, body))
        elif kind == GOAWAY:
            last = int.from_bytes(body[:4])
            assert all(last <= earlier for earlier, _ in self.goaways), "6.8: it never grows"
            self.goaways.append((last, int.from_bytes(body[4:8])))
        elif kind == WINDOW_UPDATE:
            assert len(body) == 4 and int.from_bytes(body) > 0
            self.credit[stream] += int.from_bytes(body)
            assert DEFAULT_WINDOW + self.credit[stream] <= LARGEST_WINDOW
        elif kind == RST_STREAM:
            assert len(body) == 4
            if self.responses[stream].reset is None:
                self.responses[stream].reset = int.from_bytes(body)
        else:
            self._handle_response(kind, flags, stream, body)

    def _handle_settings(self, flags: int, body: bytes) -> None:
        if flags & ACK:
            assert not body
            self.acknowledgements += 1
            self._own |= self._unacknowledged.popleft() if self._unacknowledged else {}
            return
        self._has_settings = True
        for at in range(0, len(body), 6):
            self.settings[int.from_bytes(body[at : at + 2])] = int.from_bytes(body[at + 2 : at + 6])

    def _handle_response(self, kind: int, flags: int, stream: int, body: bytes) -> None:
        response = self.responses[stream]
        assert not response.has_ended, "5.1: the stream is closed"
        if kind == DATA:
            assert response.headers and not response.trailers, "8.1: the order of frames"
            for one, initial in ((0, DEFAULT_WINDOW), (stream, self._own[INITIAL_WINDOW])):
                self._granted[one] -= len(body)
                assert not body or initial + self._granted[one] >= 0, "6.9.1: beyond the window"
            response.body += body
            response.is_complete = bool(flags & END_STREAM)
            return
        assert kind in (HEADERS, CONTINUATION)
        first_stream, first_flags, start = self._block or (stream, flags, b"")
        assert first_stream == stream
        self._block = stream, first_flags, start + body
        if flags & END_HEADERS:
            self._block = None
            self._handle_block(response, start + body, is_last=bool(first_flags & END_STREAM))

    def _handle_block(self, response: Response, data: bytes, *, is_last: bool) -> None:
        if self._own.pop(TABLE_SIZE, None) == 0:
            assert data.startswith(b"\x20"), "4.3.1: the next block confirms a smaller table"
        pairs = [(n.decode(), v.decode("latin-1")) for n, v in self._decoder.decode(data, raw=True)]
        names = [name for name, _ in pairs]
        assert all(name == name.lower() for name in names), "8.2.1"
        assert not {"connection", "keep-alive", "transfer-encoding", "upgrade"} & set(names), (
            "8.2.2"
        )
        assert not any(name.startswith(":") for name in names[1:]), "8.3"
        assert (names[:1] == [":status"]) == (not response.headers), "8.3.2"
        if response.headers:
            assert is_last, "8.1: trailers end the stream"
            response.trailers = dict(pairs)
        elif not pairs[0][1].startswith("1"):
            response.headers = dict(pairs)
        response.is_complete = is_last
