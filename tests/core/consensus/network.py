"""A network that loses, duplicates, delays and reorders messages at random, from one seed."""

import heapq
from collections.abc import Callable
from random import Random

from raftudp.core.consensus.messages import AddressedMessage
from raftudp.simulation.schedules.scripted_cluster import ScriptedCluster


class RandomNetwork:
    """Delivers the messages of a cluster. `loss` and `doubling` are fractions of the messages. Each
    copy has its own random delay, so messages overtake each other.
    """

    def __init__(
        self,
        cluster: ScriptedCluster,
        seed: int,
        loss: float,
        doubling: float = 0.1,
        delay_us_maximum: int = 20_000,
    ) -> None:
        self._cluster = cluster
        self._random = Random(f"network {seed}")
        self._loss = loss
        self._doubling = doubling
        self._delay_us_maximum = delay_us_maximum
        self._due: list[tuple[int, int, AddressedMessage]] = []
        self._alarms: list[tuple[int, int, Callable[[], None]]] = []
        self._copies = 0
        self.lost = self.doubled = 0

    def heal(self) -> None:
        """Lose no more messages."""
        self._loss = 0.0

    def call_at(self, when_us: int, action: Callable[[], None]) -> None:
        """Call a function of the test at this time."""
        self._copies += 1
        heapq.heappush(self._alarms, (when_us, self._copies, action))

    def run(self, until_us: int, is_done: Callable[[], bool] = lambda: False) -> bool:
        """Run from event to event until `is_done`, or until the time has come. Returns whether it
        is done.
        """
        cluster = self._cluster
        while not is_done():
            self._collect()
            deadline_us, name = cluster.next_deadline()
            message_us = self._due[0][0] if self._due else until_us + 1
            alarm_us = self._alarms[0][0] if self._alarms else until_us + 1
            next_us = min(deadline_us, message_us, alarm_us)
            if next_us > until_us:
                return False
            cluster.now_us = max(cluster.now_us, next_us)
            if next_us == alarm_us:
                heapq.heappop(self._alarms)[2]()
            elif next_us == message_us:
                _, _, addressed = heapq.heappop(self._due)
                cluster.deliver_messages([addressed])
            else:
                cluster.step(name)
        return True

    def _collect(self) -> None:
        messages = self._cluster.in_flight
        self._cluster.in_flight = []
        for sent in messages:
            copies = 1
            if self._random.random() < self._loss:
                copies = 0
                self.lost += 1
            elif self._random.random() < self._doubling:
                copies = 2
                self.doubled += 1
            for _ in range(copies):
                self._copies += 1
                due_us = self._cluster.now_us + self._random.randint(50, self._delay_us_maximum)
                heapq.heappush(self._due, (due_us, self._copies, sent))
