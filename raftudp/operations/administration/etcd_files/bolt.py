"""Reads the buckets of a file of bbolt, the database in which etcd keeps its data.

The file consists of pages. The first two are meta pages, and the newer one names the root of a B+
tree. Its values are buckets, and each bucket is such a tree too. Numbers are little-endian.

    page            ID 8 | kind 2 | elements 2 | further pages 4 | the elements | keys and values
    branch element  distance to its key 4 | key size 4 | ID of the child 8
    leaf element    flags 4 | distance to its key 4 | key size 4 | value size 4
    bucket          ID of its root 8 | sequence 8 | its only page, if that ID is 0

Pages have no checksums, so each number is checked before it is used. The file is not mapped into
memory, because that would count for a container's limit.
"""

import os
import struct
from collections.abc import Iterator
from typing import IO, Final, NamedTuple

from raftudp.errors import DecodeError
from raftudp.limits import ETCD_RECORD_BYTES_MAXIMUM, KIB

_MAGIC: Final = (0xED0CDAED).to_bytes(4, "little")
_VERSION: Final = 2
_PAGE: Final = struct.Struct("<QHHI")
_META: Final = struct.Struct("<4sII4xQ16xQQQ")
"""The fields of a meta page: magic, version, page size, root, number of pages, transaction and
checksum.
"""
_BRANCH_ELEMENT: Final = struct.Struct("<IIQ")
_LEAF_ELEMENT: Final = struct.Struct("<IIII")
_ELEMENT_BYTES: Final = _LEAF_ELEMENT.size
_BUCKET: Final = struct.Struct("<Q8x")
_BRANCH = 1
_LEAF = 2
_IS_BUCKET: Final = 1
_PAGE_SIZES: Final = [KIB << shift for shift in range(7)]
_USUAL_PAGE_BYTES: Final = 4 * KIB
_KEY_BYTES_MAXIMUM: Final = 32 * KIB
_DEPTH_MAXIMUM: Final = 32
RECOGNISED_BYTES: Final = _USUAL_PAGE_BYTES + _PAGE.size + len(_MAGIC)
"""The number of bytes at the start of a file that `is_bolt` needs."""


def is_bolt(first_bytes: bytes) -> bool:
    """Whether `first_bytes` are the start of a bbolt file. One damaged meta page is tolerated."""
    return any(first_bytes.startswith(_MAGIC, at + _PAGE.size) for at in (0, _USUAL_PAGE_BYTES))


type Element = tuple[bytes, bytes, int]
"""An entry of a bbolt bucket: its key, its value, and the byte offset of that value in the file."""


class _Meta(NamedTuple):
    transaction: int
    page_bytes: int
    root: int
    pages: int


class BoltFile:
    """Reads a bbolt file. Methods raise DecodeError if the file is damaged, and OSError if it can't
    be read.
    """

    def __init__(self, file: IO[bytes]) -> None:
        self._file = file
        self.size_bytes: Final = file.seek(0, os.SEEK_END)
        # A buffered file would fill its whole buffer for each small read at another place.
        self._descriptor = None if getattr(file, "name", None) is None else file.fileno()
        """The file's descriptor; None if the file is in memory."""
        self._meta: Final = self._newer_meta()
        needed_bytes = self._meta.pages * self._meta.page_bytes
        if self.size_bytes < needed_bytes:
            raise DecodeError(
                f"its end is missing: it has {self.size_bytes} of {needed_bytes} bytes"
            )

    def read(self, offset: int, size_bytes: int) -> bytes:
        """Read exactly `size_bytes` bytes at `offset`."""
        if size_bytes > ETCD_RECORD_BYTES_MAXIMUM:
            raise DecodeError(f"the record at byte {offset} has {size_bytes} bytes")
        if self._descriptor is None:
            self._file.seek(offset)
            data = self._file.read(size_bytes)
        else:
            data = os.pread(self._descriptor, size_bytes, offset)
        if len(data) < size_bytes:
            raise DecodeError("its end is missing")
        return data

    def require_unchanged(self) -> None:
        """Raise DecodeError if a program has written to the file since it was opened."""
        if self._newer_meta() != self._meta:
            raise DecodeError("it has changed while it was read")

    def _newer_meta(self) -> _Meta:
        first = self._meta_at(0)
        second = self._meta_at(first.page_bytes)
        if first.page_bytes != second.page_bytes:
            raise DecodeError("its meta pages disagree")
        return max(first, second)

    def _meta_at(self, offset: int) -> _Meta:
        data = self.read(offset + _PAGE.size, _META.size)
        magic, version, page_bytes, root, pages, transaction, checksum = _META.unpack(data)
        if magic != _MAGIC or checksum != fnv_1a(data[:-8]):
            raise DecodeError(f"the meta page at byte {offset} has a wrong checksum")
        if version != _VERSION or page_bytes not in _PAGE_SIZES:
            raise DecodeError(f"the meta page at byte {offset} has an unknown format")
        return _Meta(transaction, page_bytes, root, pages)

    def bucket(self, name: bytes) -> Element | None:
        """A bucket of the top level; None if there is none with this name."""
        buckets = _Walk(self, self._meta, _IS_BUCKET).leaves(self._meta.root)
        found = [bucket for bucket in buckets if bucket[0] == name]
        return found[0] if found else None

    def items(self, name: bytes) -> Iterator[Element]:
        """The elements of a bucket in order."""
        if (bucket := self.bucket(name)) is None:
            return iter(())

        _, value, offset = bucket
        if len(value) >= _BUCKET.size:
            (root,) = _BUCKET.unpack_from(value)
            walk = _Walk(self, self._meta, flags=0)
            inline = value[_BUCKET.size :]
            if root:
                return walk.leaves(root)
            if len(inline) >= _PAGE.size:
                return walk.elements(inline, offset + _BUCKET.size, len(inline), depth=0)
        raise DecodeError(f"the bucket at byte {offset} is too short")


