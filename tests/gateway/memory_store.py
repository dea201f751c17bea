"""A real store without Raft, and a client whose requests a test can delay or lose."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

from raftudp import AsyncClient
from raftudp.client.requests import Get, ListKeys, Question, ReadChanges, Release
from raftudp.client.results import (
    Changes,
    Deleted,
    Found,
    Listing,
    Renewed,
    Swapped,
    Transacted,
    Written,
)
from raftudp.consensus.vocabulary import Cluster
from raftudp.encoding.records import decode_command, encode_command
from raftudp.errors import ClientError
from raftudp.feature_level import LEASES
from raftudp.limits import LIST_ITEMS_MAXIMUM
from raftudp.store.commands import (
    Command,
    CompareAndSet,
    Delete,
    OpenSession,
    Outcome,
    Put,
    PutLeased,
    RenewLease,
    Transaction,
)
from raftudp.store.keys.changes import KeyChange
from raftudp.store.state_machine import ReplicatedState
from raftudp.wire.client_messages import LifetimeAnswer

CLUSTER = Cluster(bytes(16), 1, bytes(16))
CLIENT_ID = b"c" * 16
Fault = Callable[[Any], Awaitable[None]]
"""Gets each request. It may wait, or raise ClientError."""


class MemoryStore:
    """The store of a cluster. Its clock stands still, so no key expires."""

    def __init__(self) -> None:
        self.state = ReplicatedState(decode_command)
        self.state.apply_level(1, LEASES)
        self.state.apply_command(2, 1, encode_command(Command(CLIENT_ID, 0, 0, 0, OpenSession())))
        self._changes: list[KeyChange] = []
        self._sequence = 0
        self.listed: list[bytes] = []
        """The keys that lists have returned."""

    def value(self, key: bytes) -> bytes | None:
        item = self.state.get(key)
        return None if item is None else item.value

    def ttl_s(self, key: bytes) -> float:
        return self.state.leases.get(key).ttl_ms / 1_000

    def write(self, operation: Any) -> Any:
        if isinstance(operation, Transaction):
            keys = [*dict(operation.puts), *operation.deletes]
        else:
            keys = [operation.key]
        before = [*map(self.state.get, keys)]
        self._sequence += 1
        command = Command(CLIENT_ID, 2, self._sequence, self._sequence, operation)
        index = self.state.last_applied + 1
        _, (outcome, _) = self.state.apply_command(index, 1, encode_command(command))
        for key, item in zip(keys, before, strict=True):
            if self.state.get(key) != item:
                self._changes.append(KeyChange(key, self.value(key), index))
        kinds = {Delete: Deleted, Transaction: Transacted, RenewLease: Renewed}
        if isinstance(operation, Put) or (
            isinstance(operation, PutLeased) and operation.expected is None
        ):
            return Written(index, "request")
        kind = (
            Swapped if isinstance(operation, CompareAndSet | PutLeased) else kinds[type(operation)]
        )
        return kind(outcome is Outcome.DONE, index, "request")

    async def execute(self, operation: Any) -> Any:
        index = self.state.last_applied
        match operation:
            case Get(key):
                return Found(self.state.get(key), index)
            case ListKeys(prefix, after, limit):
                items, more = self.state.list(prefix, after, limit or LIST_ITEMS_MAXIMUM)
                self.listed += [item.key for item in items]
                return Listing(items, index, index, CLUSTER, more)
            case ReadChanges(prefix, _, after):
                later = [change for change in self._changes if change.revision > after]
                await asyncio.sleep(0 if later else 0.005)
                return Changes(
                    tuple(one for one in later if one.key.startswith(prefix)), index, False
                )
            case Question(message):
                lease = self.state.leases.get(message.key)
                return LifetimeAnswer(0, None if lease is None else lease.ttl_ms * 1_200)
            case Release(write):
                return self.write(write)
            case _:
                return self.write(operation)


async def no_fault(_operation: Any) -> None:
    """The request goes on at once."""


class MemoryClient(AsyncClient):
    """It sends no datagram."""

    cluster = CLUSTER

    def __init__(self, store: MemoryStore, timeout_s: float) -> None:
        super().__init__(["127.0.0.1:1"], timeout=timeout_s)
        self._store = store
        self.before: Fault = no_fault
        """Runs on the way to the store."""
        self.after: Fault = no_fault
        """Runs on the way back."""

    def _cluster(self) -> Cluster:
        return CLUSTER

    async def status(self, **_: Any) -> list[Any]:
        return []

    async def _result_of(self, operation: Any, timeout_s: float) -> Any:
        try:
            await asyncio.sleep(0)
            await self.before(operation)
            result = await self._store.execute(operation)
            await self.after(operation)
        except ClientError as error:
            return error
        return result

    async def _ask_for_lock(self, operation: Any, timeout_s: float, *_: Any) -> Any:
        return await self._result_of(operation, timeout_s)


class Pause:
    """A fault that holds the first request for which `applies` is true, until `resume`."""

    def __init__(self, applies: Callable[[Any], bool]) -> None:
        self._applies = applies
        self._resumed = asyncio.Event()
        self.is_reached = False

    async def __call__(self, operation: Any) -> None:
        if not self.is_reached and self._applies(operation):
            self.is_reached = True
            await self._resumed.wait()

    def resume(self) -> None:
        self._resumed.set()


def failing(error: Exception, applies: Callable[[Any], bool]) -> Fault:
    """A fault that raises an error for some requests."""

    async def fault(operation: Any) -> None:
        if applies(operation):
            raise error

    return fault
