"""Upgrades of a running cluster: from the previous release, and back."""

import os
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import pytest

from raftudp import Client, InvalidRequest, NotDone, OutcomeUnknown, Watch
from raftudp.feature_level import COUNTERS, FLOOR, LEVEL_SUPPORTED
from raftudp.limits import DATAGRAM_BYTES_MINIMUM
from raftudp.server.replica.expiry.ticks import TICK_INTERVAL_US
from tests.suites.integration.cluster_status import log_end, wait_for_tick, wait_for_voters
from tests.suites.integration.relay import DrawnFaults
from tests.suites.integration.released_program import HOUR_S
from tests.suites.integration.released_version import (
    LEVELS,
    NEW,
    ReleasedWriter,
    check_all_understood,
    cluster_of,
    in_tiers,
    python_of,
    roll,
    run_program,
    running_at,
    start,
    stop,
    with_levels,
)
from tests.suites.integration.replicas import (
    STABLE_LEADER,
    TIMEOUT_S,
    RealCluster,
    until_timeout,
    wait_until,
)
from tests.suites.integration.writers import Writers, check_nothing_lost
from tests.suites.released.sources import (
    COMPATIBLE,
    LAST_AT_FLOOR,
    PREVIOUS,
    PREVIOUS_LEVEL,
    can_build_native_module,
)

pytestmark = pytest.mark.timeout(600)
LONG_TIMEOUT_S = 2 * TIMEOUT_S
RAFTUDP = ("-m", "raftudp")
FAULTS = DrawnFaults(loss=0.02, doubling=0.02, delay_ms=2)


def check_all_done(client: Client, writers: Writers) -> None:
    """No write was lost, done twice or refused."""
    assert writers.acknowledged
    check_nothing_lost(client, writers)
    assert not any(one.unknown or one.not_done for one in writers.told)


def make_leader(cluster: RealCluster, client: Client, name: str) -> None:
    def leads() -> bool:
        if cluster.leader(client) == name:
            return True
        with suppress(NotDone, OutcomeUnknown):  # another one can win the election
            client.transfer(name)
        return False

    wait_until(leads)


def use(cluster: RealCluster, client: Client, watch: Watch, lease: int) -> None:
    """A request of each kind, from a client that has known the replica's other version."""
    value = os.urandom(40_000)
    revision = client.put("large", value, lease=lease).revision
    assert next(watch) == (b"large", value, revision, False)
    assert client.list("large", revision=revision) == [client.get("large")] != []
    assert client.renew_lease(lease).ttl == 600 and lease in client.leases()
    with client.lock("job", ttl=600) as held:
        assert client.holder("job").token == held.token
    with cluster.client(timeout=LONG_TIMEOUT_S) as new:  # it does not know the level yet
        assert new.increment("uses", ttl=600) + 1 == client.increment("uses")


def level_of(client: Client) -> int:
    """A replica reports it only a moment after its start."""
    return next(level for _ in until_timeout() if (level := client.feature_level().level))


@pytest.mark.parametrize("durability", ["disk", "memory"])
@pytest.mark.parametrize(("old", "level"), with_levels(COMPATIBLE, PREVIOUS))
def test_update_and_back(old: str, level: int, durability: str, tmp_path: Path) -> None:
    """Clients of both versions write meanwhile. Datagrams are lost, doubled and reordered. Each
    version leads as a minority and as a majority, and a leader of each is killed. The level rises
    to the floor and no further, so the way back stays open.
    """
    with (
        running_at(level, old, durability, tmp_path, drawn_faults=FAULTS) as cluster,
        cluster.client(timeout=LONG_TIMEOUT_S) as client,
    ):
        lease = client.grant_lease(600).id
        with (
            ReleasedWriter(old, cluster, client) as released,
            Writers(client, 2) as writers,
            client.watch("large", timeout=LONG_TIMEOUT_S) as watch,
        ):
            watch.read()
            use(cluster, client, watch, lease)
            for release in (NEW, old):
                for name in cluster.names:
                    if name == "ss-1":
                        make_leader(cluster, client, name)
                        check_all_understood(cluster)
                        cluster.kill(name)
                        start(cluster, release, name)
                        wait_for_voters(client, *cluster.names)
                    else:
                        roll(cluster, client, release, name)
                    make_leader(cluster, client, name)
                    use(cluster, client, watch, lease)
                    writers.wait_for_more(30, TIMEOUT_S)
                    assert client.compare().equal
                    check_all_understood(cluster)
        assert level_of(client) == max(level, FLOOR)
        check_all_done(client, writers)
        check_all_done(client, released.writers)


def write_large_values(client: Client) -> dict[bytes, bytes]:
    """Write random values of 20 kB and 1 MB, several at a time, and return them."""
    sizes = [20_000] * 8 + [1_000_000] * 2
    values = {b"large/%d" % number: os.urandom(size) for number, size in enumerate(sizes)}

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(client.put, values, values.values()))
    return values


def exchange_large_values(old: str, cluster: RealCluster, client: Client) -> None:
    """The clients of both versions read what the other one has written."""
    values = write_large_values(client)
    assert run_program(old, cluster, "reverse_large_values") == len(values)

    assert {one.key: one.value[::-1] for one in client.list("large/")} == values
    assert client.compare().equal
    check_all_understood(cluster)


