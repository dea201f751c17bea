"""Writes files like those of etcd. tests/suites/integration/etcd/test_moves.py uses real ones."""

import struct
from collections.abc import Mapping, Sequence
from hashlib import sha256

from raftudp.operations.administration.etcd_files.bolt import fnv_1a

PAGE_BYTES = 1_024
Pairs = Sequence[tuple[bytes, bytes]]


def varint(number: int) -> bytes:
    number %= 2**64
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def message(*fields: int | bytes) -> bytes:
    """A message of protobuf with the fields 1, 2 and so on."""
    return b"".join(
        varint(8 * number) + varint(value)
        if isinstance(value, int)
        else varint(8 * number + 2) + varint(len(value)) + value
        for number, value in enumerate(fields, 1)
        if value
    )


def name_of(revision: int) -> bytes:
    return revision.to_bytes(8) + b"_" + bytes(8)


def put(revision: int, key: bytes, value: bytes = b"v", lease: int = 0) -> tuple[bytes, bytes]:
    """The key was created at revision 2, and has the version 3."""
    return name_of(revision), message(key, 2, revision, 3, value, lease)


def deletion(revision: int, key: bytes) -> tuple[bytes, bytes]:
    return name_of(revision) + b"t", message(key)


def lease_record(lease: int, ttl_s: int) -> tuple[bytes, bytes]:
    return lease.to_bytes(8, signed=True), message(lease, ttl_s)


def _leaf(pairs: Pairs, flags: int = 0) -> tuple[int, int, bytes]:
    table = b""
    data = b""
    for number, (key, value) in enumerate(pairs):
        distance = 16 * (len(pairs) - number) + len(data)
        table += struct.pack("<4I", flags, distance, len(key), len(value))
        data += key + value
    return 2, len(pairs), table + data


def _branch(children: Sequence[tuple[bytes, int]]) -> tuple[int, int, bytes]:
    table = b""
    data = b""
    for number, (key, page) in enumerate(children):
        table += struct.pack("<IIQ", 16 * (len(children) - number) + len(data), len(key), page)
        data += key
    return 1, len(children), table + data


def member_file(
    changes: Pairs, others: Mapping[bytes, Pairs] | None = None, transaction: int = 1
) -> bytes:
    """The changes are in leaves of two, from page 2 on. Their branch and the root come last."""
    pages = bytearray(2 * PAGE_BYTES)

    def add(kind: int, count: int, body: bytes) -> int:
        page = len(pages) // PAGE_BYTES
        further = (15 + len(body)) // PAGE_BYTES
        data = struct.pack("<QHHI", page, kind, count, further) + body
        pages.extend(data.ljust((1 + further) * PAGE_BYTES, b"\0"))
        return page

    buckets = {}
    for name, pairs in {b"key": (), b"meta": (), **(others or {})}.items():
        kind, count, body = _leaf(sorted(pairs))
        buckets[name] = bytes(16) + struct.pack("<QHHI", 0, kind, count, 0) + body
    leaves = [changes[first : first + 2] for first in range(0, len(changes), 2)]
    if children := [(leaf[0][0], add(*_leaf(leaf))) for leaf in leaves]:
        buckets[b"key"] = struct.pack("<QQ", add(*_branch(children)), 0)
    root = add(*_leaf(sorted(buckets.items()), flags=1))
    count = len(pages) // PAGE_BYTES
    for page, its_root in enumerate((count, root)):  # only the newer meta page can be used
        number = transaction - 1 + page
        meta = struct.pack("<4I5Q", 0xED0CDAED, 2, PAGE_BYTES, 0, its_root, 0, 0, count, number)
        data = struct.pack("<QHHI", page, 4, 0, 0) + meta + struct.pack("<Q", fnv_1a(meta))
        pages[page * PAGE_BYTES : page * PAGE_BYTES + len(data)] = data
    return bytes(pages)


def with_checksum(data: bytes) -> bytes:
    """As `etcdctl snapshot save` writes it."""
    return data + sha256(data).digest()
