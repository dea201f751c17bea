"""The numbers and layouts of HTTP/2's frames, and its errors (RFC 9113, sections 4, 6 and 7)."""

import struct
from enum import IntEnum
from typing import Final

PREFACE: Final = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
HEAD: Final = struct.Struct(">IBI")
"""The layout of a frame header: the payload length (3 bytes) and the type (1 byte) as one integer,
then the flags, and the stream ID.
"""
HEAD_BYTES: Final = 9
FRAME_BYTES_MAXIMUM: Final = 16_384
"""Maximum size of a frame's payload that the gateway sends or accepts. It is HTTP/2's default,
which every peer supports.
"""
FRAME_BYTES_LARGEST: Final = 2**24 - 1
DEFAULT_WINDOW_BYTES: Final = 65_535
NUMBER_MAXIMUM: Final = 2**31 - 1
"""The largest flow-control window and the largest stream ID. It is also the mask that clears the
reserved top bit of these 32-bit fields.
"""

# Types. They are plain numbers, because each frame is compared with them.
DATA: Final = 0
HEADERS: Final = 1
PRIORITY: Final = 2
RST_STREAM: Final = 3
SETTINGS: Final = 4
PUSH_PROMISE: Final = 5
PING: Final = 6
GOAWAY: Final = 7
WINDOW_UPDATE: Final = 8
CONTINUATION: Final = 9

# Flags.
END_STREAM: Final = 0x01
ACK: Final = 0x01
END_HEADERS: Final = 0x04
PADDED: Final = 0x08
HAS_PRIORITY: Final = 0x20

PRIORITY_BYTES: Final = 5
SETTING: Final = struct.Struct(">HI")


class Setting(IntEnum):
    """The settings that the gateway reads or sends."""

    HEADER_TABLE_SIZE = 1
    ENABLE_PUSH = 2
    MAX_CONCURRENT_STREAMS = 3
    INITIAL_WINDOW_SIZE = 4
    MAX_FRAME_SIZE = 5
    MAX_HEADER_LIST_SIZE = 6


class Reason(IntEnum):
    """The error codes that the gateway sends."""

    NO_ERROR = 0
    PROTOCOL_ERROR = 1
    INTERNAL_ERROR = 2
    FLOW_CONTROL_ERROR = 3
    STREAM_CLOSED = 5
    FRAME_SIZE_ERROR = 6
    REFUSED_STREAM = 7
    CANCEL = 8
    COMPRESSION_ERROR = 9
    ENHANCE_YOUR_CALM = 11


class ProtocolViolation(Exception):
    """A client's protocol error that ends the connection. Its text is sent in the GOAWAY frame."""

    def __init__(self, reason: Reason, text: str) -> None:
        super().__init__(text)
        self.reason = reason


def frame(kind: int, flags: int, stream_id: int, payload: bytes = b"") -> bytes:
    """Encode an HTTP/2 frame, with its header."""
    return HEAD.pack(len(payload) << 8 | kind, flags, stream_id) + payload


def without_padding(payload: bytes) -> bytes:
    """Remove the padding from the payload of a PADDED frame. Raises ProtocolViolation if the
    padding is invalid.
    """
    if not payload:
        raise ProtocolViolation(Reason.FRAME_SIZE_ERROR, "a padded frame is empty")
    if payload[0] >= len(payload):
        raise ProtocolViolation(Reason.PROTOCOL_ERROR, "the padding is longer than its frame")
    return payload[1 : len(payload) - payload[0]]
