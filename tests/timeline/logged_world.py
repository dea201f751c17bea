"""A simulated cluster whose replicas log with the real `Telemetry`, and whose faults last long.

The simulator knows what really happened, so tests can compare that with the story of the logs.
"""

import logging
from collections import defaultdict
from datetime import UTC, datetime
from random import Random
from typing import Any, NamedTuple
from unittest.mock import patch

import structlog

from raftudp.core.consensus.trace import TraceEvent
from raftudp.core.consensus.vocabulary import Role, ServerId
from raftudp.formats.wire.replica_states import NO_QUORUM
from raftudp.server.runtime.log.telemetry import Telemetry
from raftudp.server.runtime.loop import PUBLISH_INTERVAL_US
from raftudp.server.runtime.status.status_publisher import QUIET_ELECTION_US
from raftudp.simulation import world
from raftudp.simulation.servers.process import Process
from raftudp.simulation.settings import DrawnFaults, Settings

SECOND = 1_000_000
ADVICE_US = 5 * SECOND
"""How long a replica has had no leader when it logs its state again, with advice."""


class Sample(NamedTuple):
    """What was true at one moment."""

    at_us: int
    can_commit: bool
    """Whether a running leader reached a majority of running members."""
    running: frozenset[str]
    """The servers whose process had neither ended nor was paused."""
    has_leader: bool
    """Whether a running server led. Without a majority, it does so until it steps down."""
    cut_off: frozenset[str]
    """The servers whose network links were all cut."""


class LoggingProcess(Process):
    """A process that logs what the event loop and `StatusPublisher` log about elections."""

    def __init__(self, name: str, *arguments: Any) -> None:
        self.telemetry = Telemetry(name)
        self._leaderless_since_us: int | None = None
        super().__init__(name, *arguments)
        self.telemetry.log_event(logging.INFO, "started")

    def handle_instance(self, identity: ServerId, now_us: int) -> None:
        self.telemetry.handle_instance(identity, now_us)

    def handle_trace(self, event: TraceEvent, now_us: int) -> None:
        super().handle_trace(event, now_us)
        self.telemetry.handle_trace(event, now_us)

    def resume(self) -> None:
        if self.is_alive and self.is_paused:
            self.telemetry.handle_pause(self.now_us() - self._paused_since_us, self.now_us())
        super().resume()

    def crash(self) -> None:
        if self.is_alive and self.shutdown is not None:
            self.telemetry.log_event(logging.INFO, "stopped")
        super().crash()

    def publish(self) -> None:
        now_us = self.now_us()
        status = self.replica.status(now_us)
        self.telemetry.handle_membership(status, now_us)
        self.telemetry.handle_commit_index(status, now_us)
        self.telemetry.handle_followers(status, now_us)

        state = self.replica.state(now_us)
        if state != NO_QUORUM:
            self._leaderless_since_us = None
            self.telemetry.handle_state(state, "", is_removed=status.is_dismissed)
            return

        self._leaderless_since_us = self._leaderless_since_us or now_us
        waited_us = now_us - self._leaderless_since_us
        if waited_us >= QUIET_ELECTION_US:
            advice = "advice" if waited_us >= ADVICE_US else ""
            self.telemetry.handle_state(state, advice, is_removed=status.is_dismissed)


