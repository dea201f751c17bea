"""Valid and invalid sequences of HTTP/2 frames."""

from tests.gateways.etcd.raw_http2 import (
    ACK,
    CONTINUATION,
    CREATE,
    DATA,
    DEFAULT_WINDOW,
    ENABLE_PUSH,
    END_HEADERS,
    END_STREAM,
    FRAME_BYTES,
    GOAWAY,
    HAS_PRIORITY,
    HEADERS,
    INITIAL_WINDOW,
    LARGEST_WINDOW,
    MAX_FRAME,
    MAX_STREAMS,
    PADDED,
    PING,
    PRIORITY,
    PUSH_PROMISE,
    PUT,
    READ,
    RST_STREAM,
    SETTINGS,
    WATCH,
    WINDOW_UPDATE,
    Error,
    block,
    frame,
    grpc_fields,
    headers,
    integer,
    put,
    request,
    reset,
    settings,
    string,
    window_update,
)

FIELDS = grpc_fields()
BLOCK = block(FIELDS)
OPEN = headers(1)
"""Stream 1 then waits for its request."""
BODY = frame(DATA, END_STREAM, 1, READ)
UNFINISHED = frame(HEADERS, 0, 1, BLOCK)
HALF_CLOSED = request(1, WATCH, CREATE)
"""The client has ended stream 1, and the gateway never does."""
UNKNOWN = 0xEE
RESERVED_BIT = 2**31


def with_block(data: bytes, flags: int = 0) -> bytes:
    return frame(HEADERS, END_HEADERS | flags, 1, data) + BODY


