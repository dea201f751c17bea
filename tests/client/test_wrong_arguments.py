"""Both clients refuse wrong arguments before they send anything."""

import asyncio
from collections.abc import Callable
from functools import reduce
from typing import Any

import pytest

from raftudp import AsyncClient, Client, InvalidRequest
from raftudp.client.client_base import keyspace_of
from raftudp.core.store.keys.commands import Compare, DeleteRange, Relation, Target, Txn
from raftudp.limits import NAME_BYTES_MAXIMUM, TRANSACTION_DEPTH_MAXIMUM, TRANSACTION_KEYS_MAXIMUM

Call = Callable[[Any], Any]


def assert_refused(server: str, call: Call, text: str) -> None:
    async def run() -> None:
        async with AsyncClient(server) as client:
            await call(client)

    with pytest.raises(InvalidRequest, match=text):
        asyncio.run(run())


@pytest.mark.parametrize(
    ("call", "text"),
    [
        (lambda client: client.renew("k", "7", 5), "a revision is an integer, not '7'"),
        (lambda client: client.renew("k", 0, 5), "0 is not the revision of a key"),
        (lambda client: client.renew("k", True, 5), "a revision is an integer, not True"),
        (lambda client: client.put("k", "", lease="7"), "a lease or its ID"),
        (lambda client: client.put("k", "", lease=True), "a lease or its ID"),
        (lambda client: client.put("k", "", lease=2**63), "a lease or its ID"),
        (lambda client: client.put("k", "", lease=7, ttl=5), "use only one of"),
        (lambda client: client.put("k", "", lease=7, keep_lease=True), "use only one of"),
        (lambda client: client.put("raftudp/k", "", lease=7), "belong to raftudp"),
        (lambda client: client.compare_and_set("k", -1, "", lease=7), "not a valid revision"),
        (lambda client: client.compare_and_set("k", 1, "", ttl=5, keep_lease=True), "only one of"),
        (lambda client: client.list(limit=0), "a limit is an integer of at least 1, not 0"),
        (lambda client: client.list(limit=1.5), "a limit is an integer of at least 1, not 1.5"),
        (lambda client: client.read_page("", size_bytes=-1), "`size_bytes` is an integer of at"),
        (lambda client: client.remove_member(""), "a member's name is missing"),
        (lambda client: client.add_member("é"), "a server's name is ASCII text"),
        (lambda client: client.transfer("s" * (NAME_BYTES_MAXIMUM + 1)), "at most 63 characters"),
    ],
)
def test_the_error_says_what_is_valid(silent_server: str, call: Call, text: str) -> None:
    """It is the same for both clients."""
    with Client(silent_server) as client, pytest.raises(InvalidRequest, match=text):
        call(client)
    assert_refused(silent_server, call, text)


def nested(depth: int) -> Txn:
    return reduce(lambda inner, _: Txn((), (inner,)), range(depth - 1), Txn((), ()))


def comparing(target: Target, operand: bytes | int) -> Txn:
    return Txn((Compare(b"k", b"", target, Relation.EQUAL, operand),), ())


@pytest.mark.parametrize(
    ("txn", "text"),
    [
        (nested(TRANSACTION_DEPTH_MAXIMUM + 1), "nested 32 deep at most"),
        (Txn((), (DeleteRange(b"k"),) * TRANSACTION_KEYS_MAXIMUM), "at most 4,096 parts"),
        (comparing(Target.VALUE, 1), "1 can't be compared with the field VALUE"),
        (comparing(Target.CREATE, b"1"), "b'1' can't be compared with the field CREATE"),
        (comparing(Target.MOD, 2**63), "at most 64 bits"),
        (Txn((), (DeleteRange(b"k", bytes(99_999)),)), "the start or end of a range has at most"),
        (comparing(Target.KEY, 1), "can't be compared with the field KEY"),
    ],
)
def test_a_wrong_transaction_of_etcd_is_refused(silent_server: str, txn: Txn, text: str) -> None:
    """The replicas would not accept it."""
    assert_refused(silent_server, lambda client: keyspace_of(client).txn(txn), text)


@pytest.mark.parametrize("ttl_s", [0, 9_000_000_001])
def test_a_lease_of_etcd_has_limits(silent_server: str, ttl_s: int) -> None:
    """The error names them."""
    text = "a lease lasts 1 to 9,000,000,000 seconds"
    assert_refused(silent_server, lambda client: keyspace_of(client).grant(ttl_s), text)
