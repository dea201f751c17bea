"""A transaction for tests of the native encoding."""

from __future__ import annotations

from raftudp.core.store.keys.commands import (
    Compare,
    DeleteRange,
    GetRange,
    PutKey,
    Relation,
    Target,
    Txn,
)

TXN = Txn(
    (
        Compare(b"k", b"", Target.MOD, Relation.EQUAL, 300),
        Compare(b"a", b"b", Target.VALUE, Relation.NOT_EQUAL, b"v"),
    ),
    (PutKey(b"k", b"v", 2**63 - 1, keeps_lease=True), DeleteRange(b"a", b"b")),
    (GetRange(b"k"), GetRange(b"a", b"b", 7, keys_only=True)),
)
