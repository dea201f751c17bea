"""A recovery loses the entry in which a write had a conflict, and keeps another copy of it."""

from typing import Final

from raftudp.client.async_client import AsyncClient
from raftudp.core.consensus.vocabulary import Role
from raftudp.errors import ClientError, NotDone
from raftudp.formats.wire.client_messages import Read
from raftudp.simulation.applications.client_process import ClientProcess
from raftudp.simulation.applications.records import COUNTER, Addition, CounterMethod
from raftudp.simulation.environment.simulated_clock import MILLION
from raftudp.simulation.network.transport import RequestPacket
from raftudp.simulation.users.operators import recovery
from tests.simulation.schedules.world_schedules import ScriptedWorld

START: Final = 5
AMOUNT: Final = 100


class ConflictWorld(ScriptedWorld):
    """A cluster in which the write of an `update` has two copies.

    1. The leader is cut off. It appends the first copy, which it can't commit.
    2. The others elect a leader, and a second client changes the counter.
    3. More than 5 s after the first copy, the new leader commits the second one, with a conflict.
    4. The caller's next read gets no answer.
    """

    method = CounterMethod.UPDATE

    def __init__(self, seed: int, timeout_s: float = 60) -> None:
        super().__init__(3, seed)
        self.create_cluster()
        self.survivor = self.leader
        self.others = [name for name in self.names if name != self.survivor.name]
        self.error: ClientError | None = None
        self.call = self.service.records.additions[AMOUNT] = Addition(self.method)
        self._timeout_s = timeout_s
        self._reads = 0

        self.caller = self.service._start("caller", self._call)
        self.run_s(3)
        assert self.survivor.state.role is not Role.LEADER

        rival = self.service._start("rival", self._compete)
        self.run_s(3)
        assert not rival.is_alive

        committed = len(self.checks.committed)
        self.network.start_intercepting(self._is_lost)
        self.network.mend()
        self.isolate(self.survivor.name)
        self.run_until(lambda: len(self.checks.committed) > committed, step_us=10_000)
        self.run_s(1)

    async def _call(self, process: ClientProcess) -> None:
        client = process.client
        await self._increment(client, START)

        try:
            self.call.result = await self._add_amount(client)
        except ClientError as error:
            self.error = error
            self.call.refused_in = client.cluster if isinstance(error, NotDone) else None
            self.call.is_refused = isinstance(error, NotDone)

    async def _add_amount(self, client: AsyncClient) -> int:
        item = await client.update(COUNTER, self._add, keep_lease=False, timeout=self._timeout_s)
        assert item is not None
        return int(item.value)

    def _add(self, old: bytes | None) -> bytes:
        self._reads += 1
        if self._reads == 1:
            self._cut_off_with_leader()
        return b"%d" % (int(old or 0) + AMOUNT)

    def _cut_off_with_leader(self) -> None:
        self.isolate(self.survivor.name)
        for name in self.others:
            self.network.cut(self.caller.name, name)

    async def _compete(self, process: ClientProcess) -> None:
        await self._increment(process.client, 1)

    async def _increment(self, client: AsyncClient, amount: int) -> None:
        addition = self.service.records.additions[amount] = Addition(CounterMethod.INCREMENT)
        addition.result = await client.increment(COUNTER, amount)

    def _is_lost(self, _source: str, _destination: str, packet: object) -> bool:
        return isinstance(packet, RequestPacket) and isinstance(packet.request.request, Read)

    def recover(self) -> None:
        """Wipe the other replicas, and continue from the first leader. The caller notices nothing
        until the cluster is open again.
        """
        self.caller.pause(20_000_000)
        for name in self.others:
            self.pods.latest[name].wipe()
        self.network.mend()
        self.run_s(2)

        self.start_operator(recovery(self.names, self.survivor.name, ()))
        self.run_until(lambda: not self.administrators.running, step_us=10_000)

        self.network.stop_intercepting(self._is_lost)
        self.caller.pause(0)
        self.run_until(lambda: not self.caller.is_alive, step_us=10_000)

    @property
    def counter(self) -> int:
        item = self.leader.state_machine.get(COUNTER)
        assert item is not None
        return int(item.value)


class RefusedIncrementWorld(ConflictWorld):
    """The second copy of an `Increment` is refused, because the number now ends with a newline. So
    `increment` turns to its loop of a read and a compare-and-set.
    """

    method = CounterMethod.INCREMENT

    async def _add_amount(self, client: AsyncClient) -> int:
        self._cut_off_with_leader()
        return await client.increment(COUNTER, AMOUNT, timeout=self._timeout_s)

    async def _compete(self, process: ClientProcess) -> None:
        await process.client.put(COUNTER, f"{START}\n")


class UnsentRetryWorld(ConflictWorld):
    """The `update` reads again, but then no leader takes its retry. The retry expects the value
    that the first copy writes.
    """

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self.run_until(lambda: self._reads == 2, step_us=10_000)
        self.run_s(4)

    async def _compete(self, process: ClientProcess) -> None:
        await self._increment(process.client, 1)
        await self._increment(process.client, AMOUNT - 1)

    def _add(self, old: bytes | None) -> bytes:
        if self._reads == 1:
            self.isolate(self.leader.name)
            self.caller.pause(3 * MILLION)  # until the leader has stepped down
        return super()._add(old)

    def _is_lost(self, _source: str, _destination: str, _packet: object) -> bool:
        return False


def refused_increment(seed: int) -> None:
    """Recover a `RefusedIncrementWorld`, and check the counter."""
    with RefusedIncrementWorld(seed) as world:
        world.recover()
        world.heal_and_judge()


def unsent_retry(seed: int) -> None:
    """Recover an `UnsentRetryWorld`, and check the counter."""
    with UnsentRetryWorld(seed) as world:
        world.recover()
        world.heal_and_judge()
