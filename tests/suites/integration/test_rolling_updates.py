"""Upgrades of a running cluster: from the previous release, and back."""

import os
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import pytest

from raftudp import Client, InvalidRequest, NotDone, OutcomeUnknown, Watch
from raftudp.feature_level import EXPLICIT_TTL, LASTING_TIMES, LEVEL_SUPPORTED, TIMED_TRANSACTIONS
from raftudp.limits import DATAGRAM_BYTES_MINIMUM
from tests.suites.integration.block_paths import ETHERNET, peers_with_blocks
from tests.suites.integration.cluster_status import wait_for_voters
from tests.suites.integration.relay import DrawnFaults
from tests.suites.integration.released_program import use_timed_transactions
from tests.suites.integration.released_version import (
    CREATORS,
    LEVELS,
    NEW,
    ReleasedWriter,
    check_all_understood,
    cluster_of,
    python_of,
    roll,
    run_program,
    running_at,
    start,
    stop,
)
from tests.suites.integration.replicas import (
    TIMEOUT_S,
    RealCluster,
    until_timeout,
    wait_until,
)
from tests.suites.integration.writers import Writers, check_nothing_lost
from tests.suites.released.sources import PREVIOUS, PREVIOUS_LEVEL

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
        assert new.increment("uses", ttl=600) + 1 == client.increment("uses", ttl=600)


def level_of(client: Client) -> int:
    """A replica reports it only a moment after its start."""
    return next(level for _ in until_timeout() if (level := client.feature_level().level))


@pytest.mark.parametrize(
    ("level", "durability"),
    [
        *((level, "disk") for level in LEVELS),
        (LEVELS[0], "memory"),
        *(pytest.param(level, "memory", marks=pytest.mark.release) for level in LEVELS[1:-1]),
        (LEVELS[-1], "memory"),
    ],
)
def test_update_and_back(level: int, durability: str, tmp_path: Path) -> None:
    """Clients of both versions write meanwhile. Datagrams are lost, doubled and reordered. Each
    version leads as a minority and as a majority, and a leader of each is killed. The level does
    not rise, so the way back stays open.
    """
    with (
        running_at(level, durability, tmp_path, drawn_faults=FAULTS) as cluster,
        cluster.client(timeout=LONG_TIMEOUT_S) as client,
    ):
        lease = client.grant_lease(600).id
        with (
            ReleasedWriter(PREVIOUS, cluster, client) as released,
            Writers(client, 2) as writers,
            client.watch("large", timeout=LONG_TIMEOUT_S) as watch,
        ):
            watch.read()
            use(cluster, client, watch, lease)
            for release in (NEW, PREVIOUS):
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
                    if level >= TIMED_TRANSACTIONS:
                        use_timed_transactions(client)
                        run_program(PREVIOUS, cluster, "use_timed_transactions")
                    writers.wait_for_more(30, TIMEOUT_S)
                    assert client.compare().equal
                    check_all_understood(cluster)
        assert level_of(client) == level
        check_all_done(client, writers)
        check_all_done(client, released.writers)


def write_large_values(client: Client) -> dict[bytes, bytes]:
    """Write random values of 20 kB and 1 MB, several at a time, and return them."""
    sizes = [20_000] * 8 + [1_000_000] * 2
    values = {b"large/%d" % number: os.urandom(size) for number, size in enumerate(sizes)}

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(client.put, values, values.values()))
    return values


def exchange_large_values(cluster: RealCluster, client: Client) -> None:
    """The clients of both versions read what the other one has written."""
    values = write_large_values(client)
    assert run_program(PREVIOUS, cluster, "reverse_large_values") == len(values)

    assert {one.key: one.value[::-1] for one in client.list("large/")} == values
    assert client.compare().equal
    check_all_understood(cluster)


