"""A recovery can lose the entry in which a write had a conflict, and keep another copy of it."""

import pytest

from raftudp.core.consensus.vocabulary import Role
from raftudp.errors import ClientError, NotDone, OutcomeUnknown
from raftudp.formats.wire.client_messages import Read
from raftudp.simulation.applications.client_process import ClientProcess
from raftudp.simulation.applications.records import COUNTER, Addition
from raftudp.simulation.checks.violations import Violation
from raftudp.simulation.network.transport import RequestPacket
from raftudp.simulation.users.operators import recovery
from tests.simulation.schedules.world_schedules import ScriptedWorld

AMOUNT = 100


class ConflictWorld(ScriptedWorld):
    """A cluster in which the write of an `update` has two copies.

    1. The leader is cut off. It appends the first copy, which it can't commit.
    2. The others elect a leader, and a second client changes the counter.
    3. More than 5 s after the first copy, the new leader commits the second one, with a conflict.
    """

    def __init__(self, timeout_s: float) -> None:
        super().__init__(3, 0)
        self.create_cluster()
        self.survivor = self.leader
        self.others = [name for name in self.names if name != self.survivor.name]
        self.error: ClientError | None = None
        self.call = self.service.records.additions[AMOUNT] = Addition("update")
        self._timeout_s = timeout_s
        self._has_read = False

        self.caller = self.service._start("caller", self._update)
        self.run_s(3)
        assert self.survivor.state.role is not Role.LEADER

        rival = self.service._start("rival", lambda one: self.service._add(one, "increment"))
        self.run_s(3)
        assert not rival.is_alive

        committed = len(self.checks.committed)
        self.network.intercept = self._is_read
        self.network.mend()
        self.isolate(self.survivor.name)
        self.run_until(lambda: len(self.checks.committed) > committed, step_us=10_000)
        self.run_s(1)

    async def _update(self, process: ClientProcess) -> None:
        client = process.client
        await client.put("session", "is open")

        try:
            item = await client.update(
                COUNTER, self._add, keep_lease=False, timeout=self._timeout_s
            )
        except ClientError as error:
            self.error = error
            self.call.refused_in = client.cluster if isinstance(error, NotDone) else None
            self.call.is_refused = isinstance(error, NotDone)
        else:
            assert item is not None
            self.call.result = int(item.value)

    def _add(self, old: bytes | None) -> bytes:
        if not self._has_read:
            self._has_read = True
            self.isolate(self.survivor.name)
            for name in self.others:
                self.network.cut(self.caller.name, name)

        return b"%d" % (int(old or 0) + AMOUNT)

    @staticmethod
    def _is_read(_source: str, _destination: str, packet: object) -> bool:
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

        self.network.intercept = None
        self.caller.pause(0)
        self.run_until(lambda: not self.caller.is_alive, step_us=10_000)

    @property
    def counter(self) -> int:
        item = self.leader.state_machine.get(COUNTER)
        assert item is not None
        return int(item.value)


def test_a_recovery_can_execute_a_write_whose_conflict_it_loses() -> None:
    with ConflictWorld(timeout_s=10) as world:
        assert isinstance(world.error, NotDone)
        assert "contention" in str(world.error)
        assert world.counter < AMOUNT

        world.recover()

        assert world.counter == AMOUNT
        world.heal_and_judge()

        # A client that knows of the recovery must not rely on the conflict.
        world.call.refused_in = world.leader.state.cluster
        with pytest.raises(Violation, match=f"changes by {AMOUNT}"):
            world.heal_and_judge()


def test_an_update_does_not_repeat_its_write_after_a_recovery() -> None:
    with ConflictWorld(timeout_s=60) as world:
        assert world.caller.is_alive

        world.recover()

        assert world.counter == AMOUNT
        assert isinstance(world.error, OutcomeUnknown)
        world.heal_and_judge()