VALID = {
    "4.1 unknown flags": with_block(BLOCK, 0xD2),
    "4.1 the reserved bit": request(RESERVED_BIT + 1),
    "4.2 the largest frame": frame(UNKNOWN, 0, 0, bytes(FRAME_BYTES)) + request(1),
    "5.1 WINDOW_UPDATE when half closed": request(1) + window_update(1, 1),
    "5.1 PRIORITY opens no stream": frame(PRIORITY, 0, 9, bytes(5)) + request(1),
    "5.5 unknown frames": OPEN + frame(UNKNOWN, 255, 1, b"x") + frame(UNKNOWN, 0, 7) + BODY,
    "6.1 padding": OPEN + frame(DATA, END_STREAM | PADDED, 1, b"\xff" + READ + bytes(255)),
    "6.1 padding of no bytes": OPEN + frame(DATA, END_STREAM | PADDED, 1, b"\0" + READ),
    "6.1 only padding": OPEN + frame(DATA, PADDED, 1, b"\2\0\0") + BODY,
    "6.1 an empty frame first": OPEN + frame(DATA, 0, 1) + BODY,
    "6.1 an empty frame last": OPEN + frame(DATA, 0, 1, READ) + frame(DATA, END_STREAM, 1),
    "6.1 a frame for each byte": OPEN
    + b"".join(frame(DATA, 0, 1, bytes([byte])) for byte in READ)
    + frame(DATA, END_STREAM, 1),
    "6.2 padding": with_block(b"\3" + BLOCK + bytes(3), PADDED),
    "6.2 a priority": with_block(b"\x80\0\0\3\xff" + BLOCK, HAS_PRIORITY),
    "6.2 both": with_block(b"\3" + bytes(5) + BLOCK + bytes(3), PADDED | HAS_PRIORITY),
    "6.3 PRIORITY in each state": (frame(PRIORITY, 0, 1, bytes(5))).join([b"", OPEN, BODY, b""]),
    "6.4 an unknown code": OPEN + headers(3) + reset(3, 0xFFFF) + BODY,
    "6.5.2 an unknown setting": settings((0xFF, 7), (0, 0)) + request(1),
    "6.5.2 limits of values": settings((ENABLE_PUSH, 1), (MAX_FRAME, 2**24 - 1), (MAX_STREAMS, 0))
    + settings((ENABLE_PUSH, 0), (MAX_FRAME, FRAME_BYTES), (INITIAL_WINDOW, LARGEST_WINDOW))
    + request(1),
    "6.5.3 the last value counts": settings((INITIAL_WINDOW, 0), (INITIAL_WINDOW, 999))
    + request(1),
    "6.7 an answer to no PING": frame(PING, ACK, 0, bytes(8)) + request(1),
    "6.9 the reserved bit": window_update(0, RESERVED_BIT + 1) + request(1),
    "6.9.1 the largest windows": OPEN
    + b"".join(window_update(one, LARGEST_WINDOW - DEFAULT_WINDOW) for one in (0, 1))
    + BODY,
    "6.10 a block in parts": frame(HEADERS, 0, 1, BLOCK[:5])
    + frame(CONTINUATION, 0, 1, BLOCK[5:20])
    + frame(CONTINUATION, END_HEADERS, 1, BLOCK[20:])
    + BODY,
    "6.10 empty parts": frame(HEADERS, 0, 1)
    + frame(CONTINUATION, 0, 1, BLOCK)
    + frame(CONTINUATION, END_HEADERS, 1)
    + BODY,
    "6.10 flags of HEADERS mean nothing": frame(HEADERS, PADDED, 1, b"\1" + BLOCK[:5] + b"\0")
    + frame(CONTINUATION, END_HEADERS | END_STREAM | PADDED | HAS_PRIORITY, 1, BLOCK[5:])
    + BODY,
    "8.1 trailers": OPEN + frame(DATA, 0, 1, READ) + headers(1, [("a", "b")], END_STREAM),
    "8.1 empty trailers": OPEN + frame(DATA, 0, 1, READ) + headers(1, [], END_STREAM),
    "8.1 trailers in parts": OPEN
    + frame(DATA, 0, 1, READ)
    + frame(HEADERS, END_STREAM, 1, b"\0\1a")
    + frame(CONTINUATION, END_HEADERS, 1, b"\1b"),
    "8.1.1 content-length without padding": headers(1, [*FIELDS, ("content-length", "8")])
    + frame(DATA, END_STREAM | PADDED, 1, b"\1" + READ + b"\0"),
    "8.2.1 unusual values": request(1, [*FIELDS, ("a", ""), ("b", "\xff \t:"), ("b", "c")]),
    "8.3.1 another order": request(1, [*FIELDS[3::-1], *FIELDS[4:]]),
    "8.3.1 host for the authority": request(
        1, grpc_fields(changes={":authority": None, "host": "localhost"})
    ),
    "HPACK 6.1 the static table": with_block(b"\x83\x86" + block(FIELDS[2:])),
    "HPACK 6.1 the dynamic table": with_block(BLOCK + block([("a", "b")], b"\x40") + b"\xbe"),
    "HPACK 6.2.3 never indexed": with_block(block(FIELDS, b"\x10")),
    "HPACK 5.2 Huffman's code": with_block(BLOCK + b"\0\x81\x1f\x81\x1f"),
    "HPACK 4.2 two sizes": with_block(b"\x20" + integer(4_096, 5, 0x20) + BLOCK),
    "HPACK 4.4 an entry beyond the table": with_block(BLOCK + block([("a", "b" * 5_000)], b"\x40")),
}
CONNECTION_ERRORS = {
    Error.PROTOCOL: {
        "5.1 DATA when idle": BODY,
        "5.1 RST_STREAM when idle": reset(1),
        "5.1 WINDOW_UPDATE when idle": window_update(1, 1),
        "5.1 DATA on an even stream": headers(3) + frame(DATA, 0, 2, b"x"),
        "5.1 RST_STREAM on an even stream": headers(3) + reset(2),
        "5.1.1 an even stream": request(2),
        "5.1.1 a lower stream": headers(5) + headers(3),
        "5.5 an unknown frame in a block": UNFINISHED + frame(UNKNOWN, 0, 1),
        "6.1 stream 0": frame(DATA, 0, 0, b"x"),
        "6.1 too much padding": OPEN + frame(DATA, PADDED, 1, b"\3ab"),
        "6.2 stream 0": headers(0),
        "6.2 too much padding": frame(HEADERS, END_HEADERS | PADDED, 1, b"\2\x83"),
        "6.2 DATA in a block": UNFINISHED + BODY,
        "6.2 HEADERS in a block": UNFINISHED + headers(3),
        "6.2 PING in a block": UNFINISHED + frame(PING, 0, 0, bytes(8)),
        "6.2 PRIORITY in a block": UNFINISHED + frame(PRIORITY, 0, 1, bytes(5)),
        "6.3 stream 0": frame(PRIORITY, 0, 0, b"\0\0\0\1\0"),
        "6.4 stream 0": reset(0),
        "6.5 on a stream": OPEN + frame(SETTINGS, 0, 1),
        "6.5.2 push of 2": settings((ENABLE_PUSH, 2)),
        "6.5.2 small frames": settings((MAX_FRAME, FRAME_BYTES - 1)),
        "6.5.2 large frames": settings((MAX_FRAME, 2**24)),
        "6.7 on a stream": OPEN + frame(PING, 0, 1, bytes(8)),
        "6.8 on a stream": OPEN + frame(GOAWAY, 0, 1, bytes(8)),
        "6.9 no increment": window_update(0, 0),
        "6.10 without HEADERS": frame(CONTINUATION, END_HEADERS, 1, BLOCK),
        "6.10 after END_HEADERS": OPEN + frame(CONTINUATION, END_HEADERS, 1),
        "6.10 on another stream": UNFINISHED + frame(CONTINUATION, END_HEADERS, 3),
        "6.10 stream 0": UNFINISHED + frame(CONTINUATION, END_HEADERS, 0),
        "8.4 a push": OPEN + frame(PUSH_PROMISE, END_HEADERS, 1, b"\0\0\0\2" + BLOCK),
    },
    Error.FRAME_SIZE: {
        "4.2 large HEADERS": frame(HEADERS, END_HEADERS, 1, bytes(FRAME_BYTES + 1)),
        "4.2 large SETTINGS": settings(*[(0xFF, 0)] * 2_731),
        "4.2 no room for the priority": frame(HEADERS, END_HEADERS | HAS_PRIORITY, 1, bytes(4)),
        "6.4 short": OPEN + frame(RST_STREAM, 0, 1, bytes(3)),
        "6.4 long": OPEN + frame(RST_STREAM, 0, 1, bytes(5)),
        "6.5 an acknowledgement with a body": frame(SETTINGS, ACK, 0, bytes(6)),
        "6.5 part of a setting": frame(SETTINGS, 0, 0, bytes(7)),
        "6.7 short": frame(PING, 0, 0, bytes(7)),
        "6.7 long": frame(PING, ACK, 0, bytes(9)),
        "6.8 short": frame(GOAWAY, 0, 0, bytes(7)),
        "6.9 short": frame(WINDOW_UPDATE, 0, 0, b"\0\0\1"),
        "6.9 long": OPEN + frame(WINDOW_UPDATE, 0, 1, b"\0\0\0\1\1"),
    },
    Error.FLOW_CONTROL: {
        "6.5.2 a large window": settings((INITIAL_WINDOW, 2**31)),
        "6.9.1 the connection's window": window_update(0, LARGEST_WINDOW - DEFAULT_WINDOW + 1),
        "6.9.2 a stream's window by SETTINGS": OPEN
        + window_update(1, 1)
        + settings((INITIAL_WINDOW, LARGEST_WINDOW)),
    },
    Error.COMPRESSION: {
        "HPACK 2.3.3 beyond the table": with_block(BLOCK + b"\xbe"),
        "HPACK 2.3.3 a name beyond the table": with_block(BLOCK + b"\x7e" + string("a")),
        "HPACK 4.2 a size after a field": with_block(BLOCK + b"\x20"),
        "HPACK 4.3 an evicted entry": with_block(BLOCK + block([("a", "b")], b"\x40"))
        + frame(HEADERS, END_HEADERS, 3, b"\x20" + BLOCK + b"\xbe"),
        "HPACK 5.1 a cut integer": with_block(BLOCK + b"\xff\x80"),
        "HPACK 5.1 an endless integer": with_block(BLOCK + b"\xff" * 100 + b"\1"),
        "HPACK 5.2 a cut string": with_block(BLOCK[:-1]),
        "HPACK 5.2 no value": with_block(BLOCK + b"\0\1a"),
        "HPACK 5.2 long padding": with_block(BLOCK + b"\0\1a\x82\x1f\xff"),
        "HPACK 5.2 padding of zeros": with_block(BLOCK + b"\0\1a\x81\x18"),
        "HPACK 5.2 the end symbol": with_block(BLOCK + b"\0\1a\x84\xff\xff\xff\xff"),
        "HPACK 6.1 index 0": with_block(BLOCK + b"\x80"),
        "HPACK 6.3 a large table": with_block(integer(4_097, 5, 0x20) + BLOCK),
    },
}
STREAM_ERRORS = {
    "4.2 large DATA": (OPEN + frame(DATA, 0, 1, bytes(FRAME_BYTES + 1)), {Error.FRAME_SIZE}),
    "4.2 no room for the padding": (
        OPEN + frame(DATA, PADDED, 1),
        {Error.FRAME_SIZE, Error.PROTOCOL},
    ),
    "6.2 padding in the priority": (
        with_block(b"\2" + bytes(6), PADDED | HAS_PRIORITY),
        {Error.FRAME_SIZE, Error.PROTOCOL},
    ),
    "5.1 DATA when half closed": (HALF_CLOSED + BODY, {Error.STREAM_CLOSED}),
    "5.1 HEADERS when half closed": (
        HALF_CLOSED + headers(1, [], END_STREAM),
        {Error.STREAM_CLOSED},
    ),
    "6.3 short": (OPEN + frame(PRIORITY, 0, 1, bytes(4)), {Error.FRAME_SIZE}),
    "6.9 no increment": (OPEN + window_update(1, 0), {Error.PROTOCOL}),
    "6.9.1 a large window": (OPEN + window_update(1, LARGEST_WINDOW), {Error.FLOW_CONTROL}),
}
WRITE = put(b"malformed")


