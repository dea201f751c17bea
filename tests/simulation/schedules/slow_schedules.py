"""Schedules with slow or failing disks, long round trips and pauses.

See raftudp/core/consensus/RAFT.md#timeouts-that-adapt.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from random import Random
from typing import Final

from raftudp.simulation.checks.violations import Stuck
from raftudp.simulation.environment.disk import IO_ERROR
from raftudp.simulation.environment.simulated_clock import MILLION
from raftudp.simulation.servers.simulated_storage import Disk
from tests.simulation.schedules.world_schedules import ScriptedWorld

SYNC_US: Final = 2 * MILLION
ROUND_TRIP_US: Final = MILLION
STEP_US: Final = 10_000


def syncs_become_slow(seed: int) -> None:
    """Check that the leader stays and still commits when all disks become slow while clients use
    the cluster.
    """
    with running_cluster(3, seed) as world, world.steady_leader.required():
        world.slow_down_disks(SYNC_US, *world.names)
        world.run_s(6)
        world.await_commit(5 * SYNC_US)


def sync_fails_once(seed: int) -> None:
    """Check that the leader's disk keeps all acknowledged writes after a failed sync and a later
    power failure.
    """
    with SlowWorld(3, seed) as world:
        world.create_cluster()
        name = world.leader.name
        disk = world.leader.disk
        assert disk is not None
        disk.files.fail_after(1, IO_ERROR)  # the write before it succeeds
        world.start_clients()
        # With many more entries, a snapshot would replace the one that was not synced.
        last = world.leader.state.log.last_index + 10
        world.run_until(lambda: len(world.checks.committed) >= last, step_us=STEP_US)
        world.pods.latest[name].crash()
        disk.files.lose_power(Random(seed))
        world.heal_and_judge()


def round_trips_become_long(seed: int) -> None:
    """Check that the leader stays and still commits when all round trips become long, and that a
    follower that then loses its data becomes a member again.
    """
    with running_cluster(3, seed) as world, world.steady_leader.required():
        world.slow_down_links(ROUND_TRIP_US, *world.names)
        world.run_s(4)
        world.await_commit(8 * ROUND_TRIP_US)
        world.replace_follower(30 * ROUND_TRIP_US)


def machine_stands_still(seed: int) -> None:
    """Check that the leader stays when all replicas pause together, as on one frozen machine, and
    the followers resume first.
    """
    with running_cluster(3, seed) as world, world.steady_leader.required():
        leader = world.leader
        for process in world.pods.running():
            process.pause()
        world.run_s(3)
        for process in world.pods.running():
            world.schedule.after(100_000 if process is leader else 0, process.resume)
        world.run_s(2)


def election_with_slow_syncs(seed: int) -> None:
    """Check that a failed leader is replaced within two terms while all disks are slow."""
    with running_cluster(3, seed) as world:
        world.slow_down_disks(SYNC_US, *world.names)
        world.run_s(1)
        # The limit allows for the syncs of an entry in progress, the candidate's vote, the other
        # one, and the first entry.
        world.fail_over(6 * SYNC_US + MILLION, terms_maximum=2)


def election_with_slow_voters(seed: int) -> None:
    """Check that a failed leader is replaced when two of the four remaining servers have slow
    disks, so that every majority includes a slow server.
    """
    with running_cluster(5, seed) as world:
        followers = [name for name in world.names if name != world.leader.name]
        world.slow_down_disks(SYNC_US, *Random(seed).sample(followers, 2))
        world.fail_over(6 * SYNC_US + MILLION, terms_maximum=2)


def election_with_long_round_trips(seed: int) -> None:
    """Check that a failed leader is replaced while each round trip is longer than the longest
    election timeout.
    """
    with running_cluster(3, seed) as world:
        world.slow_down_links(ROUND_TRIP_US, *world.names)
        world.run_s(3)
        world.fail_over(30 * ROUND_TRIP_US, terms_maximum=6)


def election_after_a_slow_period(seed: int) -> None:
    """Check that failover is fast again after a period of slow disks and links. The leader that was
    elected in that period fails 3 s after the period ends.
    """
    with running_cluster(5, seed) as world:
        world.slow_down_disks(SYNC_US, *world.names)
        world.slow_down_links(ROUND_TRIP_US, *world.names)
        world.fail_over(120 * MILLION, terms_maximum=10)
        world.slow_down_disks(0, *world.names)
        world.slow_down_links(0, *world.names)
        world.run_s(3)
        world.fail_over(1_300_000, terms_maximum=2)  # enough for one split vote


@contextmanager
def running_cluster(servers: int, seed: int) -> Iterator[SlowWorld]:
    """An open cluster with clients."""
    with SlowWorld(servers, seed) as world:
        world.create_cluster()
        world.start_clients()
        world.run_s(1)
        yield world


class SlowWorld(ScriptedWorld):
    """A cluster with disks, in which a schedule can slow down disks and network links."""

    def _disk_of(self, name: str) -> Disk:
        disk = self._disks[name] = self._disks.get(name) or Disk()
        return disk

    def slow_down_disks(self, sync_us: int, *names: str) -> None:
        """Each sync of these servers takes `sync_us` longer from now on."""
        self.extra_sync_us.update(dict.fromkeys(names, sync_us))

    def slow_down_links(self, round_trip_us: int, *names: str) -> None:
        """Each round trip to these servers takes `round_trip_us` longer from now on."""
        self.network.extra_delay_us.update(dict.fromkeys(names, round_trip_us // 2))

    def await_commit(self, limit_us: int, after_term: int = 0) -> int:
        """Wait until a new entry is committed, of a later term than `after_term`. Returns its
        term.
        """
        committed = self.checks.committed
        end_us = self.schedule.now_us + limit_us
        known = len(committed) if after_term else self.leader.state.log.last_index
        while len(committed) <= known or committed[-1].term <= after_term:
            if self.schedule.now_us > end_us:
                raise Stuck(f"nothing was committed within {limit_us / MILLION} s")
            self.schedule.run_until(self.schedule.now_us + STEP_US)
        return committed[-1].term

    def fail_over(self, limit_us: int, terms_maximum: int) -> None:
        """Pause the leader permanently, and check that a new leader commits within `limit_us` and
        `terms_maximum` terms, and then stays for 3 s.
        """
        term = self.leader.state.current_term
        self.leader.pause()
        terms = self.await_commit(limit_us, after_term=term) - term
        if terms > terms_maximum:
            raise Stuck(f"{terms} elections were needed")
        with self.steady_leader.required():
            self.run_s(3)

    def replace_follower(self, limit_us: int) -> None:
        """Wipe a follower's data, and raise Stuck unless its next instance becomes a member within
        `limit_us`.
        """
        old = next(one for one in self.pods.running() if one is not self.leader)
        old.wipe()
        end_us = self.schedule.now_us + limit_us
        while (new := self.pods.latest[old.name]) is old or not new.state.is_member:
            if self.schedule.now_us > end_us:
                raise Stuck(f"{old.name} is no member again after {limit_us / MILLION} s")
            self.schedule.run_until(self.schedule.now_us + STEP_US)
