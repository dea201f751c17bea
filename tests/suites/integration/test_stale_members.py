"""A replica was down while the members changed, and so reports a quorum as lost that is not.

`raftudp recover` must refuse, because the present members may still work.
"""

import re
import shutil
from pathlib import Path

import pytest

from tests.suites.integration.commands import raftudp
from tests.suites.integration.moved_clusters import (
    STALE,
    THREE,
    booted,
    disks_in,
    leave,
    moved,
    restart,
    wait_for_marker,
    without_stale,
)
from tests.suites.integration.replicas import TIMEOUT_S, RealCluster, id_of, wait_for_state

pytestmark = pytest.mark.timeout(300)


def shrink_to_three(cluster: RealCluster) -> list[str]:
    """Returns those that have left. The others acknowledge a write afterwards."""
    left = [name for name in cluster.names if name not in THREE]
    leave(cluster, *left)
    wait_for_marker(cluster, {name: cluster.addresses[name] for name in THREE})

    with cluster.client(timeout=TIMEOUT_S) as client:
        client.put("k", "late")
    return left


def refused_recovery(cluster: RealCluster) -> str:
    """Confirm a recovery from `STALE`, which must change nothing. Returns the error."""
    before = cluster.marker.read()

    words = ("--from", STALE, "--accept-data-loss", "--yes", id_of(cluster))
    done = raftudp(cluster, "recover", *words)
    print(done.stdout, done.stderr)

    assert done.returncode == 1
    assert "Nothing was changed" in done.stderr
    assert cluster.marker.read() == before
    return " ".join(done.stderr.split())


def check_nothing_lost(cluster: RealCluster) -> None:
    with cluster.client(timeout=TIMEOUT_S) as client:
        assert client.get("k").value == b"late"
        assert client.epoch == 1


def test_a_silent_member_completes_the_quorum_of_a_smaller_cluster(tmp_path: Path) -> None:
    """Five have shrunk to three. Only the disk of the silent member has the last write."""
    with without_stale(tmp_path, 5) as cluster:
        left = shrink_to_three(cluster)

        cluster.kill("ss-0")
        cluster.kill("ss-1")
        shutil.rmtree(disks_in(tmp_path)["ss-0"])
        cluster.start("ss-0", STALE, *left)
        wait_for_state(cluster, STALE, "quorum-lost")

        error = refused_recovery(cluster)
        assert "ss-1 does not answer" in error
        assert error.endswith("--accept-data-loss --gone ss-1")

        cluster.start("ss-1")
        wait_for_state(cluster, STALE, "ready")
        check_nothing_lost(cluster)


def test_the_majority_of_a_smaller_cluster_is_at_another_site(tmp_path: Path) -> None:
    """Seven have shrunk to three. To this site, a paused replica looks like a failed link."""
    other_site = ("ss-0", "ss-1")
    with without_stale(tmp_path, 7) as cluster:
        left = shrink_to_three(cluster)

        cluster.pause(*other_site)
        cluster.start(STALE, *left)
        wait_for_state(cluster, STALE, "quorum-lost")

        error = refused_recovery(cluster)
        assert "ss-0 and ss-1 do not answer" in error
        assert error.endswith("--accept-data-loss --gone ss-0 --gone ss-1")

        cluster.resume(*other_site)
        wait_for_state(cluster, STALE, "ready")
        check_nothing_lost(cluster)


@pytest.mark.parametrize(
    ("names", "marker"),
    [
        pytest.param(("ss-3", "ss-4", "ss-5"), "old-marker", id="new names"),
        pytest.param(THREE, "old-marker", id="same names"),
        pytest.param(THREE, "marker", id="same names, one marker", marks=pytest.mark.release),
    ],
)
def test_old_machines_boot_after_a_move(
    tmp_path: Path, names: tuple[str, ...], marker: str
) -> None:
    """The administrator uses the old list of servers, and the latest marker file.

    With new names, the old machines need an old copy of that file. Otherwise they join the cluster.
    """
    with without_stale(tmp_path, 3) as old:
        shutil.copy(old.marker_file, tmp_path / "old-marker")

        with moved(old, names) as new, booted(old, tmp_path / marker) as again:
            with new.client(timeout=TIMEOUT_S) as client:
                client.put("k", "late")
            wait_for_state(again, STALE, "quorum-lost")

            refused_recovery(old)

            why = raftudp(old, "why").stdout
            print(why)
            assert "raftudp recover" not in why
            assert "Quorum lost" not in why
            assert "The cluster works" in why
            assert all(f"{name}={address}" in why for name, address in new.addresses.items())

            # A replica reads the marker file when it starts.
            restart(new)
            check_nothing_lost(new)

            status = raftudp(old, "status").stdout
            print(status)
            assert not re.search(r"runs twice, at (\S+) and at \1:", status)
