"""What each release leaves behind opens with this version: disks, marker, backup and export."""

from pathlib import Path

import pytest

from raftudp import Client, RestoreInProgress
from raftudp.client.restore_requests import RestoreRequests
from raftudp.core.store.restores.commands import SwitchRestore
from raftudp.feature_level import FLOOR
from raftudp.operations.administration.member_backup import MachineChoice, back_up_directory
from tests.suites.integration.cluster_status import wait_for_tick, wait_for_voters
from tests.suites.integration.commands import call
from tests.suites.integration.released_program import (
    HOUR_S,
    LARGE,
    items,
    use_failure_and_expiring_counter,
    use_typed_data,
)
from tests.suites.integration.released_version import (
    CREATORS,
    NEW,
    cluster_of,
    in_tiers,
    python_of,
    run_program,
    start,
)
from tests.suites.integration.replicas import TIMEOUT_S, RealCluster, wait_until
from tests.suites.released.sources import PREVIOUS, RELEASES

pytestmark = pytest.mark.timeout(300)
RAFTUDP = ("-m", "raftudp")


def empty(client: Client) -> None:
    client.delete_prefix("")
    for lease in client.leases():
        client.revoke_lease(lease)


def loaded(cluster: RealCluster, subcommand: str, *words: object) -> list[tuple[str, str]]:
    """The keys and values that a command brings into an empty store."""
    with cluster.client(timeout=TIMEOUT_S) as client:
        empty(client)
        done = call(
            subcommand, "--servers", cluster.servers, "--key-file", cluster.key_file, *words
        )
        assert done.returncode == 0, done.stderr
        return [item[:2] for item in items(client)]


@pytest.mark.parametrize("release", in_tiers(RELEASES, RELEASES[0], "0.10.0", PREVIOUS))
def test_a_stopped_cluster_starts(release: str, real: RealCluster, tmp_path: Path) -> None:
    """A majority is enough, and the last replica follows. All keep their data and identity."""
    since = RELEASES[: RELEASES.index(release) + 1]
    has_lasting_times = "0.11.0" in since
    level = max((level for level, creator in CREATORS.items() if creator in since), default=FLOOR)
    backup = tmp_path / "backup"
    export = tmp_path / "export.jsonl"
    with cluster_of(release, "disk", tmp_path) as cluster:
        written = list(map(tuple, run_program(release, cluster, "leave_data")))
        python_of(release, cluster, *RAFTUDP, "backup", backup)
        if "0.4.0" in since:
            export.write_text(python_of(release, cluster, *RAFTUDP, "export"))
        before = run_program(release, cluster, "instances")
        with cluster.client(timeout=TIMEOUT_S) as client:
            if has_lasting_times:
                wait_for_tick(client)
                run_program(release, cluster, "renew_lease")  # now an entry of the log
            leader = cluster.last_elected()
            cluster.end()
            back_up_directory(
                tmp_path / f"data-{leader}", tmp_path / "rescued", MachineChoice(), print
            )
            start(cluster, NEW, "ss-0", "ss-1")
            assert items(client) == written
            assert client.put("new", "").revision > max(item[2] for item in written)
            assert "0.3.0" not in since or (client.lifetime("expiring") or 0) > HOUR_S / 2
            if "0.10.0" in since:
                use_failure_and_expiring_counter(client, has_lease=not has_lasting_times)
            if "0.14.0" in since:
                timed = [client.lifetime(item.key) or 0 for item in client.list("timed/")]
                assert min(timed) > HOUR_S / 2
            assert client.leases() == ([7] if "0.5.0" in since else [])
            start(cluster, NEW, "ss-2")
            for name, now in wait_for_voters(client, *cluster.names).items():
                assert now.instance_id.hex() == before[name]
                assert now.cluster == cluster.marker.read().cluster
            assert client.compare().equal
            wait_until(lambda: client.feature_level().level == level)
            if "0.9.0" in since:
                use_typed_data(client)
    pairs = [item[:2] for item in written]
    for file in (backup, tmp_path / "rescued"):
        options = ("--marker", real.marker_file, "--leases", "backup")
        assert loaded(real, "restore", file, *options) == pairs
    if "0.4.0" in since:
        assert loaded(real, "import", export, "--yes", "--permanent") == pairs


@pytest.mark.release
def test_released_clients_keep_long_times(real: RealCluster, tmp_path: Path) -> None:
    """After a tick, the leader does not confirm a renewal at once. The release's commands
    back up and restore the times.
    """
    with real.client(timeout=TIMEOUT_S) as client:
        empty(client)
        for lease in (1, 2):
            client.grant_lease(HOUR_S, lease_id=lease)
        wait_for_tick(client)
        run_program(PREVIOUS, real, "renew_long_leases")
        client.put("key", "", ttl=HOUR_S)
        client.increment("counter", ttl=HOUR_S)
        file = tmp_path / "backup"
        python_of(PREVIOUS, real, *RAFTUDP, "backup", file)
        empty(client)
        options = ("--marker", real.marker_file, "--yes", client.cluster_id.hex())
        python_of(PREVIOUS, real, *RAFTUDP, "restore", file, *options)
        assert client.increment("counter", ttl=1) == 2 and client.lifetime("key") > HOUR_S / 2
        assert HOUR_S / 2 < client.lifetime("counter") <= HOUR_S + 1


def test_a_snapshot_with_a_pending_restore_opens(tmp_path: Path) -> None:
    """This version finishes the restore that 0.7.0 has begun."""
    cluster = cluster_of("0.7.0", "disk", tmp_path, 1)
    with cluster, cluster.client(timeout=TIMEOUT_S) as client:
        run_program("0.7.0", cluster, "begin_restore")
        wait_until(lambda: any((tmp_path / "data-ss-0").glob("snapshot-*[0-9]")))
        cluster.end()
        start(cluster, NEW, "ss-0")
        with pytest.raises(RestoreInProgress):
            client.put("earlier", "refused")
        RestoreRequests(client).execute(SwitchRestore(9, 1, 0), timeout=TIMEOUT_S)
        assert [item[:2] for item in client.list()] == [(b"saved", LARGE)]
