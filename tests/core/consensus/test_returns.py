"""Servers lose their data, return, join and leave, over a network that loses, repeats and
reorders messages. The safety checks see every step. If one server at a time loses its data, all
are members again at the end, with equal logs. If any number does, only safety in each epoch is
promised, and that a recovery helps.
"""

from collections import Counter
from random import Random

import pytest

from raftudp.core.consensus.inputs import (
    LeaveRequested,
    MemberAdditionRequested,
    MemberRemovalRequested,
    OpenRequested,
    TransferRequested,
)
from raftudp.core.consensus.trace import Action
from raftudp.core.consensus.vocabulary import Role
from raftudp.simulation.schedules.scripted_cluster import ScriptedCluster, opened
from tests.core.consensus.network import RandomNetwork

pytestmark = pytest.mark.thorough

SECOND_US = 1_000_000


class Instance:
    """One loss of data at a time.

    Commands, compactions, and servers that lose their data, join and leave.
    """

    def __init__(self, cluster: ScriptedCluster, network: RandomNetwork, seed: int) -> None:
        self.cluster = cluster
        self.network = network
        self.random = Random(f"life {seed}")
        self.proposed = 0
        self.is_quiet = False
        self.happened: Counter[str] = Counter()
        self.wanted = list(cluster.names)
        """The names that are to have a slot in the end."""
        network.call_at(cluster.now_us, self.propose)
        network.call_at(cluster.now_us + SECOND_US, self.strike)
        network.call_at(cluster.now_us, self.hand_over)

    def hand_over(self) -> None:
        """The runtime asks a leader that leaves to transfer leadership."""
        for name in self.leaders():
            if self.cluster.machines[name].is_leaving:
                self.cluster.step(name, TransferRequested("hand over", None))
        self.network.call_at(self.cluster.now_us + 200_000, self.hand_over)

    def propose(self) -> None:
        """A client writes to the leader."""
        for name in self.leaders():
            self.proposed += 1
            self.cluster.propose(name, f"{self.proposed}")
        if not self.is_quiet:
            self.network.call_at(self.cluster.now_us + 70_000, self.propose)

    def strike(self) -> None:
        """Cause a fault on one server, if no other server is catching up."""
        if self.is_quiet:
            return
        chosen = self.random.choice(["forget", "forget", "forget", "compact", "join", "go", "cut"])
        if chosen == "compact" or self.may_strike():
            getattr(self, chosen)()
            self.happened[chosen] += 1
        self.network.call_at(
            self.cluster.now_us + self.random.randint(100_000, 900_000), self.strike
        )

    def may_strike(self) -> bool:
        """Whether all servers have their data now."""
        return self.is_whole()

    def is_whole(self) -> bool:
        """Whether every wanted server is a member in a committed membership that all know."""
        for name in self.wanted:
            machine = self.cluster.machines.get(name)
            if machine is None:
                return False
            status = self.cluster.status(name)
            names = sorted(identity.name for identity in status.membership.identities())
            if names != sorted(self.wanted) or len(status.membership.members) != len(names):
                return False
            if not status.membership.is_filled_by(machine.identity):
                return False
            if not status.membership_committed or status.leader is None:
                return False
        return True

    def is_settled(self) -> bool:
        """Whether this is true, and all have the same commit index."""
        committed = {self.cluster.status(name).commit_index for name in self.wanted}
        return self.is_whole() and len(committed) == 1

    def forget(self) -> None:
        self.cluster.forget(self.random.choice(self.wanted))

    def compact(self) -> None:
        for name in sorted(self.cluster.machines):
            if self.random.random() < 0.7:
                self.cluster.compact(name)

    def join(self) -> None:
        if len(self.wanted) < 5:
            name = f"n{len(self.cluster.names)}"
            self.wanted.append(name)
            self.cluster.start(name)

    def go(self) -> None:
        """A member that does not lead leaves, or is removed and allowed again."""
        leaders = self.leaders()
        members = [n for n in self.wanted if self.cluster.role(n) is Role.FOLLOWER]
        if len(self.wanted) < 4 or not leaders or not members:
            return
        name = self.random.choice(members)
        if self.random.random() < 0.5:
            self.wanted.remove(name)
            self.cluster.step(name, LeaveRequested())
        else:
            self.cluster.step(leaders[0], MemberRemovalRequested("remove", name))
            self.network.call_at(self.cluster.now_us + 2 * SECOND_US, lambda: self.allow(name))

    def allow(self, name: str) -> None:
        """Repeat the request until a leader has executed it."""
        is_out = True
        for leader in self.leaders():
            self.cluster.step(leader, MemberAdditionRequested("allow", name))
            membership = self.cluster.status(leader).membership
            is_out = membership.member(name) is None and name in membership.dismissed
        if is_out:
            self.network.call_at(self.cluster.now_us + 300_000, lambda: self.allow(name))

    def leaders(self) -> list[str]:
        """The servers that lead now, or believe it."""
        machines = sorted(self.cluster.machines)
        return [name for name in machines if self.cluster.role(name) is Role.LEADER]

    def cut(self) -> None:
        self.cluster.cut_off(self.random.choice(self.wanted))
        self.network.call_at(self.cluster.now_us + 1_500_000, self.cluster.heal)