@pytest.mark.parametrize("durability", ["disk", "memory"])
def test_update_with_large_values(durability: str, tmp_path: Path) -> None:
    """Datagrams are small, as between machines, so the values travel in runs of pieces. Each
    version leads each mix, and each upgraded replica must catch up.
    """
    options = ("--datagram-bytes", str(DATAGRAM_BYTES_MINIMUM))

    with (
        running_at(PREVIOUS_LEVEL, durability, tmp_path, options=options) as cluster,
        cluster.client(timeout=LONG_TIMEOUT_S) as client,
    ):
        assert {one.answer.version for one in client.status()} == {PREVIOUS}
        exchange_large_values(cluster, client)

        for number, name in enumerate(cluster.names):
            stop(cluster, name)
            write_large_values(client)
            start(cluster, NEW, name)
            wait_for_voters(client, *cluster.names)

            # This replica is new, and the next one, if there is one, is old.
            for leader in cluster.names[number : number + 2]:
                make_leader(cluster, client, leader)
                exchange_large_values(cluster, client)


def test_update_and_rollback_with_blocks(tmp_path: Path) -> None:
    """Each version sends blocks to both. A new process gets no fragment before it expects them,
    also when it takes the place of one that has just got some.
    """

    def lead_with_blocks(leader: str) -> None:
        followers = set(cluster.names) - {leader}
        make_leader(cluster, client, leader)
        for _ in until_timeout(timeout_s=LONG_TIMEOUT_S):
            write_large_values(client)
            if peers_with_blocks(cluster, leader) == followers:
                break
        else:
            raise AssertionError(f"{leader} does not send blocks to {followers}")
        exchange_large_values(cluster, client)

    with (
        cluster_of(PREVIOUS, "disk", tmp_path, drawn_faults=ETHERNET) as cluster,
        cluster.client(timeout=LONG_TIMEOUT_S) as client,
    ):
        first, second, third = cluster.names
        roll(cluster, client, NEW, first, second)
        lead_with_blocks(first)
        roll(cluster, client, NEW, third)
        lead_with_blocks(first)

        with ThreadPoolExecutor(1) as pool:
            writing = pool.submit(lambda: [write_large_values(client) for _ in range(5)])
            cluster.kill(third)
            start(cluster, PREVIOUS, third)
            wait_for_voters(client, *cluster.names)
            writing.result()
        lead_with_blocks(third)

        roll(cluster, client, PREVIOUS, first, second)
        exchange_large_values(cluster, client)
        for name in cluster.names:
            assert not cluster.lines(name, "datagrams_refused")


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
        running_at(LASTING_TIMES, "disk", tmp_path, 1) as cluster,
        cluster.client(timeout=LONG_TIMEOUT_S) as client,
    ):
        assert restarts_time(slide)
        roll(cluster, client, NEW)
        assert restarts_time(increment) and restarts_time(slide)
        assert level_of(client) == LASTING_TIMES

        client.raise_feature_level()
        client.put("n", "0", ttl=200)
        wait_until(lambda: client.lifetime("n") < 239)
        with pytest.raises(InvalidRequest, match="Add `ttl="):
            increment()
        assert client.increment("n", ttl=200) == 1
        assert client.lifetime("n") < 239
        assert restarts_time(slide)


@pytest.mark.parametrize(
    ("level", "put"),
    [
        pytest.param(EXPLICIT_TTL, {"result": "1"}, marks=pytest.mark.release),
        (TIMED_TRANSACTIONS, {"result": "1", "total": "1"}),
    ],
)
def test_a_transaction_with_a_time_waits_for_level_raise(
    tmp_path: Path, level: int, put: dict[str, str]
) -> None:
    """It raises no level, whichever version leads. The same client can send it after the raise."""

    def check_refused() -> None:
        with pytest.raises(NotDone, match="raftudp level raise"):
            client.transact(put=put, ttl={"result": 600})
        assert client.get("result") is None
        assert level_of(client) == level

    with (
        running_at(level, "disk", tmp_path, 1) as cluster,
        cluster.client(timeout=LONG_TIMEOUT_S) as client,
    ):
        check_refused()
        roll(cluster, client, NEW)
        check_refused()
        check_all_understood(cluster)

        python_of(NEW, cluster, *RAFTUDP, "level", "raise", "--yes")
        assert client.transact(put=put, ttl={"result": 600})
        assert client.lifetime("result") is not None
        assert client.lifetime("total") is None


def test_a_release_refuses_a_directory_with_a_level_that_it_lacks(tmp_path: Path) -> None:
    """`level raise` reaches the highest level. The directory stays usable."""
    lacking = CREATORS[LEVEL_SUPPORTED - 1]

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
