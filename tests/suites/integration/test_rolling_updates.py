"""Upgrades of a running cluster: from the compatible releases and back, and from older ones."""

from __future__ import annotations

import os
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from raftudp import Client, NotDone, OutcomeUnknown, Watch
from raftudp.client import counting
from raftudp.feature_level import FLOOR, LASTING_TIMES
from raftudp.operations.administration import backup_file
from raftudp.server.replica.expiry.ticks import TICK_INTERVAL_US
from tests.suites.integration.cluster_status import log_end, wait_for_tick, wait_for_voters
from tests.suites.integration.http_gateway.callers import Http
from tests.suites.integration.relay import DrawnFaults
from tests.suites.integration.released_program import HOUR_S
from tests.suites.integration.released_servers import servers_of
from tests.suites.integration.released_version import (
    NEW,
    ReleasedWriter,
    check_all_understood,
    cluster_of,
    python_of,
    roll,
    run_program,
    start,
    stop,
)
from tests.suites.integration.replicas import (
    STABLE_LEADER,
    TIMEOUT_S,
    RealCluster,
    until_timeout,
    wait_until,
)
from tests.suites.integration.writers import Writers, check_nothing_lost
from tests.suites.released.sources import COMPATIBLE, LATEST, PREVIOUS, RELEASES, TOO_OLD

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


def restart_with(release: str, cluster: RealCluster, client: Client) -> None:
    """The cluster stays below the level of one that this release creates."""
    wait_for_voters(client, *cluster.names)
    for name in cluster.names:
        cluster.kill(name)
    start(cluster, release, *cluster.names)
    wait_for_voters(client, *cluster.names)
    assert level_of(client) < (FLOOR if release == PREVIOUS else LASTING_TIMES)


@pytest.mark.parametrize(
    ("creator", "old", "durability", "level"),
    [
        (TOO_OLD, PREVIOUS, "disk", FLOOR),
        (LATEST, LATEST, "disk", LASTING_TIMES),
        pytest.param(PREVIOUS, PREVIOUS, "memory", FLOOR, marks=pytest.mark.release),
        pytest.param(PREVIOUS, LATEST, "disk", FLOOR, marks=pytest.mark.release),
        *[
            pytest.param(release, release, "disk", LASTING_TIMES, marks=pytest.mark.release)
            for release in COMPATIBLE
            if release not in (PREVIOUS, LATEST)
        ],
        pytest.param(LATEST, LATEST, "memory", LASTING_TIMES, marks=pytest.mark.release),
    ],
)
def test_update_and_back(
    creator: str, old: str, durability: str, level: int, tmp_path: Path
) -> None:
    """Clients of both versions write meanwhile. Datagrams are lost, doubled and reordered. Each
    version leads as a minority and as a majority, and a leader of each is killed. The first
    cluster begins below the floor, and goes back after its level has risen.
    """
    cluster = cluster_of(creator, durability, tmp_path, drawn_faults=FAULTS)
    with cluster, cluster.client(timeout=LONG_TIMEOUT_S) as client:
        if creator != old:
            restart_with(old, cluster, client)
        wait_for_voters(client, *cluster.names)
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
        assert level_of(client) == level
        check_all_done(client, writers)
        check_all_done(client, released.writers)


