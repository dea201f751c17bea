"""Schedules in which a deposed leader answers a confirmed read, and something seems to confirm it.

The leader stands still while it is deposed. So it still leads, for all it knows, when the read
arrives. `checks.current_reads` judges the result.
"""

from copy import copy, deepcopy
from random import Random
from typing import Final
from unittest.mock import patch

from raftudp.client.requests import ClientOperation, Get
from raftudp.client.results import Value, Written
from raftudp.core.consensus.vocabulary import Role
from raftudp.core.store.commands import Put
from raftudp.errors import ClientError
from raftudp.formats.wire.client_messages import ConfirmedRead, Invitation, TermAnswer
from raftudp.simulation.clients.clients import TIMEOUT_US
from raftudp.simulation.network.network import HeldPacket
from raftudp.simulation.network.transport import AnswerPacket, RequestPacket
from raftudp.simulation.servers.process import Process
from raftudp.simulation.servers.simulated_storage import Disk
from raftudp.simulation.settings import DrawnFaults
from raftudp.simulation.users.operators import recovery
from tests.simulation.schedules.renewal_schedules import ScriptedCaller
from tests.simulation.schedules.world_schedules import ScriptedWorld

KEY: Final = b"key"
READER: Final = "reader"
READS_MAXIMUM: Final = 200
"""The number of reads within which a lone client must be invited."""
SHORT_TIMEOUT_US: Final = 2_000
"""A read that ends after this time has not yet made its client look for another leader."""


def confirmer_follows_another_leader(seed: int) -> None:
    """The client reaches both the deposed leader and its confirmer, which is in a later term."""
    with _ReadingWorld(3, seed) as world:
        world.create_cluster()
        world.find_confirmers()
        world.read_from(world.depose_leader())


def address_leads_to_another_confirmer(seed: int) -> None:
    """One of two confirmers stays with the deposed leader, and gets the other one's address. So it
    answers both questions of a read.
    """
    with _ReadingWorld(5, seed) as world:
        world.create_cluster()
        loyal, other = world.find_confirmers()
        deposed = world.depose_leader(loyal)

        world.moved[other] = loyal
        world.read_from(deposed)


def confirmation_arrives_again(seed: int) -> None:
    """A confirmer's answer to an earlier read arrives again, after it has elected another
    leader.
    """
    with _ReadingWorld(3, seed) as world:
        world.create_cluster()
        (confirmer,) = world.find_confirmers()
        earlier = world.confirmation
        assert earlier is not None
        deposed = world.depose_leader()

        world.network.cut(READER, confirmer)
        world.network.deliver_soon([earlier])
        world.read_from(deposed)


def cluster_outgrows_the_confirmers(seed: int) -> None:
    """A client finds its one confirmer among three members. Then two more are added, and elect
    another leader with the third.
    """
    with _ReadingWorld(3, seed) as world:
        world.create_cluster()
        (confirmer,) = world.find_confirmers()

        for name in ("ss-3", "ss-4"):
            world.pods.add(name)
        world.names = tuple(world.pods.wanted)
        world.run_until(lambda: all(one.state.is_member for one in world.pods.running()))
        world.run_s(1)

        world.read_from(world.depose_leader(confirmer))


def confirmer_restarts_with_an_old_copy(seed: int) -> None:
    """A confirmer elects another leader. Then it restarts with a copy of its disk from before that,
    and reaches no server that could tell it so.
    """
    with _ReadingWorld(3, seed) as world:
        world.give_disks()
        world.create_cluster()
        (name,) = world.find_confirmers()
        confirmer = world.pods.latest[name]
        assert confirmer.disk is not None

        world.run_s(1)
        files = deepcopy(confirmer.disk.files)
        # The checks allow no old copies, so their record of the disk goes back too.
        record = copy(world.checks._instances[confirmer.identity])
        record.durable = list(record.durable)
        deposed = world.depose_leader()

        world.isolate(name)
        confirmer.crash()
        confirmer.disk.files = files
        confirmer.disk.pending = ()
        world.checks._instances[confirmer.identity] = record
        world.pods.start(name)

        world.read_from(deposed)


def survivor_reaches_the_term_of_the_old_epoch(seed: int) -> None:
    """A follower misses two terms. A recovery from it adds two, so the new epoch has the same term
    as the old one, whose leader was declared gone but still runs.

    The client has its invitation from before the recovery, and finds its confirmer after it.
    """
    with _ReadingWorld(3, seed) as world:
        world.create_cluster()
        survivor = next(one for one in world.pods.running() if one is not world.leader)
        world.isolate(survivor.name)
        world.run_s(1)
        world.transfer_leadership()
        world.transfer_leadership()
        world.await_invitation()

        deposed = world.leader
        deposed.pause()
        world.network.mend()
        world.isolate(deposed.name)
        (lost,) = set(world.names) - {deposed.name, survivor.name}
        world.forget(lost)

        # The checks allow no recovery while a quorum has its data, but they know more than a user.
        with patch.object(world.pods, "is_lost", return_value=True):
            world.start_operator(recovery(world.names, survivor.name, [deposed.name]))
            world.run_until(lambda: world.checks.moment().cluster != deposed.state.cluster)
        assert survivor.state.current_term == deposed.state.current_term

        deposed.resume()
        world.call(world.reader, Get(KEY), SHORT_TIMEOUT_US)
        world.read_from(deposed)


