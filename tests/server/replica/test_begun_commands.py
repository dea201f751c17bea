"""A replica with a user's state machine finishes each command that it has begun."""

import random
from collections import defaultdict
from unittest.mock import patch

import pytest

from raftudp.core.consensus.vocabulary import Index, Role
from raftudp.core.store.commands import Call, Operation, Put
from raftudp.core.store.keys.slices import RecordsSlice
from raftudp.core.store.restores.commands import RestoreBlock
from raftudp.feature_level import RESTORES
from raftudp.formats.wire.admin_messages import ForceSkip, RaiseLevel, RecoverEpoch, StartMachine
from raftudp.formats.wire.client_messages import RefusalReason
from tests.core.store.restoring import BEGIN, RECORD, SWITCH, backup_of, state_with
from tests.core.store.words_machine import Words
from tests.in_memory_cluster import ELECTION_US, InMemoryClient, InMemoryCluster, Node
from tests.marks import thorough
from tests.server.replica.long_commands import KEYS, SHARE, begin, iterate_until, set_all

SLOW_STEP_US = 50_000


class Scene:
    """A cluster whose replicas need many iterations for a long command, and can lack memory."""

    def __init__(self, size: int) -> None:
        self.without_memory: set[str] = set()
        """The replicas on which `load` and the call `big` raise MemoryError."""
        self._running = ""
        scene = self

        class Demanding(Words):
            def apply(self, command: bytes) -> bytes:
                if command == b"big":
                    scene.allocate()
                return super().apply(command)

            def load(self, data: bytes) -> None:
                if data == b"backup ":
                    scene.allocate()
                super().load(data)

        self.cluster = InMemoryCluster(size, machine=Demanding, body_bytes=60_000).create_cluster()
        self.nodes = self.cluster.nodes
        for node in self.nodes.values():
            self.prepare(node)

        self.client = self.cluster.connect()
        self.client.command(self.cluster.leader(), RaiseLevel(RESTORES))
        self.client.command(self.cluster.leader(), StartMachine())
        self.cluster.run(ELECTION_US)

    def prepare(self, node: Node) -> None:
        """Give the replica short iterations, and note when it is the one that runs."""
        node.replica.budget.share = SHARE
        handle = node.replica.handle

        def noting(*arguments: object) -> None:
            self._running = node.name
            handle(*arguments)
            self._running = ""

        node.replica.handle = noting

    def allocate(self) -> None:
        if self._running in self.without_memory:
            raise MemoryError

    def run_slowly(self, duration_us: int) -> None:
        """Let time pass with so few iterations that a long command outlasts an election."""
        for _ in range(duration_us // SLOW_STEP_US):
            self.cluster.now_us += SLOW_STEP_US
            for node in self.nodes.values():
                node.iterate([], [], self.cluster.now_us)
            self.cluster.deliver()

    def cut_off_during_switch(self) -> Index:
        """Cut off the leader in the middle of a restore for which the others lack the memory.
        Returns the index of the switch.
        """
        leader = self.cluster.leader()
        self.without_memory = set(self.nodes) - {leader.name}
        for operation in restore():
            self.cluster.run(SLOW_STEP_US)
            self.client.execute(operation)

        iterate_until(self.cluster, lambda: is_building(leader))
        self.cluster.cut_off.add(leader.name)
        return leader.state.last_applied + 1

    def force_skip(self, index: int) -> RefusalReason | None:
        """Ask the leader once to skip the command. Returns its refusal."""
        answer = InMemoryClient(self.cluster).command(self.cluster.leader(), ForceSkip(index))
        return getattr(answer, "reason", None)

    def assert_equal_data(self) -> None:
        """Replicas at one index have the same data, unless they are in the middle of a command."""
        digests = defaultdict(set)
        for node in self.nodes.values():
            if not node.state.is_applying:
                digests[node.state.last_applied].add(node.state.digest())
        assert all(len(different) == 1 for different in digests.values())


def restore() -> list[Operation]:
    """The commands of a restore whose switch is long, both before and after it calls `load`."""
    saved = backup_of(state_with(Call(b"backup"), machine=Words))
    slices = tuple(RecordsSlice([key], [RECORD]) for key in KEYS)
    block = RestoreBlock(saved.restore_id, 0, saved.slices + slices)
    return [BEGIN._replace(machine="Words", machine_version=1, memory_bytes=10**6), block, SWITCH]


def is_building(node: Node) -> bool:
    """Whether the switch of a restore has loaded the state machine, and builds the new store."""
    pending = node.state.restore
    return node.state.is_applying and pending is not None and pending.new_store is not None


def test_a_former_leader_finishes_a_committed_write() -> None:
    """It has lost both followers, and is needed for a stale read or a backup."""
    scene = Scene(3)
    leader = scene.cluster.leader()
    leader.replica.budget.share = 2
    index = begin(scene.client, set_all(b"new"))

    scene.cluster.cut_off.add(leader.name)
    scene.run_slowly(ELECTION_US)
    assert leader.replica.latest_status.role is not Role.LEADER
    assert leader.state.is_half_applied

    iterate_until(scene.cluster, lambda: leader.state.last_applied == index)
    assert InMemoryClient(scene.cluster).get(leader, KEYS[-1]) == b"new"


@pytest.mark.parametrize("returns", ["during the switch", "later"])
def test_a_former_leader_does_not_keep_a_restore_that_was_skipped(returns: str) -> None:
    """It was cut off during the switch, and the others lack the memory for `load`."""
    scene = Scene(3)
    former = scene.cluster.leader()
    index = scene.cut_off_during_switch()

    former.replica.budget.share = 2
    scene.run_slowly(ELECTION_US)
    iterate_until(scene.cluster, lambda: scene.force_skip(index) is None)
    assert former.state.is_applying

    if returns == "later":
        scene.cluster.run(ELECTION_US)
    scene.cluster.cut_off.clear()
    scene.run_slowly(ELECTION_US // 4)
    former.replica.budget.share = SHARE
    scene.cluster.run(3 * ELECTION_US)

    for node in scene.nodes.values():
        assert node.replica.state(scene.cluster.now_us) == "ready"
        assert node.replica.state_machine.keys_count == 0
    scene.assert_equal_data()


def test_a_leader_accepts_no_skip_during_a_retry_that_succeeds() -> None:
    scene = Scene(3)
    index = scene.cut_off_during_switch()

    others = [scene.nodes[name] for name in scene.without_memory]
    while not any(node.replica.machine_stopped_at for node in others):
        scene.cluster.run(SLOW_STEP_US)
    leader = scene.cluster.leader()
    scene.without_memory.clear()
    iterate_until(scene.cluster, lambda: is_building(leader))

    assert scene.force_skip(index) is RefusalReason.NOT_READY
    scene.cluster.cut_off.clear()
    scene.cluster.run(3 * ELECTION_US)

    for node in scene.nodes.values():
        assert node.replica.instances_started == 1
        assert node.replica.state_machine.keys_count == len(KEYS)
    scene.assert_equal_data()


def test_a_survivor_that_would_drop_its_data_refuses_a_recovery() -> None:
    """It has executed the switch and received its SKIP entry. Then the others are lost."""
    scene = Scene(3)
    survivor = scene.cluster.leader()
    index = scene.cut_off_during_switch()
    scene.cluster.run(ELECTION_US)
    scene.cluster.cut_off.clear()
    scene.run_slowly(4 * SLOW_STEP_US)

    leader = scene.cluster.leader()
    scene.cluster.cut_off = set(scene.nodes) - {leader.name, survivor.name}
    with patch.object(survivor, "send_messages"):  # so the entry is not committed
        scene.force_skip(index)
    scene.cluster.cut_off.add(leader.name)
    scene.cluster.run(ELECTION_US)

    epoch = scene.cluster.identity._replace(epoch=2, epoch_id=b"r" * 16)
    answer = InMemoryClient(scene.cluster).command(survivor, RecoverEpoch(epoch))
    scene.cluster.run(ELECTION_US)
    assert survivor.replica.state_machine.keys_count == len(KEYS)
    assert answer.reason is RefusalReason.UNSAFE


def test_the_end_of_a_command_does_not_end_the_iteration() -> None:
    """A backlog would otherwise take twice as many iterations."""
    scene = Scene(1)
    leader = scene.cluster.leader()
    scene.client.execute(set_all(b"new"), Put(b"next", b""))
    iterate_until(scene.cluster, lambda: leader.state.is_applying)
    assert not leader.state.is_half_applied  # otherwise the applier pauses for waiting reads

    leader.replica.budget.share = 100_000
    leader.iterate([], [], scene.cluster.now_us)
    assert leader.state.get(b"next")


class RandomSchedule:
    """Long commands, cuts, lack of memory, forced skips and restarts, in the order of a seed."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.scene = Scene(1 + seed % 5)
        self.cluster = self.scene.cluster

    def run(self) -> None:
        for _ in range(5):
            self.scene.without_memory = self.some_replicas()
            self.begin_command()
            for _ in range(6):
                self.random.choice([self.cut, self.heal, self.change_memory, self.restart])()
                self.wait()
                self.skip()
                self.scene.assert_equal_data()

            self.heal()
            self.cluster.run(ELECTION_US)
            self.scene.assert_equal_data()

        self.scene.without_memory.clear()
        self.cluster.run(5 * ELECTION_US)
        self.scene.assert_equal_data()
        assert not any(node.state.is_applying for node in self.scene.nodes.values())

    def some_replicas(self) -> set[str]:
        return {name for name in self.scene.nodes if self.random.random() < 0.7}

    def leaders(self) -> list[Node]:
        nodes = self.scene.nodes.values()
        return [node for node in nodes if node.replica.latest_status.role is Role.LEADER]

    def begin_command(self) -> None:
        """Send a command, and stop when the leader has done a part of it."""
        client = self.scene.client
        for leader in self.leaders():
            if leader.replica.state(self.cluster.now_us) != "ready":
                continue

            choices = [restore(), restore(), [set_all(self.random.randbytes(1))], [Call(b"big")]]
            self.scene.without_memory.discard(leader.name)
            for operation in [Put(b"k", self.random.randbytes(1)), *self.random.choice(choices)]:
                self.cluster.run(SLOW_STEP_US)
                client.send(leader, client.write(leader, {next(client.sequences): operation}))
            self.scene.run_slowly(self.random.randrange(10) * SLOW_STEP_US)

    def cut(self) -> None:
        self.cluster.cut_off = {node.name for node in self.leaders()}

    def heal(self) -> None:
        self.cluster.cut_off.clear()

    def change_memory(self) -> None:
        self.scene.without_memory = self.some_replicas()

    def restart(self) -> None:
        """Replace a replica by an empty one, if the cluster tolerates that."""
        states = [node.replica.state(self.cluster.now_us) for node in self.scene.nodes.values()]
        if len(states) >= 3 and set(states) == {"ready"} and self.random.random() < 0.5:
            name = self.random.choice(list(self.scene.nodes))
            self.scene.prepare(self.cluster.restart(name))

    def wait(self) -> None:
        self.scene.run_slowly(self.random.randrange(ELECTION_US))

    def skip(self) -> None:
        for leader in self.leaders():
            if index := leader.replica.machine_stopped_at:
                InMemoryClient(self.cluster).command(leader, ForceSkip(index))


@pytest.mark.parametrize("seed", [*range(2, 7), *thorough(*range(7, 100))])
def test_replicas_at_one_index_have_the_same_data(seed: int) -> None:
    RandomSchedule(seed).run()
