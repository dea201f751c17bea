"""The native module encodes CBOR and decodes commands as the Python code does."""

from __future__ import annotations

from collections.abc import Iterator

import cbor2
import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftudp import native
from raftudp.core.store.commands import Command, OpenSession, Put
from raftudp.core.store.keys.commands import (
    Compare,
    DeleteRange,
    GetRange,
    PlainPut,
    PutKey,
    Relation,
    Target,
    Txn,
)
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.errors import DecodeError
from raftudp.formats.encoding import cbor, keyspace
from raftudp.formats.encoding.records import decode_command, encode_command
from raftudp.limits import KEY_BYTES_MAXIMUM, TRANSACTION_KEYS_MAXIMUM, VALUE_BYTES_MAXIMUM
from tests.native.command_cases import TXN

pytestmark = pytest.mark.skipif(not native.IS_ACTIVE, reason="the native module is not active")

EDGES = [edge + step for edge in (0, 24, 2**8, 2**16, 2**32, 2**63, 2**64) for step in (-1, 0)]
LEAVES = st.sampled_from([None, True, False, "text", Target.MOD, *EDGES, *map(bytes, EDGES[1:8])])


@given(st.recursive(LEAVES, lambda inner: st.lists(inner, max_size=30).map(tuple)))
def test_values_are_encoded_as_by_cbor2(value):
    """Also at each size at which a head becomes longer."""
    assert cbor.encode(value) == cbor2.dumps(value)


def test_a_flat_transaction_is_decoded_without_python(monkeypatch):
    """With the same classes and enums."""
    monkeypatch.delattr(cbor, "decode")
    assert repr(keyspace.decode_operation(Txn, keyspace.encode_operation(TXN))) == repr(TXN)


def damaged() -> Iterator[bytes]:
    data = keyspace.encode_operation(TXN)
    for at in range(len(data) + 1):
        yield data[:at]
        yield from (data[:at] + bytes([byte]) + data[at + 1 :] for byte in range(256))
    for at, byte in enumerate(data):  # a head in a longer form
        yield data[:at] + bytes([byte & 0xE0 | 24, byte & 31]) + data[at + 1 :]


def at_the_limits() -> Iterator[bytes]:
    for more in range(3):
        key = bytes(KEY_BYTES_MAXIMUM + more)
        value = bytes(VALUE_BYTES_MAXIMUM + more)
        steps = (PutKey(key), PutKey(b"k", value), GetRange(key), DeleteRange(b"", key), TXN)
        for txn in (
            *(Txn(success=(step,)) for step in steps),
            Txn((Compare(b"k", b"", Target.VALUE, Relation.LESS, value),)),
            Txn(failure=(DeleteRange(b""),) * (TRANSACTION_KEYS_MAXIMUM - 1 + more)),
            TXN._replace(within=(b"k",) * more),
        ):
            yield keyspace.encode_operation(txn)


@pytest.mark.parametrize("encodings", [damaged, at_the_limits])
def test_both_decoders_accept_the_same_transactions(encodings, monkeypatch):
    """Otherwise replicas with and without the module would apply different commands."""

    def decoded(data: bytes) -> object:
        try:
            return keyspace.decode_operation(Txn, data)
        except DecodeError:
            return None

    natively = list(map(decoded, encodings()))
    monkeypatch.setattr(keyspace, "decode_transaction", None)
    assert natively == list(map(decoded, encodings()))
    assert any(natively) and not all(natively)


def test_puts_are_new_only_if_all_are():
    """They are of one session, all differ, and none has a result."""
    state = ReplicatedState(decode_command)
    first = Command(bytes(16), 1, 1, 1, Put(b"k", b"v"))
    state.apply_command(1, 1, encode_command(Command(bytes(16), 0, 0, 0, OpenSession())))
    state.apply_command(2, 1, encode_command(first))
    second = first._replace(sequence=2)
    third = first._replace(sequence=3)
    third = third._replace(operation=PlainPut(b"k", b"v"))
    assert state.new_small_writes(list(map(encode_command, (second, third)))) == (
        [second[:3], third[:3]],
        [],
    )
    for other in (first, second, third._replace(opened_at=7), third._replace(operation=TXN)):
        assert state.new_small_writes(list(map(encode_command, (second, other)))) is None
    assert state.new_small_writes([]) is None