class _ReadingWorld(ScriptedWorld):
    """A cluster with one reader, whose messages it watches."""

    def __init__(self, servers: int, seed: int) -> None:
        super().__init__(servers, seed)
        self.reader = self._start_caller(READER, self.names)
        self.moved: dict[str, str] = {}
        """The servers that get the reader's requests, by the name to which it sends them."""
        self.confirmation: HeldPacket | None = None
        """The latest answer of a confirmer."""
        self._confirmed_read: ConfirmedRead | None = None
        self._is_invited = False
        self.network.start_intercepting(self._watch)

    def _draw_faults(self, random: Random) -> DrawnFaults:
        """With even delays, each follower answers before the leader's round ends."""
        return super()._draw_faults(random)._replace(delay_us=50, batch_interval_us=1)

    def _start_caller(self, name: str, servers: tuple[str, ...]) -> ScriptedCaller:
        caller = ScriptedCaller(self._new_environment(servers), name)
        self._callers[name] = caller
        return caller

    def _watch(self, source: str, destination: str, packet: object) -> bool:
        if isinstance(packet, AnswerPacket) and destination == READER:
            if isinstance(packet.answer, Invitation):
                self._is_invited = True
            elif isinstance(packet.answer, TermAnswer):
                self.confirmation = HeldPacket(source, destination, packet)

        if isinstance(packet, RequestPacket) and source == READER:
            if isinstance(packet.request.request, ConfirmedRead):
                self._confirmed_read = packet.request.request
            if destination in self.moved:
                self.network.deliver_soon([HeldPacket(source, self.moved[destination], packet)])
                return True
        return False

    def create_cluster(self) -> None:
        """Create the cluster, and write the key."""
        super().create_cluster()
        self._write(b"old", self.names)

    def _write(self, value: bytes, servers: tuple[str, ...]) -> None:
        writer = self._start_caller(f"writer-{len(self._callers)}", servers)
        assert isinstance(self.call(writer, Put(KEY, value)), Written)

    def give_disks(self) -> None:
        for name in self.names:
            self._disks[name] = Disk()

    def call(
        self, caller: ScriptedCaller, operation: ClientOperation, timeout_us: int = TIMEOUT_US
    ) -> Value | ClientError:
        """Run one operation to its end."""
        (handle,) = caller.send(operation, timeout_us=timeout_us)
        self.run_until(lambda: handle in caller.results)
        return caller.results[handle]

    def await_invitation(self) -> None:
        """Read until the leader invites the reader."""
        for _ in range(READS_MAXIMUM):
            self.call(self.reader, Get(KEY))
            self.run_s(1)
            if self._is_invited:
                return
        raise AssertionError("the reader is not invited")

    def find_confirmers(self) -> list[str]:
        """Read until a read is confirmed. Returns the names of the confirmers."""
        for _ in range(READS_MAXIMUM):
            self.call(self.reader, Get(KEY))
            if self._confirmed_read is not None:
                chosen = self._confirmed_read.confirmers
                return [p.name for p in self.pods.running() if p.identity.instance_id in chosen]
        raise AssertionError("no read is confirmed")

    def transfer_leadership(self) -> None:
        leader = self.leader
        leader.act(leader.replica.transfer_leadership)
        self.run_s(2)

    def depose_leader(self, *loyal: str) -> Process:
        """Pause the leader, cut it and the `loyal` followers off, and write at its successor.
        Returns the paused leader.
        """
        deposed = self.leader
        deposed.pause()
        minority = (deposed.name, *loyal)
        majority = tuple(name for name in self.names if name not in minority)
        for one in minority:
            for other in majority:
                self.network.cut(one, other)
                self.network.cut(other, one)

        self.run_until(lambda: self.leader is not deposed, step_us=10_000)
        self._write(b"new", majority)
        return deposed

    def read_from(self, deposed: Process) -> None:
        """Let the deposed leader continue, and send it a confirmed read."""
        deposed.resume()
        assert deposed.state.role is Role.LEADER

        self._confirmed_read = None
        self.call(self.reader, Get(KEY))
        assert self._confirmed_read is not None, "the reader has kept its confirmers"