class LoggedWorld(world.World):
    """One run with three or five servers, most of them with disks."""

    def __init__(self, seed: int) -> None:
        servers = 5 if seed % 2 else 3
        settings = Settings(servers, rate=2, faults=(), is_exhaustive=False, uses_keyspace=False)
        super().__init__(settings, seed)
        self.lines: dict[str, list[dict[str, Any]]] = defaultdict(list)
        """The fields of each log line, by server."""
        self.samples: list[Sample] = []
        self.faulty_us: list[int] = []
        """A random moment during each fault."""
        self._chance = Random(f"faults {seed}")
        self._lost: set[str] = set()
        self._isolated: set[str] = set()

    def _draw_faults(self, random: Random) -> DrawnFaults:
        disks = 1.0 if self.seed % 3 else 0.0
        return super()._draw_faults(random)._replace(disks=disks)

    def play(self) -> None:
        """Create the cluster, and cause four faults one after the other."""
        settings = structlog.get_config()
        structlog.configure(
            processors=[structlog.processors.add_log_level, self._keep_line],
            wrapper_class=structlog.make_filtering_bound_logger(logging.DEBUG),
            cache_logger_on_first_use=False,
        )
        try:
            with patch.object(world, "Process", LoggingProcess):
                self._observe()
                self.create_cluster()
                self.start_clients()
                for _ in range(4):
                    self._wait(1, 8)
                    self._cause_fault()
                self._wait(3, 8)
        finally:
            self.end_all()
            structlog.configure(**settings)

    def _keep_line(self, _logger: object, _method: str, fields: dict[str, Any]) -> None:
        timestamp = datetime.fromtimestamp(self.schedule.now_us / SECOND, UTC).isoformat()
        self.lines[fields["server"]].append({**fields, "timestamp": timestamp})
        raise structlog.DropEvent

    def _wait(self, shortest_s: float, longest_s: float) -> None:
        wait_us = int(self._chance.uniform(shortest_s, longest_s) * SECOND)
        self.schedule.run_until(self.schedule.now_us + wait_us)

    def _cause_fault(self) -> None:
        """Harm some servers at about the same time, and then repair most of the harm."""
        names = sorted(self.pods.wanted)
        count = self._chance.choice([1, 1, 2, 2, len(names) // 2 + 1, len(names)])
        harms = [self._kill, self._kill, self._stop, self._pause, self._cut_off]
        for name in self._chance.sample(names, min(count, len(names))):
            self._chance.choice(harms)(self.pods.latest[name])
            self._wait(0, self._chance.choice([0, 0, 3]))

        self._wait(0.5, 12)
        self.faulty_us.append(self.schedule.now_us)
        self._wait(0, 3)

        self._lose_or_remove()
        self.network.mend()
        self._isolated.clear()
        self.pods.pending = set(self._lost)
        for name in self.pods.wanted:
            self.pods.latest[name].resume()
            self.pods.start(name)

    def _kill(self, process: Process) -> None:
        self.pods.pending.add(process.name)
        if process.may_end:
            process.crash()

    def _stop(self, process: Process) -> None:
        self.pods.pending.add(process.name)
        process.stop(leaves=False)

    def _pause(self, process: Process) -> None:
        process.pause()

    def _cut_off(self, process: Process) -> None:
        self._isolated.add(process.name)
        for other in self.pods.latest:
            self.network.cut(process.name, other)
            self.network.cut(other, process.name)

    def _lose_or_remove(self) -> None:
        """Sometimes a dead replica never returns, or a member leaves the cluster."""
        dead = [name for name in self.pods.wanted if not self.pods.latest[name].is_alive]
        if dead and self._chance.random() < 0.25:
            self._lost.add(dead[0])
            if self._chance.random() < 0.5:
                self.administrators.change_member(dead[0], removes=True)
        elif len(self.pods.wanted) > 2 and self._chance.random() < 0.2:
            self.pods.scale_away(self._chance.choice(self.pods.wanted))

    def _observe(self) -> None:
        running = {one.name: one for one in self.pods.running() if not one.is_paused}
        for process in running.values():
            process.publish()

        leaders = [one for one in running.values() if one.state.role is Role.LEADER]
        can_commit = any(self._reaches_majority(leader, running) for leader in leaders)
        sample = Sample(
            at_us=self.schedule.now_us,
            can_commit=can_commit,
            running=frozenset(running),
            has_leader=bool(leaders),
            cut_off=frozenset(self._isolated),
        )
        self.samples.append(sample)
        self.schedule.after(PUBLISH_INTERVAL_US, self._observe)

    def _reaches_majority(self, process: Process, running: dict[str, Process]) -> bool:
        state = process.state
        reached = [
            other
            for other in running.values()
            if state.membership.is_filled_by(other.identity)
            and other.state.current_term <= state.current_term
            and (other is process or not self.network.is_cut(process.name, other.name))
        ]
        return 2 * len(reached) > len(state.membership.members)
