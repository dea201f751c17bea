"""The keys of a queue, and the transactions that move a job between them.

Programs of several versions share a queue, so these keys are a format:
raftudp/docs/reference/queues.md#keys.
"""

from __future__ import annotations

import os
import secrets
import socket
import time
from typing import Final, Generic, NamedTuple, TypeVar

from raftudp.client import calls, methods
from raftudp.client.client_base import ClientBase, keyspace_of
from raftudp.client.keys.transactions import exists, matches, require_user_key
from raftudp.client.keys.watches import Position
from raftudp.client.typed.typed_keys import TypedKeys, key_bytes, key_text
from raftudp.core.store.keys.commands import DeleteRange, GetRange, PutKey, Txn
from raftudp.core.store.keys.intervals import prefix_end
from raftudp.core.store.keys.items import Item
from raftudp.errors import InvalidRequest
from raftudp.limits import TTL_MS_MAXIMUM, TTL_MS_MINIMUM

T = TypeVar("T")
_OWN_NAMES: Final = (b"waiting", b"running", b"failed", b"claims", b"idle")


class JobCounts(NamedTuple):
    """The numbers of jobs in a queue, at one moment."""

    waiting: int
    running: int
    """Jobs that a worker has, and those that wait for their next attempt."""
    failed: int


class JobClaim(NamedTuple):
    """The right of one worker to run a job."""

    id: bytes
    data: bytes
    attempt: int
    token: bytes
    """The value of the claim's key. No other claim has it."""


class QueueSurvey(NamedTuple):
    """The numbers of keys that a worker needs for its next step."""

    position: Position
    waiting: int
    running: int
    claims: int
    idle: int


