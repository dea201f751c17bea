"""Runs that last until all long times to live have ended."""

from collections.abc import Callable, Sequence
from random import Random
from typing import Final

from raftudp.core.consensus.vocabulary import Cluster, EntryKind, Role
from raftudp.core.store.restores.commands import LeaseRule, Source
from raftudp.feature_level import COUNTERS, LASTING_TIMES, SHORT_MARGIN
from raftudp.formats.encoding.records import decode_command
from raftudp.server.replica.snapshots.compaction import Compaction
from raftudp.simulation.checks.violations import Stuck, Violation
from raftudp.simulation.environment.simulated_clock import MILLION
from raftudp.simulation.models.old_logs import level_needed
from raftudp.simulation.old_releases import EARLY_RELEASE
from raftudp.simulation.restores.commands import BackupCommand
from raftudp.simulation.results import Counts
from raftudp.simulation.servers.process import Process
from raftudp.simulation.settings import DrawnFaults, Fault
from raftudp.simulation.users.operators import creation
from tests.simulation.long_times.bounds import ExpiryBounds
from tests.simulation.long_times.timer_user import KEPT_PREFIX, TimerUser
from tests.simulation.schedules.world_schedules import ScriptedWorld

CONDITIONS: Final = (Fault.CLOCKS, Fault.COMPACTION, Fault.DISKS, Fault.UPDATES)
EVENTS: Final = ("transfer", "crash", "pause", "partition", "restart", "restore", "recovery")
HEARTBEAT_MS: Final = 1_000
SAMPLE_US: Final = 250_000
BACKUP_S = 70
"""The time at which the backup is made, in seconds from the start of the client."""
RENEWALS_S = 240
"""The time at which the client stops renewing, in seconds from its start."""
EVENTS_S = 380
"""The run's events, such as crashes, are planned between `BACKUP_S` and this time."""
OUTAGE_S_MAXIMUM: Final = 40
WAIT_S_MAXIMUM: Final = 120
BELOW_FLOOR: Final = EARLY_RELEASE._replace(floor=COUNTERS)
"""The release before `updates`. Stored logs can have times to live that began without ticks."""


def random_long_run(seed: int) -> Counts:
    """Call `long_run` with conditions and events that are chosen at random from `seed`."""
    random = Random(f"long times {seed}")
    conditions = [one for one in CONDITIONS if random.random() < 0.5]
    events = random.choices(EVENTS, (3, 3, 2, 2, 2, 2, 1), k=random.randint(1, 10))
    if Fault.UPDATES in conditions:
        upgrade_at = random.randrange(len(events))
        events.insert(upgrade_at, "upgrade")
        if random.random() < 0.5:
            events.insert(random.randint(upgrade_at + 1, len(events)), "raise")
    return long_run(conditions, events, seed)


def long_run(conditions: Sequence[Fault], events: Sequence[str], seed: int) -> Counts:
    """Run one seed in which the events occur in this order, at random times. Raises Violation or
    Stuck.
    """
    with LongWorld(conditions, seed) as world:
        return world.run_events(events)