@pytest.mark.release
def test_only_a_new_leader_raises_the_level_to_the_floor(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """New clients and followers work below it. Then a running client counts without reads."""

    def reads_for(number: int) -> int:
        reads.clear()
        assert client.increment("n", ttl=600) == number
        return len(reads)

    reads = []
    get = Client.get
    monkeypatch.setattr(Client, "get", lambda *a, **options: reads.append(a) or get(*a, **options))
    monkeypatch.setattr(counting, "ASK_LEVEL_AGAIN_S", 0)
    cluster = cluster_of(TOO_OLD, "disk", tmp_path, options=STABLE_LEADER)
    with cluster, cluster.client(timeout=LONG_TIMEOUT_S) as client:
        restart_with(PREVIOUS, cluster, client)
        new = min(set(cluster.names) - {cluster.leader(client)})
        roll(cluster, client, NEW, new)
        assert reads_for(1) and reads_for(2)
        wait_until(lambda: client.get("n") in client.store(new).items)
        assert level_of(client) < FLOOR
        make_leader(cluster, client, new)
        assert client.lifetime("n")  # a leader answers only after it has raised the level
        assert not reads_for(3) and client.lifetime("n")
        wait_until(lambda: level_of(client) == FLOOR)
        assert client.compare().equal
        check_all_understood(cluster)


@pytest.mark.release
@pytest.mark.parametrize("successor", [NEW, LATEST])
def test_old_times_outlast_a_leader_after_the_level_is_raised(
    successor: str, tmp_path: Path
) -> None:
    """Until then an idle cluster writes nothing. Afterwards no replica can go back to the previous
    release. `successor` is the version of the next leader, so up to three versions run together.
    """
    cluster = cluster_of(PREVIOUS, "disk", tmp_path, options=STABLE_LEADER)
    with cluster, cluster.client(timeout=LONG_TIMEOUT_S) as client:
        run_program(PREVIOUS, cluster, "leave_data")
        roll(cluster, client, NEW, "ss-0")
        roll(cluster, client, successor, "ss-1")
        make_leader(cluster, client, "ss-0")
        with pytest.raises(NotDone):
            client.raise_feature_level()
        lease = client.get("hourly").lease
        before = log_end(client)
        client.renew_lease(7)
        time.sleep(2 * TICK_INTERVAL_US / 1e6)
        assert log_end(client) == before

        roll(cluster, client, NEW, "ss-2")
        assert client.increment("early", ttl=HOUR_S) == 1 and level_of(client) == FLOOR
        raised_s = time.monotonic()
        python_of(NEW, cluster, *RAFTUDP, "level", "raise", "--yes")
        wait_until(lambda: level_of(client) == LASTING_TIMES)
        for _ in range(8):  # a new leader subtracts all but four of them
            wait_for_tick(client)
        assert client.increment("hourly", ttl=HOUR_S) == 2
        assert client.increment("late", ttl=HOUR_S) == 1
        assert client.get("hourly").lease == lease != 0 == client.get("late").lease
        make_leader(cluster, client, "ss-1")
        for key, whole_s in {"expiring": 1.2 * HOUR_S, "hourly": HOUR_S, "early": HOUR_S}.items():
            assert 15 < whole_s - client.lifetime(key) < time.monotonic() - raised_s, key
        assert client.compare().equal

        stop(cluster, "ss-2")
        start(cluster, PREVIOUS, "ss-2")
        assert cluster.wait_until_ended("ss-2") == 2
        assert "run the version that wrote it, or a later one" in cluster.log("ss-2")


@contextmanager
def stopped_rollout(release: str, cluster: RealCluster, client: Client) -> Iterator[None]:
    """During the block, one replica has skipped a release. Then it goes back."""
    wait_for_voters(client, *cluster.names)
    stop(cluster, "ss-2")
    start(cluster, NEW, "ss-2")
    wait_until(lambda: f"Install version {PREVIOUS}" in cluster.log("ss-2"))
    run_program(release, cluster, "count")
    yield
    assert Http(cluster.http["ss-2"])("GET /readyz").status == 503
    roll(cluster, client, release, "ss-2")


def check_new_commands(release: str, cluster: RealCluster) -> None:
    """`status`, `why` and `backup` work. Others name the release to install."""
    assert release in python_of(NEW, cluster, *RAFTUDP, "status", "--json", status=None)
    assert PREVIOUS in python_of(NEW, cluster, *RAFTUDP, "why", status=None)
    assert PREVIOUS in python_of(NEW, cluster, *RAFTUDP, "put", "a", "1", status=1)
    file = cluster.directory / "backup"
    python_of(NEW, cluster, *RAFTUDP, "backup", file)
    assert (b"counter", b"99") in [item[:2] for item in backup_file.items(file)]


@pytest.mark.release
@pytest.mark.parametrize("durability", ["memory", "disk"])
def test_a_rollout_that_skips_a_release_stops(durability: str, tmp_path: Path) -> None:
    """The others serve, and the replica can go back. The way through the previous release works,
    and nobody has to raise the level. An old program writes all the time.
    """
    cluster = cluster_of(TOO_OLD, durability, tmp_path)
    with cluster, cluster.client(timeout=LONG_TIMEOUT_S) as client:
        with ReleasedWriter(TOO_OLD, cluster, client) as released:
            with stopped_rollout(TOO_OLD, cluster, client):
                if durability == "memory":
                    with servers_of(NEW, cluster) as servers:
                        check_new_commands(TOO_OLD, cluster)
                        assert [one("GET /readyz").status for one in servers] == [503, 503]
                        assert [one("GET /livez").status for one in servers] == [200, 200]
            roll(cluster, client, PREVIOUS)
            roll(cluster, client, NEW, "ss-2")
            wait_until(lambda: Http(cluster.http["ss-2"])("GET /readyz").status == 200)
            check_all_understood(cluster)
            roll(cluster, client, NEW, "ss-1", "ss-0")
            wait_until(lambda: client.feature_level().level == FLOOR)
        check_all_done(client, released.writers)
        assert client.compare().equal
        if durability == "disk":
            stop(cluster, "ss-2")
            start(cluster, TOO_OLD, "ss-2")  # it lacks the level of the directory
            assert cluster.wait_until_ended("ss-2") == 2
            assert "run the version that wrote it, or a later one" in cluster.log("ss-2")


@pytest.mark.release
def test_a_rollout_from_the_first_release_stops(tmp_path: Path) -> None:
    """That release knows no feature levels, and few of the questions."""
    cluster = cluster_of(RELEASES[0], "memory", tmp_path)
    with cluster, cluster.client() as client, stopped_rollout(RELEASES[0], cluster, client):
        check_new_commands(RELEASES[0], cluster)
