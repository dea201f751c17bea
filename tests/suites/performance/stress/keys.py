"""Writes the data that the situations need."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import islice

from raftudp.gateways.etcd.protocol.messages import Proto, pb
from raftudp.limits import ETCD_OPERATIONS_MAXIMUM
from tests.suites.performance.stress.trial import Trial, for_each


def key(prefix: str, number: int) -> bytes:
    return f"{prefix}/{number:07}".encode()


def all_keys(prefix: str) -> dict[str, bytes]:
    """The fields of a request for all keys with this prefix."""
    return {"key": f"{prefix}/".encode(), "range_end": f"{prefix}0".encode()}


async def put_all(trial: Trial, keys: Iterable[bytes], value: bytes, lease: int = 0) -> None:
    """Write in transactions of 128 keys."""

    def transactions(remaining: Iterator[bytes]) -> Iterator[Proto]:
        while some := list(islice(remaining, ETCD_OPERATIONS_MAXIMUM)):
            puts = [{"request_put": {"key": one, "value": value, "lease": lease}} for one in some]
            yield pb.TxnRequest(success=puts)

    connection = await trial.connect()
    await for_each(transactions(iter(keys)), 8, lambda each: connection.ask("KV/Txn", each))


async def current_revision(trial: Trial) -> int:
    response = await trial.insist("KV/Put", pb.PutRequest(key=b"revision"))
    return int(response.header.revision)