def put_with(*fields: tuple[str, str]) -> bytes:
    return request(1, [*PUT, *fields], WRITE)


def put_changed(name: str, value: str | None) -> bytes:
    return request(1, grpc_fields("KV/Put", {name: value}), WRITE)


UNENDED_PUT = headers(1, PUT) + frame(DATA, 0, 1, WRITE)
MALFORMED = {
    "8.1 trailers without END_STREAM": UNENDED_PUT + headers(1, [("a", "b")]),
    "8.1 a pseudo-header in trailers": UNENDED_PUT + headers(1, [(":path", "/")], END_STREAM),
    "8.2.1 an invalid name in trailers": UNENDED_PUT + headers(1, [("A", "b")], END_STREAM),
    "8.1.1 a longer body": put_with(("content-length", str(len(WRITE) - 1))),
    "8.1.1 a shorter body": put_with(("content-length", str(len(WRITE) + 1))),
    "8.1.1 no body": headers(1, [*PUT, ("content-length", "1")], END_STREAM),
    "8.1.1 a shorter body and trailers": headers(1, [*PUT, ("content-length", "99")])
    + frame(DATA, 0, 1, WRITE)
    + headers(1, [], END_STREAM),
    "8.1.1 two lengths": put_with(("content-length", "1"), ("content-length", str(len(WRITE)))),
    **{
        f"8.1.1 the length {text[:9]!r}": put_with(("content-length", text))
        for text in ("", "x", "-1", f"+{len(WRITE)}", "1_6", "9" * 5_000)
    },
    **{
        f"8.2.1 the name {name!r}": put_with((name, "a"))
        for name in ("", "Upper", "a b", "a:b", "a\0", "a\n", "a\x7f", "\xe4")
    },
    **{
        f"8.2.1 the value {value!r}": put_with(("a", value))
        for value in ("a\0b", "a\rb", "a\nb", "a\n", " a", "a ", "\ta", "a\t")
    },
    "8.2.1 a line break in the path": put_changed(":path", "/etcdserverpb.KV/Put\n"),
    **{
        f"8.2.2 {name}": put_with((name, "close"))
        for name in ("connection", "proxy-connection", "keep-alive", "transfer-encoding", "upgrade")
    },
    "8.2.2 te": put_changed("te", "gzip"),
    "8.3 an unknown pseudo-header": request(1, [(":other", "a"), *PUT], WRITE),
    "8.3 that of a response": request(1, [(":status", "200"), *PUT], WRITE),
    "8.3 a late pseudo-header": request(1, [*PUT[1:], PUT[0]], WRITE),
    **{f"8.3 {pair[0]} twice": request(1, [pair, *PUT], WRITE) for pair in PUT[:4]},
    **{f"8.3.1 no {name}": put_changed(name, None) for name in (":method", ":scheme", ":path")},
    "8.3.1 an empty path": put_changed(":path", ""),
    "8.3.1 no fields": request(1, [], WRITE),
    "8.5 CONNECT with a path": put_changed(":method", "CONNECT"),
}
