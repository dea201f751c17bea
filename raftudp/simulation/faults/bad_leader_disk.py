"""The fault `bad-leader-disk`: the leader's disk hangs or is very slow for 12 to 18 s, which can
make the leader transfer its leadership. In some runs, a follower's disk then hangs too, as on
shared storage.
"""

from random import Random
from typing import Final

from raftudp.core.consensus.vocabulary import Role
from raftudp.simulation.environment.event_queue import EventQueue
from raftudp.simulation.servers.pods import Pods

PERIOD_US: Final = (12_000_000, 18_000_000)
SECOND_DISK_DELAY_US: Final = (100_000, 11_000_000)
"""The range of the delay until a second disk hangs: before, during or after the handover."""
SLOW_SYNCS_US: Final = (3_000_000, 6_000_000)
"""The possible additional durations of a slow sync. A write waits for at most two syncs, so only
the longer duration delays it enough to make the leader transfer its leadership.
"""
HEAD_STARTS_US: Final = (2_000_000, 9_000_000, 10_000_000, 10_000_000)
"""The possible delays from the start of this fault to the start of the other faults. Few leaders
survive 10 s of crashes and partitions, so the other faults mostly begin near the time at which the
leader transfers its leadership because of its disk.
"""


def slow_down_leader_disk(
    schedule: EventQueue, random: Random, pods: Pods, extra_sync_us: dict[str, int]
) -> int:
    """Make the leader's disk hang or sync slowly for a random period. Returns the number of
    microseconds until the other faults should start, or 0 if there is no leader.
    """
    leaders = [one for one in pods.running() if one.state.role is Role.LEADER]
    if not leaders:
        return 0

    name = max(leaders, key=lambda one: one.state.current_term).name
    period_us = random.randint(*PERIOD_US)
    hangs = random.random() < 0.6
    extra_sync_us[name] = period_us if hangs else random.choice(SLOW_SYNCS_US)
    schedule.after(period_us, extra_sync_us.clear)
    head_start_us = random.choice(HEAD_STARTS_US)

    others = [one.name for one in pods.running() if one.name != name]
    if others and random.random() < 0.5:
        second = random.choice(others)
        delay_us = random.randint(*SECOND_DISK_DELAY_US)

        def hang_too() -> None:
            if name in extra_sync_us:  # the faults of the run may have ended
                extra_sync_us[second] = period_us - delay_us

        schedule.after(delay_us, hang_too)

    return head_start_us