class LongWorld(ScriptedWorld):
    """A simulated cluster of three replicas with slow heartbeats, for runs of many minutes. Times
    to live are not shortened for the simulation.
    """

    def __init__(self, conditions: Sequence[Fault], seed: int) -> None:
        self._conditions = tuple(conditions)
        super().__init__(3, seed)
        self._bounds = ExpiryBounds(self.schedule, has_drift=Fault.CLOCKS in conditions)
        self._leadership: tuple[Cluster | None, int] | None = None
        self._isolated = ""
        self._has_lasting_times = False
        """Whether the leader's store had the level `LASTING_TIMES` at the latest sample."""
        if Fault.UPDATES in conditions:
            # All of them, because a leader of this release raises the level.
            self.pods.outdated.update(self.names)
        else:
            self._bounds.shorten_margins()

    def _draw_faults(self, random: Random) -> DrawnFaults:
        conditions = self._conditions
        drawn = super()._draw_faults(random)
        return drawn._replace(
            faults=conditions,
            disks=float(Fault.DISKS in conditions),
            compaction=Compaction(16, 20_000) if Fault.COMPACTION in conditions else Compaction(),
            heartbeat_ms=HEARTBEAT_MS,
            old_release=BELOW_FLOOR,
        )

    def run_events(self, events: Sequence[str]) -> Counts:
        """Cause `events` at random times, run until all times to live have expired, and then make
        the same final checks as an ordinary simulation run.
        """
        self.pods.start_all()
        self.start_operator(creation(self.names))
        self._wait_for(self._is_healthy)

        began_us = self.schedule.now_us
        bounds = self._bounds
        user = TimerUser(self._new_environment(self.names), bounds, began_us + RENEWALS_S * MILLION)
        self._callers[user.name] = user
        self._sample()

        self.run_s(BACKUP_S)
        self.restores.run(BackupCommand)
        self._wait_for(self._is_healthy)

        times_us = [self._random.randint(BACKUP_S * MILLION, EVENTS_S * MILLION) for _ in events]
        for event, at_us in zip(events, sorted(times_us), strict=True):
            self.schedule.run_until(max(self.schedule.now_us, began_us + at_us))
            getattr(self, f"_do_{event}")()
            self._wait_for(self._is_healthy)

        while any(timer.exists for timer in bounds.timers):
            self.run_s(1)
        user.end()

        if bounds.wrong_answers:
            raise bounds.wrong_answers[0]
        if not any(timer.has_ended for timer in bounds.timers):
            raise Stuck("no time to live has ended")

        self._heal()
        return self._judge().counts

    # ---- observing

    def _working_leader(self) -> Process | None:
        """The leader that has made the latest commit. None unless that leader and another replica
        in its term are running, and are neither paused nor isolated.
        """
        newest = self.checks.newest
        if newest is None:
            return None
        active = [
            one
            for one in self.pods.running()
            if (one.state.cluster, one.state.current_term)
            == (newest.cluster, newest.commit_terms[-1])
            and not (one.is_paused or one.name == self._isolated)
        ]
        leaders = (one for one in active if one.state.role is Role.LEADER)
        return next(leaders, None) if len(active) > 1 else None

    def _sample(self) -> None:
        self.schedule.after(SAMPLE_US, self._sample)
        leader = self._working_leader()
        bounds = self._bounds
        if leader is None:
            return
        leadership = leader.state.cluster, leader.state.current_term
        is_change = leadership != self._leadership
        self._leadership = leadership
        bounds.pass_time(SAMPLE_US, is_change=is_change)

        had_lasting_times = self._has_lasting_times
        self._has_lasting_times = leader.state_machine.level >= LASTING_TIMES
        if not had_lasting_times and (is_change or self._has_lasting_times):
            bounds.allow_restart(*bounds.timers)

        if leader.replica.last_applied == self.checks.moment().committed:
            bounds.observe(leader.state_machine.store)

    def _is_healthy(self) -> bool:
        leader = self._working_leader()
        if leader is None or self.administrators.running or self.restores.is_running:
            return False
        return all(
            one.is_alive
            and one.shutdown is None
            and leader.state.membership.is_filled_by(one.identity)
            and one.replica.last_applied == leader.state.log.last_index
            for one in self.pods.latest.values()
        )

    def _wait_for(self, is_so: Callable[[], bool]) -> None:
        for _ in range(WAIT_S_MAXIMUM):
            self.run_s(1)
            if is_so():
                return
        raise Stuck(self._describe_unsettled())

    # ---- events

    def _do_transfer(self) -> None:
        self.leader.act(self.leader.replica.transfer_leadership)

    def _do_crash(self) -> None:
        self.leader.crash()

    def _do_pause(self) -> None:
        """Pause the leader, its followers or all replicas for a random time."""
        everyone = self.pods.running()
        leader = self.leader
        followers = [one for one in everyone if one is not leader]
        for process in self._random.choice(([leader], followers, everyone)):
            process.pause()
        self.run_s(self._random.randint(1, OUTAGE_S_MAXIMUM))
        for process in everyone:
            process.resume()

    def _do_partition(self) -> None:
        self._isolate_for_a_while(self.leader.name)

    def _isolate_for_a_while(self, name: str) -> None:
        self._isolated = name
        self.isolate(name)
        self.run_s(self._random.randint(1, OUTAGE_S_MAXIMUM))
        self.network.mend()
        self._isolated = ""

    def _do_restart(self) -> None:
        """Restart all replicas. Replicas with disks all crash at the same time. Replicas without
        disks stop gracefully, one after the other.
        """
        for process in self.pods.running():
            if process.disk is None:
                process.stop(leaves=False)
                self._wait_for(self._is_healthy)
            else:
                process.crash()

    def _do_upgrade(self) -> None:
        # The store ignores a command above the log's level, so only the log shows one.
        for _, kind, data in self.checks.committed:
            if kind is EntryKind.COMMAND and isinstance(data, bytes):
                if level_needed(operation := decode_command(data).operation) >= LASTING_TIMES:
                    raise Violation("feature level", f"the log's level is too low for {operation}")

        self.pods.outdated.clear()
        self._do_restart()
        self._wait_for(lambda: self._has_lasting_times)

    def _do_raise(self) -> None:
        """Raise the feature level, so that the keys that exist get a shorter margin."""

        def is_raised() -> bool:
            leader = self._working_leader()
            if leader is not None and leader.state_machine.level >= SHORT_MARGIN:
                return True
            self.administrators.raise_level(SHORT_MARGIN)
            return False

        self._bounds.shorten_margins()
        self._bounds.pass_time(0, is_change=True)
        self._wait_for(is_raised)
        # The leader may have told a time with the earlier margin meanwhile.
        self._bounds.pass_time(0, is_change=True)

    def _do_restore(self) -> None:
        bounds = self._bounds
        sent_us = self.schedule.now_us
        rule = self._random.choice((LeaseRule.NONE, LeaseRule.BACKUP))
        replaced = [
            one
            for one in bounds.timers
            if not (one.kind != "lease" and one.key.startswith(KEPT_PREFIX))
            and not (one.is_leased and one.exists and rule is LeaseRule.NONE)
        ]

        file = self.restores.file_from(Source.SAME_CLUSTER)
        with bounds.replacing(replaced):
            command = self.restores.restore(file, leases=rule, kept_prefixes=(KEPT_PREFIX,))
            self._wait_for(self._is_healthy)
        if not command.has_succeeded:
            raise Stuck(f"the restore has ended as {command.stage.name}")

        for timer in replaced:
            bounds.promise(timer, sent_us)
        if self.leader.state_machine.level < LASTING_TIMES:
            bounds.allow_restart(*bounds.timers)

    def _do_recovery(self) -> None:
        """Recover the cluster from a follower that has missed the latest renewals."""
        survivor = next(one for one in self.pods.running() if one is not self.leader)
        self._isolate_for_a_while(survivor.name)
        with self._bounds.replacing(self._bounds.timers):
            for process in self.pods.running():
                if process is not survivor:
                    process.wipe()
            self.run_s(10)
            self.administrators.run_needed_command(is_bad=False)
            self._wait_for(self._is_healthy)
