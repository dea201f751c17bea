"""Checks the headers of a request (RFC 9113, section 8)."""

import re
from typing import Final, NamedTuple

from raftudp.gateways.etcd.transport.http2.compression import ENTRY_BYTES, Decoder, HeaderField

KNOWN_BLOCKS_MAXIMUM: Final = 16
KNOWN_BLOCK_BYTES_MAXIMUM: Final = 512
_PSEUDO_NAMES: Final = frozenset((b":method", b":scheme", b":authority", b":path"))
_OF_HTTP_1: Final = frozenset(
    (b"connection", b"keep-alive", b"proxy-connection", b"transfer-encoding", b"upgrade")
)
_NAME: Final = re.compile(rb"[!#$%&'*+.^_`|~0-9a-z-]+")
_VALUE: Final = re.compile(rb"(?![ \t])[^\0\r\n]*(?<![ \t])")
_PATH: Final = re.compile(rb"/[!-~]*|\*")
_LENGTH: Final = re.compile(rb"[0-9]{1,18}")


class Head(NamedTuple):
    """A decoded and checked header block. Requests may share an instance, so it must not be
    modified.
    """

    fields: list[HeaderField]
    by_name: dict[bytes, bytes]
    """The last value of each header, by name. It includes pseudo-headers such as `:path`."""
    is_request: bool = False
    """Whether the block is a valid start of a request."""
    is_trailer: bool = False
    """Whether the block is a valid trailer, which ends a request."""
    is_too_large: bool = False
    body_bytes: int | None = None
    """The value of the header `content-length`, or None if there is no such header."""


_MALFORMED: Final = Head([], {})


class Heads:
    """Decodes and checks the header blocks of one connection. Results are cached, because a client
    repeats the same few blocks.
    """

    def __init__(self, bytes_maximum: int) -> None:
        self._bytes_maximum = bytes_maximum
        self._decoder = Decoder()
        self.known: dict[bytes, Head] = {}
        """A cache of decoded and checked header blocks, by their encoded bytes."""
        self._valid: set[HeaderField] = set()
        """The validated headers of the last decoded block, without pseudo-headers. They are not
        validated again in the next block, in which often only `grpc-timeout` is new.
        """

    def read(self, block: bytes) -> Head:
        """Decode and check a block of headers. Raises ProtocolViolation, but not for a malformed
        request, which ends only its stream.
        """
        changes = self._decoder.changes
        head = _head_of(self._decoder.decode(block), self._bytes_maximum, self._valid)
        self._valid = set(head.fields)
        if self._decoder.changes != changes or len(self.known) >= KNOWN_BLOCKS_MAXIMUM:
            self.known.clear()
        elif len(block) <= KNOWN_BLOCK_BYTES_MAXIMUM:
            self.known[block] = head
        return head


def _head_of(fields: list[HeaderField], bytes_maximum: int, valid: set[HeaderField]) -> Head:
    # First the size: a small block can name a large field thousands of times.
    field_sizes = [len(name) + len(value) + ENTRY_BYTES for name, value in fields]
    if sum(field_sizes) > bytes_maximum:
        return Head([], {}, is_too_large=True)

    by_name = dict(fields)
    pseudo = len(_PSEUDO_NAMES.intersection(by_name))
    for _, value in fields[:pseudo]:
        if not _VALUE.fullmatch(value):
            return _MALFORMED

    # A name with a colon is left here if it is unknown, doubled, or behind an ordinary one.
    for field in fields[pseudo:]:
        name, value = field
        if field not in valid and not _is_ordinary(name, value):
            return _MALFORMED
        if name in (b"content-length", b"host") and value != by_name[name]:
            return _MALFORMED

    length = by_name.get(b"content-length")
    if length is not None and not _LENGTH.fullmatch(length):
        return _MALFORMED
    return Head(
        fields[pseudo:],
        by_name,
        is_request=_is_request(by_name),
        is_trailer=not pseudo,
        body_bytes=None if length is None else int(length),
    )


def _is_ordinary(name: bytes, value: bytes) -> bool:
    if name in _OF_HTTP_1:
        return False
    if name == b"te" and value.lower() != b"trailers":
        return False
    return bool(_NAME.fullmatch(name) and _VALUE.fullmatch(value))


def _is_request(by_name: dict[bytes, bytes]) -> bool:
    """Whether the headers are those of a valid request."""
    # The gateway is no proxy, so CONNECT is refused. The authority may be anything: etcd's client
    # for Go has named a list of endpoints there.
    if by_name.get(b":method") in (None, b"", b"CONNECT"):
        return False
    if not by_name.get(b":scheme"):
        return False
    if not _PATH.fullmatch(by_name.get(b":path", b"")):
        return False

    host = by_name.get(b"host")
    if host is None:
        return True
    authority = by_name.get(b":authority", host)
    return host.lower() == authority.lower()
