"""Situations with many leases, which are kept alive as Go's client for etcd does it."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from itertools import takewhile

from raftudp.gateways.etcd.protocol.messages import pb
from tests.suites.performance.stress.grpc_client import Call, Connection, encoded
from tests.suites.performance.stress.trial import Trial, for_each

TTL_S = 10
REPEAT_S = 0.5
HOLDING_S = 14.0
"""Longer than a lease lasts without a renewal: raftudp waits 20% longer than its time to live."""


class Keeper:
    """Renews leases on one stream, as `clientv3.Lease.KeepAlive` does.

    Every 500 ms it sends each renewal that is due, also if it has sent it before. A lease is due a
    third of its time to live after its latest answer. It is given up if the server says that it has
    ended, or if no answer came for its time to live.
    """

    def __init__(self, trial: Trial, ttl_s: int) -> None:
        self._trial, self._ttl_s = trial, ttl_s
        self.alive: dict[int, tuple[float, float, bytes]] = {}
        """For each lease: when it is due, when it is given up, and its request."""
        self.sent = 0

    async def grant(self, connection: Connection, lease: int) -> None:
        request = pb.LeaseGrantRequest(ID=lease, TTL=self._ttl_s)
        if await self._trial.attempt(connection, "Lease/LeaseGrant", request) is None:
            await asyncio.sleep(REPEAT_S)
            return
        now_s = time.monotonic()
        self.alive[lease] = now_s, now_s + self._ttl_s, encoded(pb.LeaseKeepAliveRequest(ID=lease))
        self._trial.held.add(lease)

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        task = asyncio.create_task(self._run())
        try:
            yield
        finally:
            task.cancel()

    async def _run(self) -> None:
        while True:
            connection, call = await self._trial.connect(), Call(self._take, self._end)
            connection.open("Lease/LeaseKeepAlive", call)
            while call.id in connection.calls:
                for request in self._due():
                    connection.send(call, request)
                    self.sent += 1
                while call.unsent:  # Go's client waits for flow control too
                    await asyncio.sleep(0.01)
                await asyncio.sleep(REPEAT_S)

    def _due(self) -> list[bytes]:
        self.give_up_late_leases()
        now_s = time.monotonic()
        return [request for due_s, _, request in self.alive.values() if due_s <= now_s]

    def give_up_late_leases(self) -> None:
        now_s = time.monotonic()
        for lease in [lease for lease, (_, end_s, _) in self.alive.items() if end_s < now_s]:
            del self.alive[lease]

    def _take(self, message: bytes) -> None:
        response, now_s = pb.LeaseKeepAliveResponse.FromString(message), time.monotonic()
        lease, ttl_s = response.ID, response.TTL
        if known := self.alive.get(lease):
            if ttl_s > 0 and now_s <= known[1]:
                self.alive[lease] = now_s + ttl_s / 3, now_s + ttl_s, known[2]
            else:
                del self.alive[lease]

    def _end(self, error: str | None) -> None:
        self._trial.refused[f"the stream of renewals ended: {error}"] += 1


async def _keep(trial: Trial, count: int, granting_s: float, *, kills_leader: bool) -> None:
    """Leases that could not be granted within `granting_s` are left out."""
    keeper, connection = Keeper(trial, TTL_S), await trial.connect()
    async with trial.observed(planned_s=granting_s + HOLDING_S), keeper.running():
        end_s = time.monotonic() + granting_s
        leases = takewhile(lambda _: time.monotonic() < end_s, range(1, count + 1))
        try:
            await for_each(leases, 256, lambda lease: keeper.grant(connection, lease))
            if len(trial.held) < count:
                trial.notes.append(f"only {len(trial.held):,} were granted in {granting_s:g} s")
            if kills_leader:
                await asyncio.sleep(TTL_S / 3)
                await trial.kill_leader()
            await asyncio.sleep(HOLDING_S)
        finally:
            keeper.give_up_late_leases()
            trial.lost = trial.held - keeper.alive.keys()
            trial.notes.append(f"{keeper.sent:,} renewals were sent")
        listed = await trial.insist("Lease/LeaseLeases", pb.LeaseLeasesRequest())
        trial.kept = {lease.ID for lease in listed.leases} - trial.lost
        trial.lost = trial.held - trial.kept


async def keep_leases(trial: Trial) -> None:
    count = trial.scaled(20_000)
    trial.what = f"{count:,} leases of {TTL_S} s are kept alive"
    await _keep(trial, count, 25, kills_leader=False)


async def keep_leases_through_a_death(trial: Trial) -> None:
    count = trial.scaled(50_000)
    trial.what = f"{count:,} leases of {TTL_S} s are kept alive, and the leader dies"
    await _keep(trial, count, 60, kills_leader=True)