class _Walk:
    """Traverses a B+ tree in key order. Raises DecodeError if the tree's pages form a loop."""

    def __init__(self, file: BoltFile, meta: _Meta, flags: int) -> None:
        """Prepare to visit a tree in which each element of a leaf must have these `flags`."""
        self._flags = flags
        self._read = file.read
        self._meta = meta
        self._pages_left = meta.pages
        self._last_key = b""
        self._key_minimum = b""
        """The key of the latest branch element, which is a lower bound for the keys that follow."""

    def leaves(self, page: int, depth: int = 0) -> Iterator[Element]:
        """The elements of all leaves below a page."""
        _, page_bytes, _, pages = self._meta
        if not 2 <= page < pages:
            raise DecodeError(f"it refers to page {page}, which does not exist")

        start = page * page_bytes
        data = self._read(start, page_bytes)
        own_id, _, _, further = _PAGE.unpack_from(data)
        if own_id != page or page + further >= pages:
            raise DecodeError(f"page {page} has a wrong header")

        self._pages_left -= 1 + further
        if self._pages_left < 0 or depth > _DEPTH_MAXIMUM:
            raise DecodeError(f"its pages form a loop at page {page}")
        return self.elements(data, start, (1 + further) * page_bytes, depth)

    def elements(self, data: bytes, start: int, size_bytes: int, depth: int) -> Iterator[Element]:
        """Yield the elements of all leaves at or below the page at file offset `start`. `data`
        holds the first bytes of that page, and `size_bytes` is its full size.

        The rest is read element by element, because a damaged page can claim any size.
        """
        _, kind, count, _ = _PAGE.unpack_from(data)
        at = _PAGE.size
        free = _PAGE.size + count * _ELEMENT_BYTES
        if kind not in (_BRANCH, _LEAF) or free > size_bytes or (depth and not count):
            raise _invalid_page(start)

        is_leaf = kind == _LEAF
        read_bytes = len(data)
        table_bytes = free - at
        table = data[at:free] if free <= read_bytes else self._read(start + at, table_bytes)
        layout = _LEAF_ELEMENT if is_leaf else _BRANCH_ELEMENT
        for fields in layout.iter_unpack(table):
            flags, distance, key_bytes, value_bytes = fields if is_leaf else (0, *fields[:2], 0)
            # Keys and values follow the elements without gaps. So a wrong count or size shows.
            key_at = free
            value_at = free + key_bytes
            free = value_at + value_bytes
            if at + distance != key_at or free > size_bytes or key_bytes > _KEY_BYTES_MAXIMUM:
                raise _invalid_page(start)
            at += _ELEMENT_BYTES

            if free <= read_bytes:
                key = data[key_at:value_at]
                value = data[value_at:free]
            else:
                key = self._read(start + key_at, key_bytes)
                value = self._read(start + value_at, value_bytes)
            if key <= self._last_key or key < self._key_minimum:
                raise DecodeError(f"the keys of the page at byte {start} are out of order")

            if not is_leaf:
                self._key_minimum = key
                yield from self.leaves(fields[2], depth + 1)
            elif flags == self._flags:
                self._last_key = key
                yield key, value, start + value_at
            else:
                raise DecodeError(f"the record at byte {start + value_at} has unknown flags")


def _invalid_page(start: int) -> DecodeError:
    return DecodeError(f"the page at byte {start} is invalid")


def fnv_1a(data: bytes) -> int:
    """The checksum of a meta page: FNV-1a with 64 bits."""
    value = 0xCBF29CE484222325
    for byte in data:
        value = (value ^ byte) * 0x100000001B3 % 2**64
    return value
