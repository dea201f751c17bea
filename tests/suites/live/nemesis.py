"""Causes faults in a live cluster, one after another, and ends each of them.

The faults come in random order, and each occurs before any is repeated. One seed gives one sequence
of faults. The affected servers also depend on the current leader.
"""

import random
import time
from collections import Counter
from collections.abc import Callable

from tests.suites.integration.relay import DrawnFaults
from tests.suites.integration.replicas import RealCluster
from tests.suites.live.switch import Switch

HELD_S = (0.6, 2.2)
"""The duration of a fault."""
CALM_S = (0.1, 0.9)
STORM_SHARE = 0.3
"""The share of the other faults that are combined with a bad network."""
EMPTY_RETURN_SHARE = 0.5
"""The share of killed replicas that restart without data, and must become members again."""


class Nemesis:
    """Causes faults in a cluster for a while."""

    def __init__(self, switch: Switch, cluster: RealCluster, clients: list[str], seed: int) -> None:
        self._switch = switch
        self._cluster = cluster
        self._clients = clients
        self._random = random.Random(seed)
        self._faults: dict[str, Callable[[], Callable[[], None] | None]] = {
            "pause": self._pause,
            "pause the leader": self._pause_leader,
            "cut off": self._cut_off,
            "split in two": self._split,
            "bridge": self._bridge,
            "deafen the leader": self._deafen_leader,
            "mute the leader": self._mute_leader,
            "lose": self._lose,
            "storm": self._storm,
        }
        self._deck: list[str] = []
        self.struck: Counter[str] = Counter()
        """How often each fault occurred."""

    @property
    def names(self) -> list[str]:
        """All faults for which the run is long enough."""
        return ["kill", *self._faults]

    def cause_faults(self, duration_s: float) -> None:
        """Cause faults until the time is over. Afterwards the network works, but killed replicas
        stay down.

        The run continues until each fault has occurred, and faults other than kills have caused an
        election. In total a minority is killed, each in the middle part of the run.
        """
        began = time.monotonic()
        minority = (len(self._cluster.names) - 1) // 2
        kills = sorted(self._random.uniform(0.3, 0.8) * duration_s for _ in range(minority))
        while (elapsed_s := time.monotonic() - began) < duration_s or (
            set(self.struck) != set(self.names)
            or len(self._cluster.elections()) <= self.struck["kill"] + 1
        ):
            time.sleep(self._random.uniform(*CALM_S))
            undo: Callable[[], None] | None = None
            if kills and elapsed_s >= kills[0]:
                kills.pop(0)
                self._kill()
            else:
                undo = self._cause_fault()
            time.sleep(self._random.uniform(*HELD_S))
            if undo is not None:
                undo()
            self._switch.heal()

    def _cause_fault(self) -> Callable[[], None] | None:
        if not self._deck:
            self._deck = self._random.sample(sorted(self._faults), len(self._faults))
        name = self._deck.pop()
        self.struck[name] += 1
        if name != "storm" and self._random.random() < STORM_SHARE:
            self._storm()
        return self._faults[name]()

    # ---- processes

    def _kill(self) -> None:
        self.struck["kill"] += 1
        leader = self._cluster.last_elected()
        victim = (
            leader if self._random.random() < 0.5 else self._random.choice(self._cluster.running())
        )
        self._cluster.kill(victim)
        if self._random.random() < EMPTY_RETURN_SHARE:
            self._cluster.start(victim)

    def _pause(self) -> Callable[[], None]:
        return self._pause_one(self._random.choice(self._cluster.running()))

    def _pause_leader(self) -> Callable[[], None]:
        return self._pause_one(self._cluster.last_elected())

    def _pause_one(self, victim: str) -> Callable[[], None]:
        self._cluster.pause(victim)
        return lambda: self._cluster.resume(victim)

    # ---- the network

    def _cut_off(self) -> None:
        """Cut the link between one server and all others. Clients may still reach both sides."""
        self._part([self._random.choice(self._cluster.running())], self._cluster.names)

    def _split(self) -> None:
        """Split the cluster into two groups, with the leader in the smaller one and clients in
        both.

        Clients in the smaller group must not read old data from the deposed leader.
        """
        leader = self._cluster.last_elected()
        others = [name for name in self._cluster.names if name != leader]
        some = self._random.sample(self._clients, len(self._clients) // 2)
        with_leader = self._random.sample(others, len(self._cluster.names) // 2 - 1)
        self._part([leader, *with_leader, *some], [*self._cluster.names, *self._clients])

    def _bridge(self) -> None:
        """Split the cluster into two groups that only one server can reach.

        Clients reach one group only.
        """
        names = self._random.sample(self._cluster.names, len(self._cluster.names))
        half = len(names) // 2
        self._cut_both(names[1 : half + 1], names[half + 1 :])
        self._cut_both(self._clients, names[half + 1 :])

    def _deafen_leader(self) -> None:
        """The leader receives nothing from the servers, but they receive its messages."""
        leader = self._cluster.last_elected()
        self._switch.cut(leader, [name for name in self._cluster.names if name != leader])

    def _mute_leader(self) -> None:
        """No server receives messages of the leader, but it receives theirs."""
        leader = self._cluster.last_elected()
        for name in self._cluster.names:
            if name != leader:
                self._switch.cut(name, [leader])

    def _lose(self) -> None:
        """Every host loses some datagrams."""
        share = round(self._random.uniform(0.1, 0.4), 2)
        for host in [*self._cluster.names, *self._clients]:
            self._switch.lose(host, share)

    def _storm(self) -> None:
        """Datagrams are delayed, reordered, repeated and lost."""
        delay_ms = self._random.choice([5.0, 30.0, 150.0])
        doubling = self._random.uniform(0.05, 0.5)
        loss = self._random.uniform(0.03, 0.1)
        self._switch.set_faults(DrawnFaults(loss, doubling, delay_ms))

    def _part(self, group: list[str], hosts: list[str]) -> None:
        self._cut_both(group, [host for host in hosts if host not in group])

    def _cut_both(self, one: list[str], other: list[str]) -> None:
        for receivers, senders in ((one, other), (other, one)):
            for receiver in receivers:
                self._switch.cut(receiver, senders)