@pytest.mark.parametrize("durability", ["disk", "memory"])
@pytest.mark.parametrize("old", in_tiers(COMPATIBLE, PREVIOUS))
def test_update_with_large_values(old: str, durability: str, tmp_path: Path) -> None:
    """Datagrams are small, as between machines, so the values travel in runs of pieces. 0.11.13
    cuts and joins them in its C module, if this machine can build that. Each version leads each
    mix, and each upgraded replica must catch up.
    """
    options = ("--datagram-bytes", str(DATAGRAM_BYTES_MINIMUM))
    reported = f"{old}+native" if can_build_native_module(old) else old

    with (
        running_at(max(LEVELS[old]), old, durability, tmp_path, options=options) as cluster,
        cluster.client(timeout=LONG_TIMEOUT_S) as client,
    ):
        assert {one.answer.version for one in client.status()} == {reported}
        exchange_large_values(old, cluster, client)

        for number, name in enumerate(cluster.names):
            stop(cluster, name)
            write_large_values(client)
            start(cluster, NEW, name)
            wait_for_voters(client, *cluster.names)

            # This replica is new, and the next one, if there is one, is old.
            for leader in cluster.names[number : number + 2]:
                make_leader(cluster, client, leader)
                exchange_large_values(old, cluster, client)


def test_only_a_new_leader_raises_the_level_to_the_floor(tmp_path: Path) -> None:
    """New clients and followers work below it. A counter has a lease only until then."""
    with (
        running_at(COUNTERS, LAST_AT_FLOOR, "disk", tmp_path, options=STABLE_LEADER) as cluster,
        cluster.client(timeout=LONG_TIMEOUT_S) as client,
    ):
        new = min(set(cluster.names) - {cluster.leader(client)})
        roll(cluster, client, NEW, new)
        assert client.increment("early", ttl=600) == 1
        wait_until(lambda: client.get("early") in client.store(new).items)
        assert level_of(client) == COUNTERS < FLOOR

        make_leader(cluster, client, new)
        assert client.increment("early", ttl=600) == 2
        assert client.increment("late", ttl=600) == 1
        assert client.get("early").lease != 0 == client.get("late").lease
        wait_until(lambda: level_of(client) == FLOOR)

        assert client.compare().equal
        check_all_understood(cluster)


@pytest.mark.release
@pytest.mark.parametrize("successor", [NEW, LAST_AT_FLOOR])
def test_old_times_outlast_a_leader_after_the_level_is_raised(
    successor: str, tmp_path: Path
) -> None:
    """Until then an idle cluster writes nothing. `successor` is the version of the next leader."""
    with (
        running_at(COUNTERS, LAST_AT_FLOOR, "disk", tmp_path, options=STABLE_LEADER) as cluster,
        cluster.client(timeout=LONG_TIMEOUT_S) as client,
    ):
        run_program(LAST_AT_FLOOR, cluster, "leave_data")
        make_leader(cluster, client, "ss-2")
        roll(cluster, client, NEW, "ss-0")
        roll(cluster, client, successor, "ss-1")

        before = log_end(client)
        client.renew_lease(7)
        time.sleep(2 * TICK_INTERVAL_US / 1e6)
        assert log_end(client) == before

        raised_s = time.monotonic()
        make_leader(cluster, client, "ss-0")
        wait_until(lambda: level_of(client) == FLOOR)
        for _ in range(8):  # a new leader subtracts all but four of them
            wait_for_tick(client)

        make_leader(cluster, client, "ss-1")
        for key, whole_s in {"expiring": 1.2 * HOUR_S, "hourly": HOUR_S}.items():
            assert 15 < whole_s - client.lifetime(key) < time.monotonic() - raised_s, key
        assert client.compare().equal


def test_an_increment_restarts_a_time_until_the_level_is_raised(tmp_path: Path) -> None:
    """The recipe for a counter that must slide works at both levels."""

    def restarts_time(add: Callable[[], object]) -> bool:
        client.put("n", "0", ttl=200)
        wait_until(lambda: client.lifetime("n") < 239)
        began_s = time.monotonic()
        add()
        return client.lifetime("n") + (time.monotonic() - began_s) > 239.99

    def increment() -> None:
        assert client.increment("n") == 1

    def slide() -> None:
        assert client.update("n", lambda n: str(int(n) + 1), keep_lease=True).value == b"1"

    with (
        cluster_of(LAST_AT_FLOOR, "disk", tmp_path, 1) as cluster,
        cluster.client(timeout=LONG_TIMEOUT_S) as client,
    ):
        assert restarts_time(slide)
        roll(cluster, client, NEW)
        assert restarts_time(increment) and restarts_time(slide)
        assert level_of(client) == FLOOR

        client.raise_feature_level()
        client.put("n", "0", ttl=200)
        wait_until(lambda: client.lifetime("n") < 239)
        with pytest.raises(InvalidRequest, match="Add `ttl="):
            increment()
        assert client.increment("n", ttl=200) == 1
        assert client.lifetime("n") < 239
        assert restarts_time(slide)


def test_a_release_refuses_a_directory_with_a_level_that_it_lacks(tmp_path: Path) -> None:
    """`level raise` reaches the highest level. The directory stays usable."""
    lacking = PREVIOUS if LEVEL_SUPPORTED > PREVIOUS_LEVEL else LAST_AT_FLOOR

    with (
        cluster_of(lacking, "disk", tmp_path, 1) as cluster,
        cluster.client(timeout=LONG_TIMEOUT_S) as client,
    ):
        roll(cluster, client, NEW)
        python_of(NEW, cluster, *RAFTUDP, "level", "raise", "--yes")
        wait_until(lambda: level_of(client) == LEVEL_SUPPORTED)
        client.put("kept", "yes")

        stop(cluster, "ss-0")
        start(cluster, lacking, "ss-0")
        assert cluster.wait_until_ended("ss-0") == 2
        assert "run the version that wrote it, or a later one" in cluster.log("ss-0")

        start(cluster, NEW, "ss-0")
        assert client.get("kept").value == b"yes"
