"""What etcd's clients see of a recovery, a restore, and a full store."""

from pathlib import Path

from tests.suites.integration.commands import call
from tests.suites.integration.etcd.administering import run
from tests.suites.integration.etcd.clients import Grpc
from tests.suites.integration.etcd.servers import OPEN, server
from tests.suites.integration.http_gateway.callers import cluster_options, until
from tests.suites.integration.replicas import RealCluster


def test_revisions_rise_and_watches_end_after_recover_and_restore(tmp_path: Path) -> None:
    """The server goes on by itself. The key keeps its lease, and a new watch works."""
    backup = str(tmp_path / "backup")
    with RealCluster(tmp_path, 3) as cluster, server(cluster, *OPEN) as port, Grpc(port) as client:
        lease = client("LeaseGrant", TTL=900).ID
        client("Put", key=b"leased", lease=lease)
        with cluster.client() as own:
            until(lambda: own.store("ss-0", "leased").items)
            cluster_id = own.cluster_id.hex()
        assert call("backup", backup, *cluster_options(cluster)).returncode == 0

        def recover() -> None:
            cluster.restart("ss-1", "ss-2")
            run(cluster, "recover", "--from", "ss-0", "--accept-data-loss", "--yes", cluster_id)

        def restore() -> None:
            cluster.restart(*cluster.names)
            cluster.marker_file.unlink()
            run(cluster, "restore", "--in-memory", backup)

        for event in (recover, restore):
            with client.stream("Watch") as stream:
                stream.ask(create_request={"key": b"a"})
                before = client("Put", key=b"a").header.revision
                assert stream.events(1)[0].kv.mod_revision == before
                event()
                assert stream.receive().compact_revision
            until(lambda: client.error("Range", key=b"a") is None)
            assert before < client("Range", key=b"a").header.revision < 2**53
            assert client("LeaseTimeToLive", ID=lease, keys=True).keys == [b"leased"]


def test_a_full_store_has_an_alarm_until_keys_are_deleted(tmp_path: Path) -> None:
    """Writes get etcd's error meanwhile."""
    cluster = RealCluster(tmp_path, 1, options=["--data-bytes-maximum", "100kB"])
    with cluster, server(cluster, *OPEN) as port, Grpc(port) as client:
        errors = [client.error("Put", key=b"%d" % one, value=bytes(9_000)) for one in range(12)]
        assert (errors[0], errors[-1]) == (None, "etcdserver: mvcc: database space exceeded")
        until(lambda: client("Alarm").alarms)
        assert client.fields("Alarm")["alarms"] == [{"memberID": "1", "alarm": "NOSPACE"}]
        assert client("Status").dbSize > 80_000
        assert client("Status").errors == ["memberID:1 alarm:NOSPACE "]
        client("DeleteRange", key=b"\0", range_end=b"\0")
        until(lambda: not client("Alarm").alarms)
        assert client.error("Put", key=b"a", value=bytes(9_000)) is None
