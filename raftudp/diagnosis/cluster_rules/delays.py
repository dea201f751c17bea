"""The rules for slow disks, processes and networks, which delay writes or cause elections."""

from collections.abc import Iterator
from typing import Final

from raftudp.diagnosis import advice
from raftudp.diagnosis.cluster_rules.silent_servers import about_silent
from raftudp.diagnosis.election_timeouts import advised_timeouts
from raftudp.diagnosis.evidence import Evidence
from raftudp.diagnosis.finding import Finding
from raftudp.diagnosis.measurements import BEHIND_US, RECENT_US
from raftudp.diagnosis.voters import Voters, lagging_servers, working_voters
from raftudp.formats.wire.client_messages import StatusAnswer

SLOW_DISK_US: Final = 250_000
LONG_WAIT_US: Final = 500_000
"""Queueing time of requests above which a replica counts as overloaded."""
LONG_PAUSE_US: Final = 1_000_000
"""Duration of one event-loop iteration above which a replica is reported as overloaded or
suspended. A single such pause delays requests, whether or not it causes an election.
"""
SLOW_US: Final = 200_000
"""Round-trip time to the leader above which a follower counts as slow, because it delays writes."""
LAG_ENTRIES: Final = 1_000
"""Number of missing log entries above which a follower counts as behind."""
MANY_ELECTIONS: Final = 3
CALM_US: Final = 60_000_000
"""Time since the latest election after which frequent elections are no longer reported."""
PAUSES_PER_TIMEOUT: Final = 2
"""The advised election timeout as a multiple of the longest pause, so that a somewhat longer pause
causes no election either.
"""
ROUND_TRIPS_PER_TIMEOUT: Final = 5
"""The advised election timeout as a multiple of the longest round trip. Raft needs a timeout that
is much longer than a round trip (section 5.6 of the paper).
"""


def waiting_writes(evidence: Evidence, leader: str) -> Finding | None:
    """The finding if the leader commits nothing, or if its next commit needs a server that lags."""
    voters = Voters(evidence)
    lagging = lagging_servers(evidence)
    running = [*voters.answering, *(name for name in voters.silent if name in evidence.unreached)]
    heard = working_voters(evidence)
    wait_us = evidence.measured(lambda one: one.commit_wait_us).get(leader, 0)
    needs_lagging = lagging and len(heard - lagging) < voters.needed
    if not wait_us and not needs_lagging:
        return None

    reason = (
        disks_behind(evidence)
        or followers_behind(evidence, leader)
        or delayed_server(evidence)
        or long_round_trip(evidence)
        or advice.NO_COMMIT.found(leader=leader, seconds=wait_us / 1e6)
    )
    problem = f"{advice.WRITES_WAIT.text} {reason.problem}"
    found = reason._replace(problem=problem, is_urgent=True)

    if apart := [name for name in running if name not in heard | lagging]:
        found = found.then(advice.ALSO_APART.found(servers=apart))
    if down := [n for n in evidence.silent if n in evidence.members and n not in running]:
        found = found.then(about_silent(advice.ALSO_DOWN, evidence, down))
    return found


def frequent_elections(evidence: Evidence, leader: str) -> Finding | None:
    """Return a finding if there were many recent elections, with their likely reason. Those that
    the user has caused on purpose are not enough.
    """
    counts = evidence.measured(lambda one: one.recent.elections)
    ages_us = evidence.measured(lambda one: one.recent.election_ago_us)
    count = max(counts.values(), default=0)
    ago_us = min(ages_us.values(), default=0)
    intended = evidence.processes.intended_elections if evidence.processes else 0
    if count - intended < MANY_ELECTIONS or ago_us > CALM_US:
        return None

    if throttled := _throttling(evidence):
        reason = throttled
    elif pauses := evidence.measured(lambda one: one.recent.longest_pause_us):
        longest_us = max(pauses.values())
        wanted_ms = advised_timeouts(PAUSES_PER_TIMEOUT * longest_us)
        case = advice.ELECTIONS_BY_PAUSES if wanted_ms else advice.ELECTIONS_BY_LONG_PAUSES
        reason = case.found(servers=sorted(pauses), seconds=longest_us / 1e6, wanted_ms=wanted_ms)
    else:
        slow = delayed_server(evidence) or long_round_trip(evidence)
        reason = slow or advice.ELECTIONS_UNEXPLAINED.found(leader=leader)

    minutes = RECENT_US // 60_000_000
    return advice.FREQUENT_ELECTIONS.found(count=count, minutes=minutes).then(reason)


def delayed_server(evidence: Evidence) -> Finding | None:
    """Return a finding if CPU throttling, a disk, many requests or a pause delays a server."""
    # Throttling comes first, because it also lengthens the measured writes and waits.
    return (
        _throttling(evidence)
        or disks_behind(evidence)
        or _slow_disks(evidence)
        or _too_many_requests(evidence)
        or _long_pause(evidence)
    )


