"""Situations in which one command in the log takes long: because of its keys, or of the disk."""

from __future__ import annotations

import asyncio
import math

from raftudp.gateways.etcd.protocol.messages import Proto, pb
from tests.suites.performance.stress.grpc_client import CallError
from tests.suites.performance.stress.keys import all_keys, key, put_all
from tests.suites.performance.stress.leases import Keeper
from tests.suites.performance.stress.trial import Trial, for_each

KEYS = 60_000
LEASE, TTL_S = 1, 5
PAIRS = 32
"""Puts and counts in each innermost transaction."""


async def end_large_lease(trial: Trial) -> None:
    count = trial.scaled(KEYS)
    trial.what = f"a lease with {count:,} keys expires"
    keeper, connection = Keeper(trial, TTL_S), await trial.connect()
    await keeper.grant(connection, LEASE)
    trial.held.clear()  # it is meant to end
    async with keeper.running():
        await put_all(trial, (key("many", number) for number in range(count)), b"v", LEASE)
    trial.notes.append(f"the time includes its last {TTL_S} s or less")
    async with trial.observed(planned_s=TTL_S):
        for request in (pb.RangeRequest(key=key("many", 0)), pb.RangeRequest(**all_keys("many"))):
            request.count_only = True
            while True:
                response = await trial.attempt(connection, "KV/Range", request)
                if response is not None and not response.count:
                    break
                await asyncio.sleep(0.1)


async def compare_many_keys(trial: Trial) -> None:
    """The number of transactions grows with the scale. More keys would only be refused."""
    count = trial.scaled(8)
    trial.what = f"{count:,} transactions compare {KEYS:,} keys each"
    await put_all(trial, (key("many", number) for number in range(KEYS)), b"v")
    connection = await trial.connect()

    async def compare(number: int) -> None:
        request = pb.TxnRequest(
            compare=[{**all_keys("many"), "target": "VALUE", "value": b"v"}],
            success=[{"request_put": {"key": key("compared", number)}}],
        )
        response = await trial.attempt(connection, "KV/Txn", request)
        if response is not None and not response.succeeded:
            raise CallError("a comparison had a wrong result")

    async with trial.observed():
        await for_each(range(count), min(count, 1_000), compare)


def _nested(operations: list[Proto], size: int) -> list[Proto]:
    """The operations in transactions of this size."""
    groups = (operations[start : start + size] for start in range(0, len(operations), size))
    return [pb.RequestOp(request_txn={"success": group}) for group in groups]


async def nested_transaction(trial: Trial) -> None:
    """Each count is of all keys that the transaction has put so far."""
    count = trial.scaled(1_920)
    trial.what = f"one nested transaction has {count:,} puts and {count:,} counts"
    operations = []
    for number in range(count):
        operations.append(pb.RequestOp(request_put={"key": key("n", number)}))
        operations.append(pb.RequestOp(request_range={**all_keys("n"), "count_only": True}))
    inner = _nested(operations, 2 * PAIRS)
    # The lists on the way to an operation may have 128 entries together.
    request = pb.TxnRequest(success=_nested(inner, math.isqrt(len(inner))))
    connection = await trial.connect()
    async with trial.observed():
        await trial.attempt(connection, "KV/Txn", request)


async def _slow_disk(trial: Trial, sync_s: float) -> None:
    """The syncs become slow in a running cluster. Its leader must stay until it is killed."""
    trial.what = f"each sync takes {sync_s:g} s, and the leader dies"
    async with trial.observed(planned_s=6 * sync_s):
        await asyncio.to_thread(trial.system.slow_down_syncs, sync_s)
        await asyncio.sleep(1 + sync_s)
        await trial.kill_leader()
    if not trial.system.delayed_syncs():
        trial.notes.append("no sync was delayed, so this row means nothing")


async def slow_disk(trial: Trial) -> None:
    await _slow_disk(trial, 0.5 * trial.scale)


async def slower_disk(trial: Trial) -> None:
    await _slow_disk(trial, 2 * trial.scale)