class WildLife(Instance):
    """Any number of servers can lose their data at the same time.

    An administrator sometimes checks the cluster, and recovers it from the server with the most
    recent data, if there is one.
    """

    def __init__(self, cluster: ScriptedCluster, network: RandomNetwork, seed: int) -> None:
        super().__init__(cluster, network, seed)
        self.recovered = 0
        network.call_at(cluster.now_us + 2 * SECOND_US, self.look)

    def may_strike(self) -> bool:
        """At any time, if one memory stays."""
        return len(self.survivors()) > 1

    def join(self) -> None:
        """No server joins: the others could not find one with a new name."""

    def survivors(self) -> list[str]:
        """The servers with data of the latest epoch, those with the best log first."""
        latest = max(
            (epoch_record.cluster for epoch_record in self.cluster.checks.epoch_records),
            key=lambda cluster: cluster.epoch,
        )
        found = []
        for name in sorted(self.cluster.machines):
            status = self.cluster.status(name)
            if status.cluster == latest and status.last_log_index:
                found.append(((status.last_log_term, status.last_log_index), name))
        return [name for _, name in sorted(found, reverse=True)]

    def look(self) -> None:
        """Recover the cluster if there can be no leader, and open it."""
        for name in self.leaders():
            self.cluster.step(name, OpenRequested("open"))
            for removed in self.cluster.status(name).membership.dismissed:
                self.allow(removed)  # an earlier request may have been lost with the data
        survivors = self.survivors()
        if survivors and not self.leaders():
            if any(self.cluster.status(name).is_quorum_lost for name in survivors):
                self.cluster.recover(survivors[0])
                self.recovered += 1
        self.network.call_at(self.cluster.now_us + 2 * SECOND_US, self.look)


def live[L: Instance](
    kind: type[L], names: str, seed: int, loss: float, seconds: int = 20
) -> tuple[L, Counter[Action]]:
    """A time with faults, then a time without, in which all servers must return."""
    cluster = opened(names, seed=seed)
    network = RandomNetwork(cluster, seed, loss, delay_us_maximum=30_000)
    life = kind(cluster, network, seed)
    network.run(cluster.now_us + seconds * SECOND_US)
    life.is_quiet = True
    cluster.heal()
    network.heal()
    assert network.run(cluster.now_us + 60 * SECOND_US, life.is_settled), "not everyone is back"
    logs = [cluster.machines[name].committed for name in life.wanted]
    assert all(log == logs[0] for log in logs)
    actions = Counter(event.action for _, outputs in cluster.history for event in outputs.trace)
    return life, actions


@pytest.mark.parametrize("seed", range(2))
@pytest.mark.parametrize("names", ["abc", "abcde"])
@pytest.mark.parametrize("loss_percent", [0, 15])
def test_a_server_that_lost_its_data_gets_it_back(loss_percent: int, names: str, seed: int) -> None:
    """And is a member again, under all other faults."""
    life, actions = live(Instance, names, seed, loss_percent / 100)
    assert life.happened["forget"] >= 2
    assert actions[Action.VACATE] >= 2
    assert actions[Action.FILL] >= 2
    assert actions[Action.EVICT] == 0, "nobody forgot within an incarnation"


@pytest.mark.parametrize("seed", range(2))
@pytest.mark.parametrize("names", ["abc", "abcde"])
def test_any_loss_of_data_is_safe(names: str, seed: int) -> None:
    """Any number of servers at the same time, in any state of the cluster, also during
    recoveries.
    """
    life, actions = live(WildLife, names, seed, loss=0.1)
    assert life.happened["forget"] > 5
    assert actions[Action.ADOPT_EPOCH] == life.recovered
    assert actions[Action.EVICT] == 0, "nobody forgot within an incarnation"