def _slow_disks(evidence: Evidence) -> Finding | None:
    writes_us = evidence.measured(lambda one: one.disk_write_us)
    slow = {name: us for name, us in writes_us.items() if us > SLOW_DISK_US}
    if not slow:
        return None

    seconds = max(slow.values()) / 1e6
    pauses = evidence.measured(lambda one: one.pause_us)

    # A pause of the process can make a write look slow. A replica subtracts its pauses from the
    # write time, but it misses short ones.
    if all(pauses.get(name, 0) > LONG_PAUSE_US for name in slow):
        pause_s = max(pauses[name] for name in slow) / 1e6
        return advice.DISK_OR_PAUSE.found(servers=slow, seconds=seconds, pause=pause_s)
    return advice.SLOW_DISK.found(servers=slow, seconds=seconds)


def _too_many_requests(evidence: Evidence) -> Finding | None:
    dropping = evidence.measured(lambda one: one.dropped_ago_us)
    waits_us = evidence.measured(lambda one: one.request_wait_us)
    for name, wait_us in waits_us.items():
        if wait_us > LONG_WAIT_US or name in dropping:
            dropped = ", and some were dropped or refused" if name in dropping else ""
            return advice.TOO_MANY_REQUESTS.found(
                servers=[name], seconds=wait_us / 1e6, dropped=dropped
            )
    return None


def _long_pause(evidence: Evidence) -> Finding | None:
    intended = evidence.processes.recently_paused if evidence.processes else ()
    pauses_us = evidence.measured(lambda one: one.pause_us)
    cpu_times_us = evidence.measured(lambda one: one.pause_cpu_us)
    for name, pause_us in pauses_us.items():
        if pause_us > LONG_PAUSE_US and name not in intended:
            used = cpu_times_us.get(name, 0) / 1e6
            return advice.OVERLOADED.found(servers=[name], seconds=pause_us / 1e6, used=used)
    return None


def _throttling(evidence: Evidence) -> Finding | None:
    told = evidence.measured(lambda one: one.cpu_throttled_percent)
    if not told:
        return None
    return advice.THROTTLED.found(servers=sorted(told), percent=max(told.values()))


def disks_behind(evidence: Evidence) -> Finding | None:
    """Return a finding if servers report that they wait for their disk."""
    if not (waits := evidence.measured(lambda one: one.disk_wait_us)):
        return None
    return advice.DISK_BEHIND.found(servers=sorted(waits), seconds=max(waits.values()) / 1e6)


def followers_behind(evidence: Evidence, leader: str) -> Finding | None:
    """Return a finding if the leader reports followers that lag behind it."""
    if not (names := evidence.followers_behind):
        return None
    return advice.MEMBER_BEHIND.found(servers=names, leader=leader, seconds=BEHIND_US / 1e6)


def long_round_trip(evidence: Evidence) -> Finding | None:
    """Return a finding if a server reports a round trip that is long for its election timeout."""
    round_trips = evidence.measured(lambda one: one.paths.round_trip_us)
    if not round_trips:
        return None

    timeouts_us = evidence.measured(lambda one: one.paths.election_timeout_us)
    name = max(round_trips, key=round_trips.__getitem__)
    wanted_ms = advised_timeouts(ROUND_TRIPS_PER_TIMEOUT * round_trips[name])
    case = advice.LONG_ROUND_TRIP if wanted_ms else advice.TOO_LONG_ROUND_TRIP
    return case.found(
        servers=[name],
        ms=round_trips[name] / 1000,
        timeout_ms=timeouts_us.get(name, 0) // 1000,
        wanted_ms=wanted_ms,
    )


def all_followers_slow(leader: StatusAnswer) -> Finding | None:
    """Return a finding if there are several followers and all answer the leader late, so that no
    single follower is the likely cause.
    """
    round_trips = {name: rtt_us or 0 for name, _index, _lag, rtt_us, _heard_us in leader.followers}
    if len(round_trips) <= 1:
        return None

    shortest_us = min(round_trips.values())
    if shortest_us <= SLOW_US:
        return None
    return advice.ALL_FOLLOWERS_SLOW.found(
        servers=sorted(round_trips), leader=leader.name, ms=shortest_us / 1000
    )


def slow_followers(evidence: Evidence, leader: StatusAnswer) -> Iterator[Finding]:
    """Yield a finding for each follower that answers late or lacks much of the log."""
    # A few entries can have megabytes.
    lacks_much = evidence.of_leader.followers.lag_bytes is not None
    most = max((follower.lag_entries for follower in leader.followers), default=0)
    for name, _index, lag, rtt_us, _heard_us in leader.followers:
        round_trip_us = rtt_us or 0
        is_furthest_behind = lag > 0 and lag == most
        is_behind = lag > LAG_ENTRIES or (lacks_much and is_furthest_behind)
        if round_trip_us > SLOW_US or is_behind:
            yield advice.SLOW_MEMBER.found(servers=[name], ms=round_trip_us / 1000, lag=lag)
