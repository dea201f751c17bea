"""Injects faults at random times.

It uses only the kinds of faults that were chosen from the run's seed, and stays within the fault
model that the product is designed for.
"""

from collections.abc import Callable, Collection, Sequence
from random import Random
from typing import Final

from raftudp.feature_level import LEVEL_SUPPORTED
from raftudp.simulation.environment.disk import IO_ERROR, NO_SPACE
from raftudp.simulation.environment.event_queue import EventQueue
from raftudp.simulation.faults.entry_interrupter import EntryInterrupter
from raftudp.simulation.network.network import Network
from raftudp.simulation.servers.pods import MEMBERS_WANTED_MAXIMUM, Pods
from raftudp.simulation.servers.process import Process
from raftudp.simulation.settings import DrawnFaults, Fault
from raftudp.simulation.users.administrators import Administrators
from raftudp.simulation.users.crowds import Crowd, Rush

NAMES: Final = tuple(f"ss-{i}" for i in range(9))
"""All server names that may run."""
PAUSE_US_MAXIMUM: Final = 1_500_000
CLOG_US_MAXIMUM: Final = 1_000_000
PARTITION_US_MAXIMUM: Final = 3_000_000
RAISE_US_MAXIMUM: Final = 1_000_000
JUMP_US_MAXIMUM: Final = 1_000_000
SYNC_US_MAXIMUM: Final = 2_000_000
ROUND_TRIP_US_MAXIMUM: Final = 1_000_000
SLOW_PERIOD_US: Final = (1_000_000, 6_000_000)
BOUNDARIES_MAXIMUM: Final = 12


