"""Revisions, versions, leases and times to live after a restore, from each format of backups."""

from pathlib import Path

import pytest

from raftudp import Client
from raftudp.limits import LOCK_PREFIX
from raftudp.operations.administration import backup_file
from tests.suites.integration.backup_commands import answer, on
from tests.suites.integration.commands import raftudp, shell
from tests.suites.integration.etcd.administering import restore, without_cluster
from tests.suites.integration.etcd.clients import Grpc
from tests.suites.integration.etcd.servers import OPEN, server
from tests.suites.integration.released_version import python_of, released_source, run_program
from tests.suites.integration.replicas import TIMEOUT_S, RealCluster
from tests.suites.released.sources import FILES

pytestmark = pytest.mark.timeout(300)
FORMATS = FILES / "formats"
HOUR_S = 3_600


def check_restored(client: Client, file: Path) -> None:
    """The cluster has the keys of the backup, with higher revisions and their whole time."""
    facts = backup_file.verify(file)
    items = client.list()
    saved = [item for item in backup_file.items(file) if not item.key.startswith(LOCK_PREFIX)]
    assert [(*item[:2], item.create_revision, item.version, item.lease) for item in items] == [
        (*item[:2], item.create_revision, item.version, item.lease) for item in saved
    ]
    assert all(item.revision > facts.revision for item in items)
    assert (client.lifetime("expiring") or 0) > HOUR_S
    assert client.leases() == [7] * facts.leases


def test_one_write_has_one_revision_above_those_of_version_0_5(tmp_path: Path) -> None:
    """The old cluster counts only log indexes. It goes on after the backup."""
    file = tmp_path / "backup"
    old = RealCluster(tmp_path, 1)
    old.sources["ss-0"] = released_source("0.5.0")
    with old:
        run_program("0.5.0", old, "count")
        python_of("0.5.0", old, "-m", "raftudp", "backup", file)
        last = run_program("0.5.0", old, "count")
    with without_cluster(tmp_path / "new") as new:
        restore(new, file)
        with server(new, *OPEN) as port, Grpc(port) as etcd:
            said = shell(new, "put counter 1").stdout
            revision = etcd("Range", key=b"counter").kvs[0].mod_revision
        assert revision > last and f"revision {revision}" in said


@pytest.mark.parametrize("number", [1, 2, 3])
def test_each_format_is_restored_by_one_rule(tmp_path: Path, number: int) -> None:
    """Into an empty cluster. A second run changes nothing, and a third one finds a part."""
    file = FORMATS / str(number)
    with RealCluster(tmp_path, 1) as cluster, cluster.client(timeout=TIMEOUT_S) as client:
        restore(cluster, file, "--leases=live")
        check_restored(client, file)
        plain = client.get("plain")
        again = raftudp(cluster, "restore", str(file))
        assert again.returncode == 0 and "already has exactly the data" in again.stderr
        assert again.stdout.startswith("Nothing was changed in the cluster ")
        assert client.get("plain") == plain
        with client.lock("job") as held:
            assert held.token > backup_file.verify(file).latest_token
        client.delete("large")
        assert client.renew("expiring", client.get("expiring").revision, 60)
        restore(cluster, file, "--leases=live")
        check_restored(client, file)


def test_running_processes_keep_their_keys_when_data_is_replaced(tmp_path: Path) -> None:
    """A lock stays with its holder, and so does a `present` key, whether the backup has it or not.
    With --leases live, all keys that have expired since are restored, and expire again.
    """
    file = tmp_path / "backup"
    with RealCluster(tmp_path, 1) as cluster, cluster.client(timeout=TIMEOUT_S) as client:
        with client.present("early", "1", ttl=HOUR_S):
            lease = client.grant_lease(HOUR_S).id
            client.put("leased", "1", lease=lease)
            client.put("expiring", "1", ttl=HOUR_S)
            cluster_id = answer(on(cluster, "backup", str(file)))["cluster_id"]
            client.revoke_lease(lease)
            client.delete("expiring")
            with client.lock("job", ttl=HOUR_S) as held, client.present("late", "1", ttl=3):
                told = restore(cluster, file, "--leases=live", "--yes", cluster_id)
                assert "add 2 keys: expiring, leased" in told and "delete 1 key" not in told
                assert client.get("early") and client.get("late")
                assert client.holder("job").token == held.token
        assert client.get("early") is None and client.get("late") is None
        assert client.lease_info(lease, keys=True).keys == (b"leased",)
        assert client.lifetime("expiring") > HOUR_S
