"""The compression of headers (RFC 7541). The library `hpack` has its tables and Huffman's code."""

from collections.abc import Iterable
from typing import Final

from hpack.exceptions import HPACKDecodingError
from hpack.huffman_table import decode_huffman
from hpack.table import HeaderTable

from raftudp.gateways.etcd.transport.http2.frames import ProtocolViolation, Reason

type HeaderField = tuple[bytes, bytes]
"""The name and the value of a header."""

TABLE_BYTES: Final = 4_096
ENTRY_BYTES: Final = 32
"""The overhead that HPACK adds to the lengths of a header's name and value when it computes the
size of a table or a header list.
"""
EMPTY_TABLE: Final = b"\x20"
"""The HPACK instruction that sets the size of the sender's dynamic table to 0. It goes at the start
of a header block.
"""
_STATIC: Final[tuple[HeaderField, ...]] = HeaderTable.STATIC_TABLE
_STATIC_FIELDS: Final = {field: index for index, field in enumerate(_STATIC, 1)}
_STATIC_NAMES: Final = {name: index for (name, _), index in _STATIC_FIELDS.items()}


class Decoder:
    """Decodes the HPACK header blocks of one connection. They must be decoded in order
    of arrival.
    """

    def __init__(self) -> None:
        self._table = list(_STATIC)
        """The header table: the static entries, and then the client's own, the newest first."""
        self._table_bytes = 0
        self._table_bytes_maximum = TABLE_BYTES
        self.changes = 0
        """Number of changes to the header table. A cached decoding of a header block is valid only
        while this number stays the same.
        """

    def decode(self, block: bytes) -> list[HeaderField]:
        """Decode a block of headers. Raises ProtocolViolation."""
        fields: list[HeaderField] = []
        at = 0
        try:
            while at < len(block):
                first = block[at]
                if 0x80 < first < 0xFF:  # a fast form of the next branch, for nearly all fields
                    fields.append(self._table[first - 0x81])
                    at += 1
                elif first & 0x80:
                    index, at = _integer(block, at, 0x7F)
                    fields.append(self._entry(index))
                elif first & 0xE0 == 0x20:
                    size_bytes, at = _integer(block, at, 0x1F)
                    if fields or size_bytes > TABLE_BYTES:
                        raise _invalid()
                    self._table_bytes_maximum = size_bytes
                    self._evict()
                else:
                    is_added_to_table = first & 0x40
                    index_mask = 0x3F if is_added_to_table else 0x0F
                    index, at = _integer(block, at, index_mask)
                    if index:
                        name, _ = self._entry(index)
                    else:
                        name, at = _string(block, at)

                    value, at = _string(block, at)
                    fields.append((name, value))
                    if is_added_to_table:
                        self._table.insert(len(_STATIC), (name, value))
                        self._table_bytes += len(name) + len(value) + ENTRY_BYTES
                        self._evict()
        except IndexError, HPACKDecodingError:
            raise _invalid() from None
        return fields

    def _entry(self, index: int) -> HeaderField:
        if not index:
            raise _invalid()
        return self._table[index - 1]

    def _evict(self) -> None:
        self.changes += 1
        while self._table_bytes > self._table_bytes_maximum:
            name, value = self._table.pop()
            self._table_bytes -= len(name) + len(value) + ENTRY_BYTES


def _integer(block: bytes, at: int, mask: int) -> tuple[int, int]:
    """Decode the HPACK integer whose prefix is the `mask` bits of `block[at]`. Returns the integer
    and the offset after it.
    """
    number = block[at] & mask
    if number < mask:
        return number, at + 1
    for count in range(5):
        byte = block[at + 1 + count]
        number += (byte & 0x7F) << 7 * count
        if byte < 0x80:
            return number, at + 2 + count
    raise _invalid()


def _string(block: bytes, at: int) -> tuple[bytes, int]:
    length, start = _integer(block, at, 0x7F)
    end = start + length
    if end > len(block):
        raise _invalid()

    is_huffman_coded = block[at] & 0x80
    if is_huffman_coded:
        return decode_huffman(block[start:end]), end
    return block[start:end], end


def _invalid() -> ProtocolViolation:
    return ProtocolViolation(Reason.COMPRESSION_ERROR, "a block of headers can't be decoded")


def encode(fields: Iterable[HeaderField]) -> bytes:
    """Encode headers as an HPACK block. It uses no dynamic table, so all connections
    can share it.
    """
    parts = []
    for name, value in fields:
        if index := _STATIC_FIELDS.get((name, value)):
            parts.append(bytes([0x80 | index]))
            continue

        if index := _STATIC_NAMES.get(name):
            parts.append(_encoded_integer(index, 0x0F))
        else:
            parts += b"\0", _encoded_integer(len(name), 0x7F), name
        parts += _encoded_integer(len(value), 0x7F), value
    return b"".join(parts)


def _encoded_integer(number: int, mask: int) -> bytes:
    if number < mask:
        return bytes([number])
    digits = [mask]
    rest = number - mask
    while rest >= 0x80:
        digits.append(0x80 | rest & 0x7F)
        rest >>= 7
    return bytes([*digits, rest])
