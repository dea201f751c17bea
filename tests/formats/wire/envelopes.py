"""Keys and checksums for datagrams that a test builds itself."""

import zlib

from raftudp.formats.wire.envelope import KeyRing

KEY = bytes(range(32))
OTHER_KEY = bytes(range(1, 33))
KEYS = KeyRing([KEY])


def with_checksum(content: bytes) -> bytes:
    return content + zlib.crc32(content).to_bytes(4)