class Nemesis:
    """Injects the faults that were chosen for a run, at random times until `stop`."""

    def __init__(
        self,
        *,
        schedule: EventQueue,
        random: Random,
        drawn_faults: DrawnFaults,
        network: Network,
        pods: Pods,
        administrators: Administrators,
        extra_sync_us: dict[str, int],
        crowds: Sequence[Crowd],
        allowed: Collection[Fault],
    ) -> None:
        """Schedule the first fault. Only faults that are in both `allowed` and `drawn_faults` are
        caused.
        """
        self._extra_sync_us = extra_sync_us
        self._crowds = crowds
        self._schedule = schedule
        self._random = random
        self._drawn_faults = drawn_faults
        self._network = network
        self._pods = pods
        self._administrators = administrators
        self._disasters_left = random.choice((1, 1, 2))
        self._is_active = True

        causes: dict[Fault, Callable[[list[Process]], None]] = {
            Fault.AMNESIA: self._crash,
            Fault.CLOCKS: self._jump,
            Fault.CLOGS: self._clog,
            Fault.CROWDS: self._send_crowd,
            Fault.DATAGRAM_SIZES: self._resize_paths,
            Fault.DISASTER: self._disaster,
            Fault.DISK_ERRORS: self._fail_disk,
            Fault.DISK_ROT: self._rot,
            Fault.DISKS: self._cut_power,
            Fault.INTERRUPTED_ENTRIES: self._interrupt_entry,
            Fault.LONE_READER: self._depose_leader,
            Fault.LONG_ROUND_TRIPS: self._slow_down_links,
            Fault.PARTITIONS: self._partition,
            Fault.PAUSES: self._pause,
            Fault.SCALING: self._scale,
            Fault.SLOW_SYNCS: self._slow_down_disks,
            Fault.STOPPING: self._stop,
            Fault.TRANSFERS: self._transfer,
            Fault.TWINS: self._start_duplicate,
            Fault.UPDATES: self._update,
        }
        chosen = [one for one in sorted(causes) if one in drawn_faults.faults and one in allowed]
        self._faults = [causes[fault] for fault in chosen]

        if self._faults:
            self._wait()
        if drawn_faults.holding and Fault.HOLDING in allowed:
            self._wait_to_release()

    def stop(self) -> None:
        """Cause no more faults. The caller repairs the network."""
        self._is_active = False

    def _wait(self) -> None:
        wait_us = self._random.randrange(2 * self._drawn_faults.interval_us) + 1
        self._schedule.after(wait_us, self._cause_fault)

    def _cause_fault(self) -> None:
        if not self._is_active:
            return
        processes = self._pods.running()
        if processes:
            cause = self._random.choice(self._faults)
            cause(processes)
        self._wait()

    def _wait_to_release(self) -> None:
        self._schedule.after(self._random.randrange(4_000_000) + 1, self._release)

    def _release(self) -> None:
        if self._is_active:
            self._network.release()
            self._wait_to_release()

    # ---- faults

    def _crash(self, processes: list[Process]) -> None:
        """Schedule a crash of a random process. The crash is skipped if the cluster cannot afford
        to lose that process's data.
        """
        victim = self._choose_process(processes)
        victim.plan_crash(after_points=self._random.randrange(BOUNDARIES_MAXIMUM))

    def _cut_power(self, processes: list[Process]) -> None:
        """Crash one process, or all processes with disks at once."""
        if self._random.random() < 0.7:
            self._crash(processes)
            return
        for process in processes:
            if process.disk is not None:
                process.crash()

    def _rot(self, processes: list[Process]) -> None:
        self._pods.damage_disk(self._random.choice(processes), self._random)

    def _fail_disk(self, processes: list[Process]) -> None:
        disk = self._random.choice(processes).disk
        if disk is not None:
            code = self._random.choice((NO_SPACE, IO_ERROR))
            disk.files.fail_after(self._random.randrange(BOUNDARIES_MAXIMUM), code)

    def _stop(self, processes: list[Process]) -> None:
        """Stop one replica, or two at once."""
        wanted = self._random.choice((1, 2))
        count = min(len(processes), wanted)
        for victim in self._random.sample(processes, count):
            victim.stop(leaves=False)

    def _scale(self, processes: list[Process]) -> None:
        pods = self._pods
        random = self._random
        draw = random.random()
        free = [name for name in NAMES if name not in pods.wanted]
        dismissed = self._administrators.dismissed()

        if dismissed and draw < 0.4:
            self._administrators.change_member(random.choice(dismissed), removes=False)
        elif draw < 0.55 and len(pods.wanted) < MEMBERS_WANTED_MAXIMUM:
            pods.add(random.choice(free))
        elif draw < 0.9 and len(pods.wanted) > 1:
            pods.scale_away(random.choice(pods.wanted))
        elif len(processes) > 1:
            self._administrators.change_member(random.choice(processes).name, removes=True)

    def _disaster(self, processes: list[Process]) -> None:
        """Let enough members lose their data at once that no quorum is left.

        Sometimes all of them do.
        """
        if not self._disasters_left:
            return
        self._disasters_left -= 1

        members = [process for process in processes if process.state.is_member]
        least = (len(members) + 1) // 2
        if self._random.random() < 0.1:
            count = len(members)
        else:
            most = max(least, len(members) - 1)
            count = self._random.randint(least, most)

        for victim in self._random.sample(members, count):
            victim.plan_data_loss(after_points=self._random.randrange(BOUNDARIES_MAXIMUM))
        self._administrators.disaster()

    def _pause(self, processes: list[Process]) -> None:
        victim = self._choose_process(processes)
        victim.pause()
        self._schedule.after(self._random.randrange(PAUSE_US_MAXIMUM), victim.resume)

    def _send_crowd(self, _: list[Process]) -> None:
        count = self._random.randint(1, len(self._crowds))
        for crowd in self._random.sample(self._crowds, count):
            crowd.rush(self._random.choice(tuple(Rush)))

    def _slow_down_disks(self, processes: list[Process]) -> None:
        victims = self._random.sample(processes, self._random.randint(1, len(processes)))
        self._slow_down(self._extra_sync_us, victims, SYNC_US_MAXIMUM)

    def _slow_down_links(self, processes: list[Process]) -> None:
        """Delay the messages of all servers, or of some followers, for a random period.

        The leader is never slowed down alone, because its followers could not distinguish that from
        a crash of the leader.
        """
        followers = [p for p in processes if p.replica.latest_status.leader != p.identity]
        victims = processes
        if followers and self._random.random() < 0.5:
            victims = self._random.sample(followers, self._random.randint(1, len(followers)))
        self._slow_down(self._network.extra_delay_us, victims, ROUND_TRIP_US_MAXIMUM // 2)

    def _slow_down(self, extra_us: dict[str, int], victims: list[Process], most_us: int) -> None:
        """Add a delay of up to `most_us` to `extra_us` for each of `victims`, for a random period.
        Does nothing while `extra_us` still has earlier delays.
        """
        if not extra_us:
            added_us = self._random.choice((most_us // 4, most_us // 2, most_us))
            extra_us.update((victim.name, added_us) for victim in victims)
            self._schedule.after(self._random.randint(*SLOW_PERIOD_US), extra_us.clear)

    def _jump(self, processes: list[Process]) -> None:
        """Make the clock of one server, or the clocks of all servers, jump ahead.

        If all jump, every follower misses its leader at once, and elections collide.
        """
        ahead_us = self._random.randrange(JUMP_US_MAXIMUM)
        is_for_all = self._random.random() < 0.5
        victims = processes if is_for_all else [self._random.choice(processes)]
        for process in victims:
            process.jump_clock(ahead_us)

    def _transfer(self, processes: list[Process]) -> None:
        for process in processes:
            if process.replica.latest_status.leader == process.identity:
                process.act(process.replica.transfer_leadership)

    def _start_duplicate(self, processes: list[Process]) -> None:
        self._pods.start_duplicate(self._random.choice(processes).name)

    def _update(self, processes: list[Process]) -> None:
        """Restart a random replica. It gets the previous release in 30% of the cases, and otherwise
        the current one. Sometimes an administrator finishes the upgrade instead.
        """
        if self._random.random() < 0.25:
            self._finish_upgrade()
            return

        victim = self._random.choice(processes)
        if self._random.random() < 0.3:
            self._pods.outdated.add(victim.name)
        else:
            self._pods.outdated.discard(victim.name)
        victim.stop(leaves=False)

    def _finish_upgrade(self) -> None:
        """Upgrade all replicas, and try to raise the feature level until a log has the newest one.
        Some attempts come too early, and the leader must refuse them.
        """
        processes = self._pods.running()
        is_raised = any(one.state.log.level == LEVEL_SUPPORTED for one in processes)
        if is_raised or not self._is_active:
            return

        self._pods.outdated.clear()
        for process in processes:
            if process.runs_previous_release and process.shutdown is None:
                process.stop(leaves=False)

        self._administrators.raise_level(LEVEL_SUPPORTED)
        self._schedule.after(self._random.randrange(RAISE_US_MAXIMUM) + 1, self._finish_upgrade)

    def _resize_paths(self, processes: list[Process]) -> None:
        """Change the largest datagram size of the path between two servers, or of all paths from
        and to one server.
        """
        sizes = self._network.path_sizes
        one = self._choose_process(processes).name
        assert sizes is not None
        if self._random.random() < 0.5:
            sizes.change(one, self._random.choice(processes).name)
        else:
            sizes.change_all_of(one)

    def _interrupt_entry(self, _: list[Process]) -> None:
        if not self._network.is_intercepted:
            EntryInterrupter(self._schedule, self._random, self._network, self._interrupt)

    def _interrupt(self, leader: str, follower: str) -> None:
        """Cause a fault while the follower has some pieces of an entry of this leader."""
        if not self._is_active:
            return

        random = self._random
        sizes = self._network.path_sizes
        victim = self._pods.latest[random.choice((leader, follower))]
        draw = random.random()

        if sizes is not None and draw < 0.3:
            sizes.change(leader, follower)
        elif draw < 0.6:
            victim.plan_crash(after_points=random.randrange(BOUNDARIES_MAXIMUM))
        elif draw < 0.7:
            self._transfer(self._pods.running())
        else:  # The others elect a leader, or compact their logs.
            self._network.mend()
            self._cut([victim.name], [name for name in NAMES if name != victim.name], both=True)
            self._schedule.after(random.randrange(PARTITION_US_MAXIMUM), self._network.mend)

    def _clog(self, processes: list[Process]) -> None:
        source, destination = (self._random.choice(processes).name for _ in range(2))
        until_us = self._schedule.now_us + self._random.randrange(CLOG_US_MAXIMUM)
        self._network.clog(source, destination, until_us)

    def _partition(self, processes: list[Process]) -> None:
        """Cut links in one of four ways, and repair them later."""
        self._network.mend()

        first = self._choose_process(processes).name
        names = [process.name for process in processes if process.name != first]
        self._random.shuffle(names)
        names.insert(0, first)

        shape = self._random.randrange(4)
        if shape == 0:  # one server alone
            self._cut(names[:1], names[1:], both=True)
        elif shape == 1:  # two halves
            middle = len(names) // 2
            self._cut(names[:middle], names[middle:], both=True)
        elif shape == 2:  # one direction only
            self._cut(names[:1], names[1:], both=False)
        else:  # a bridge: only the first server reaches both sides
            middle = (len(names) + 1) // 2
            self._cut(names[1:middle], names[middle:], both=True)

        self._schedule.after(self._random.randrange(PARTITION_US_MAXIMUM), self._network.mend)

    def _depose_leader(self, processes: list[Process]) -> None:
        """Cut the leader and a minority off from the other servers, for long enough that those
        elect another one. Clients reach both sides.
        """
        leaders = [p.name for p in processes if p.replica.latest_status.leader == p.identity]
        if len(leaders) != 1:
            return

        others = [process.name for process in processes if process.name not in leaders]
        self._random.shuffle(others)
        kept = self._random.randrange(max(len(others) // 2, 1))

        self._network.mend()
        self._cut([*leaders, *others[:kept]], others[kept:], both=True)
        self._schedule.after(PARTITION_US_MAXIMUM // 2, self._network.mend)

    def _cut(self, some: list[str], others: list[str], *, both: bool) -> None:
        backwards = not both and self._random.random() < 0.5
        for one in some:
            for other in others:
                if both or not backwards:
                    self._network.cut(one, other)
                if both or backwards:
                    self._network.cut(other, one)

    def _choose_process(self, processes: list[Process]) -> Process:
        """Choose a random process. In half of the calls, only leaders are considered, if there are
        any.
        """
        leaders = [p for p in processes if p.replica.latest_status.leader == p.identity]
        if leaders and self._random.random() < 0.5:
            return self._random.choice(leaders)
        return self._random.choice(processes)
