"""The audit line of a conditional change says what was executed, and with which leases."""

from typing import Any

import pytest

from raftudp.core.store.keys.commands import GrantLease
from tests.gateways.etcd.lock_calls import begin, error
from tests.gateways.etcd.raw_http2 import RawClient
from tests.gateways.http.world import GatewayWorld, Served

TRUE, FALSE = ([{"key": b"absent", "version": version}] for version in (0, 1))
A, B = ([{"request_put": {"key": key, "value": b"1"}}] for key in (b"a", b"b"))
READ = [{"request_range": {"key": b"a"}}]
NESTED = [{"request_txn": {"compare": FALSE, "success": A}}]


def lines(world: GatewayWorld) -> list[tuple[str, list[str]]]:
    return [(line["outcome"], line["keys"]) for line in world.lines("audit")]


@pytest.mark.parametrize("comparisons", [1, 20], ids=["small", "large"])
def test_only_the_executed_branch_is_done(
    world: GatewayWorld, served: Served, client: RawClient, comparisons: int
) -> None:
    """Only its bytes count as written."""
    cases: list[tuple[Any, ...]] = [
        (FALSE, A, READ, "not done", "a"),
        (TRUE, READ, B, "not done", "b"),
        (TRUE, NESTED, [], "not done", "a"),
        (TRUE, NESTED + B, [], "done", "b"),
        (TRUE, A, B, "done", "a"),
        (FALSE, A, B, "done", "b"),
    ]
    for compare, success, failure, *_ in cases:
        call = begin(client, "Txn", compare=compare * comparisons, success=success, failure=failure)
        assert error(client, call) is None
    assert lines(world) == [(outcome, [key]) for *_, outcome, key in cases]
    assert served.gateway.written_bytes.total() == 6


@pytest.mark.parametrize("comparisons", [1, 20], ids=["small", "large"])
def test_each_lease_of_a_transaction_has_a_line(
    world: GatewayWorld, client: RawClient, comparisons: int
) -> None:
    """The lease of a branch that was not executed has none."""
    for lease in (1, 2):
        world.store.write(GrantLease(lease, 60_000))
    leases = {b"a": 1, b"b": 2, b"c": 1, b"d": 0}
    puts = [{"request_put": {"key": key, "lease": lease}} for key, lease in leases.items()]
    delete = {"request_delete_range": {"key": b"x", "range_end": b"y"}}
    unused = [{"request_put": {"key": b"a", "lease": 3}}]

    call = begin(client, "Txn", compare=TRUE * comparisons, success=[delete, *puts], failure=unused)

    assert error(client, call) is None
    assert [(line["keys"], line.get("lease")) for line in world.lines("audit")] == [
        (["x", "y", "d"], None),
        (["a", "c"], f"{1:016x}"),
        (["b"], f"{2:016x}"),
    ]


def test_each_call_with_a_lease_logs_it(world: GatewayWorld, client: RawClient) -> None:
    """Also a grant, whose ID is only in its answer."""
    client.response(begin(client, "LeaseGrant", TTL=60))
    text = world.lines("audit")[0]["lease"]
    lease = int(text, 16)
    leader = {"key": b"n/1", "rev": 1, "lease": lease}

    client.response(begin(client, "Put", key=b"a", lease=lease))
    client.response(begin(client, "Lock", name=b"l", lease=lease))
    client.response(begin(client, "Campaign", name=b"e", lease=lease))
    client.response(begin(client, "Proclaim", leader=leader))
    client.response(begin(client, "Resign", leader=leader))
    assert error(client, begin(client, "LeaseRevoke", ID=lease)) is None

    assert [line["lease"] for line in world.lines("audit")] == [text] * 7


def test_only_the_leader_proclaims_and_resigns(world: GatewayWorld, client: RawClient) -> None:
    """The calls of a former leader change nothing."""
    world.store.write(GrantLease(1, 60_000))
    for call in ("Proclaim", "Resign"):
        client.response(begin(client, call, leader={"key": b"n/1", "rev": 1, "lease": 1}))
    assert lines(world) == [("not done", ["n/1"])] * 2


def test_the_key_for_the_compactor_has_its_own_line(world: GatewayWorld, client: RawClient) -> None:
    """It is created once, although the compactor's comparison fails."""
    key = {"key": b"compact_rev_key"}
    steps: dict[str, Any] = {"success": [{"request_put": key}], "failure": [{"request_range": key}]}
    for _ in range(2):
        client.response(begin(client, "Txn", compare=[{**key, "version": 5}], **steps))
    assert [outcome for outcome, _ in lines(world)] == ["done", "not done", "not done"]