class QueueKeys(Generic[T]):
    """One queue in the store. It has no state, so threads and forked processes can share it."""

    def __init__(
        self,
        client: ClientBase,
        prefix: str | bytes,
        kind: object,
        *,
        attempts: int,
        retry_delay: float,
        ttl: int,
    ) -> None:
        if type(attempts) is not int or attempts < 1:
            raise InvalidRequest(f"attempts is an integer of at least 1, not {attempts!r}")
        if not (name := calls.in_bytes(prefix).removesuffix(b"/")):
            raise InvalidRequest("a queue needs a prefix of its own, such as 'emails/'")
        for part in name.split(b"/")[1:]:
            if part in _OWN_NAMES:
                raise InvalidRequest(
                    f"the prefix of a queue can't contain '/{part.decode()}/', because a queue with"
                    " the shorter prefix has its own keys there. Use another name"
                )
        self.client: Final = client
        self.attempts: Final = attempts
        self.retry_delay_s: Final = _delay_s(retry_delay)
        self.ttl_s: Final = calls.lease_seconds(ttl)
        self.prefix: Final = name + b"/"
        require_user_key(self.prefix, "a queue")
        self.values: Final[TypedKeys[T]] = TypedKeys(self.prefix, kind)
        self.waiting: Final = self.prefix + b"waiting/"
        self.running: Final = self.prefix + b"running/"
        self.failed: Final = self.prefix + b"failed/"
        self._claims = self.prefix + b"claims/"
        self._idle = self.prefix + b"idle/"

    # ---- for producers and operators

    async def put(self, value: T, timeout: float | None) -> str:
        job_id = f"{time.time_ns():019}-{secrets.token_hex(6)}"
        key = self.waiting + job_id.encode()
        put = PutKey(key, self.values.encode(key, value))
        await keyspace_of(self.client).put(put, timeout=timeout)
        return job_id

    async def counts(self, timeout: float | None) -> JobCounts:
        _, counts = await self._count((self.waiting, self.running, self.failed), timeout)
        return JobCounts(*counts)

    async def retry(self, job_id: str, timeout: float | None) -> bool:
        failed, waiting = (prefix + key_bytes(job_id) for prefix in (self.failed, self.waiting))
        if (item := await methods.get(self.client, failed, timeout=timeout)) is None:
            return False
        unchanged = (matches(failed, item.revision), matches(waiting, 0))
        move = (DeleteRange(failed), PutKey(waiting, item.value))
        return await self._execute(Txn(unchanged, move), timeout)

    # ---- finding a job

    async def survey(self) -> QueueSurvey:
        prefixes = (self.waiting, self.running, self._claims, self._idle)
        cluster = self.client._cluster()  # before the read, so that a watch notices a recovery
        revision, counts = await self._count(prefixes, None)
        cluster = cluster or self.client._cluster()
        assert cluster is not None, "it has answered"
        return QueueSurvey(Position(cluster, revision), *counts)

    async def ids(self, prefix: bytes, limit: int | None = None) -> list[bytes]:
        """The first jobs with a prefix."""
        names = await methods.list_names(
            self.client, prefix, after=None, limit=limit, revision=None, stale=False, timeout=None
        )
        return [name[len(prefix) :] for name in names]

    async def unclaimed(self) -> list[bytes]:
        """The running jobs whose claim has ended."""
        running, claimed = await self.ids(self.running), {*await self.ids(self._claims)}
        return [job_id for job_id in running if job_id not in claimed]

    async def announce_idle(self, lease: int) -> None:
        await self._execute(Txn((), (PutKey(self._idle_key(lease), _owner(), lease),)))

    async def claim_waiting(self, job_id: bytes, lease: int) -> JobClaim | None:
        """None if another worker was faster."""
        if (item := await methods.get(self.client, self.waiting + job_id)) is None:
            return None
        running = self.running + job_id
        move = Txn((matches(running, 0),), (DeleteRange(item.key), PutKey(running, item.value)))
        return await self._claim(job_id, item, 1, lease, move)

    async def claim_again(self, job_id: bytes, lease: int) -> JobClaim | None:
        """Like `claim_waiting`, for a running job whose claim has ended."""
        if (item := await methods.get(self.client, self.running + job_id)) is None:
            return None
        # The version counts the attempts, also those that kill their worker.
        count = Txn((), (PutKey(item.key, keeps_value=True),))
        return await self._claim(job_id, item, item.version + 1, lease, count)

    async def _claim(
        self, job_id: bytes, item: Item, attempt: int, lease: int, also: Txn
    ) -> JobClaim | None:
        key, token = self._claims + job_id, _owner() + b" " + secrets.token_hex(8).encode()
        # A full store has a reserve for a transaction with a deletion and a leased key.
        txn = Txn(
            (matches(item.key, item.revision), matches(key, 0), *also.compares),
            (PutKey(key, token, lease), DeleteRange(self._idle_key(lease)), *also.success),
        )
        return JobClaim(job_id, item.value, attempt, token) if await self._execute(txn) else None

    # ---- ending a claim. These change nothing if it is lost, so they can be repeated

    def removal(self, claim: JobClaim, changes: Txn) -> Txn:
        """Remove a job with these changes. The first outcome says whether the claim was held."""
        key, running = self._claims + claim.id, self.running + claim.id
        # A restore keeps the claim, but may undo the start of the job.
        is_held = (matches(key, claim.token), exists(running))
        steps = (DeleteRange(key), DeleteRange(running), *changes.success)
        return Txn(is_held, (Txn(changes.compares, steps),))

    async def remove(self, claim: JobClaim) -> bool:
        return await self._execute(self.removal(claim, Txn()))

    async def put_aside(self, claim: JobClaim) -> bool:
        put = PutKey(self.failed + claim.id, claim.data)
        return await self._execute(self.removal(claim, Txn((), (put,))))

    async def give_back(self, claim: JobClaim, timeout_s: float) -> bool:
        key = self.waiting + claim.id
        create = Txn((matches(key, 0),), (PutKey(key, claim.data),))
        return await self._execute(self.removal(claim, create), timeout_s)

    async def postpone(self, claim: JobClaim) -> bool:
        """Let the claim end after the delay. Workers then find the job as that of a dead worker."""
        key, ttl = self._claims + claim.id, self.retry_delay_s
        if not ttl:
            return await self._execute(Txn((matches(key, claim.token),), (DeleteRange(key),)))
        return bool(await methods.compare_and_set(self.client, key, claim.token, "delay", ttl=ttl))

    def describe(self, claim: JobClaim) -> str:
        return f"the job {key_text(claim.id)!r} of the queue {key_text(self.prefix)!r}"

    def _idle_key(self, lease: int) -> bytes:
        return self._idle + b"%016x" % lease

    async def _count(
        self, prefixes: tuple[bytes, ...], timeout: float | None
    ) -> tuple[int, list[int]]:
        """The revision, and the number of keys with each prefix."""
        reads = tuple(GetRange(prefix, prefix_end(prefix), 0) for prefix in prefixes)
        result = await keyspace_of(self.client).txn(Txn((), reads), timeout=timeout)
        return result.revision, [step.total for step in result.steps]

    async def _execute(self, txn: Txn, timeout: float | None = None) -> bool:
        return all((await keyspace_of(self.client).execute(txn, timeout)).succeeded)


def _owner() -> bytes:
    return f"{socket.gethostname()}:{os.getpid()}".encode()


def _delay_s(delay: object) -> float:
    least_s, most_s = TTL_MS_MINIMUM // 1_000, TTL_MS_MAXIMUM // 1_000
    if calls.is_number(delay) and (delay == 0 or least_s <= delay <= most_s):
        return delay
    raise InvalidRequest(
        f"retry_delay is 0, or a number of seconds from {least_s} to {most_s:,}, not {delay!r}"
    )
