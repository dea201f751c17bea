"""The files of a real etcd are restored, and both stores then give the same answers."""

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from raftudp.limits import TOKEN_RECORD_PREFIX
from tests.operations.administration.etcd_files import member_file, put
from tests.suites.integration.commands import raftudp
from tests.suites.integration.etcd.administering import restore, without_cluster
from tests.suites.integration.etcd.clients import Grpc
from tests.suites.integration.etcd.servers import OPEN, etcdctl, etcdctl_command, real_etcd, server
from tests.suites.integration.http_gateway.callers import until
from tests.suites.integration.replicas import RealCluster, clean_environment

pytestmark = pytest.mark.timeout(300)
LEASES = {7: 600, -5: 700, 2**63 - 1: 800, -(2**63): 9_000_000_000}
ALL: dict[str, Any] = {"key": b"\0", "range_end": b"\0"}


def fill(etcd: Grpc) -> None:
    """More keys than a page has. The last change is a deletion, and it is compacted."""
    for lease, ttl_s in LEASES.items():
        etcd("LeaseGrant", ID=lease, TTL=ttl_s)
        etcd("Put", key=b"leased/%d" % lease, value=b"1", lease=lease)
    for first in (*range(0, 1_200, 100), 0, 0, 100):
        keys = [b"many/%d" % number for number in range(first, first + 100)]
        etcd("Txn", success=[{"request_put": {"key": key, "value": key}} for key in keys])
    etcd("Put", key=b"large", value=bytes(1_400_000))
    etcd("Put", key=b"\xff\0" * 2_048)
    etcd("DeleteRange", key=b"many/1", range_end=b"many/10")
    etcd("Put", key=b"many/1", value=b"again")
    etcd("Compact", revision=etcd("DeleteRange", key=b"many/5").header.revision, physical=True)


def state_of(etcd: Grpc, **fields: Any) -> tuple[object, ...]:
    """All keys with their numbers, and all leases with their time to live and their keys."""
    leases = sorted(one.ID for one in etcd("LeaseLeases").leases)
    told = [etcd("LeaseTimeToLive", ID=lease, keys=True) for lease in leases]
    return list(etcd("Range", **ALL, **fields).kvs), [
        (a.ID, a.grantedTTL, list(a.keys)) for a in told
    ]


def first_watch_response(port: int, revision: int) -> dict[str, Any]:
    """What etcdctl prints first."""
    command = etcdctl_command(port, "watch", "", "--prefix", f"--rev={revision}", "-w", "json")
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as watch:
        assert watch.stdout is not None
        line = watch.stdout.readline()
        watch.kill()
    response: dict[str, Any] = json.loads(line)
    return response


def inspect(file: Path | str, data: bytes = b"") -> subprocess.CompletedProcess[bytes]:
    """With `data` in a pipe."""
    command = [sys.executable, "-m", "raftudp", "inspect", str(file), "--json"]
    environment = clean_environment()
    return subprocess.run(command, input=data, capture_output=True, env=environment, check=False)


def test_a_snapshot_continues_in_raftudp(tmp_path: Path) -> None:
    """Callers go on from its revision. All other revisions of etcd are compacted, also later ones.
    The member's own file has the same keys, and replaces what was written since.
    """
    snapshot = tmp_path / "snapshot"
    db = tmp_path / "etcd/member/snap/db"
    with real_etcd(tmp_path) as port, Grpc(port) as etcd:
        fill(etcd)
        etcdctl(port, "user", "add", "patroni:secret")
        etcdctl(port, "snapshot", "save", snapshot)
        wanted = state_of(etcd)
        revision = etcd("Range", key=b"a").header.revision
        assert b"a running etcd is changing it" in inspect(db).stderr
    facts = json.loads(inspect("-", snapshot.read_bytes()).stdout)
    assert (facts["revision"], facts["keys"], facts["leases"]) == (revision, 1_205, 4)
    assert facts["not_restored"]["users"] == ["patroni"] and facts["has_checksum"]
    with without_cluster(tmp_path / "new") as new:
        assert "latest writes" not in restore(new, snapshot)
        with server(new, *OPEN) as port, Grpc(port) as moved, new.client() as client:
            assert state_of(moved) == wanted
            unchanged = {
                "key": b"many/0",
                "target": 2,
                "mod_revision": client.get("many/0").revision,
            }
            put = {"request_put": {"key": b"many/0", "value": b"new"}}
            written = moved("Txn", compare=[unchanged], success=[put])
            assert written.succeeded and revision + 2**32 < written.header.revision < 2**53
            assert state_of(moved, revision=revision) == wanted
            (event,) = first_watch_response(port, revision + 1)["Events"]
            assert (event["kv"]["mod_revision"], event["kv"]["version"]) == (
                written.header.revision,
                4,
            )
            for other in (revision - 1, revision + 1):
                assert first_watch_response(port, other + 1)["CompactRevision"] > revision
                read = etcdctl(port, "get", "large", f"--rev={other}", check=False)
                assert "has been compacted" in read.stderr

            client.put(TOKEN_RECORD_PREFIX + b"kept", b"")
            refused = raftudp(new, "restore", str(db))
            assert "change 1 key: many/0" in refused.stderr and "delete" not in refused.stderr
            told = restore(new, db, "--leases=backup", *refused.stderr.split()[-2:])
            assert "may lack the latest writes" in told
            assert state_of(moved, revision=revision) == wanted
            assert client.get(TOKEN_RECORD_PREFIX + b"kept") is not None


def test_more_than_the_data_limit_is_refused(tmp_path: Path) -> None:
    """Not even the cluster is created."""
    file = tmp_path / "db"
    cluster = RealCluster(tmp_path, 1, options=["--data-bytes-maximum", "1MiB"])
    file.write_bytes(member_file([put(2, b"small"), put(3, b"large", bytes(1_200_000))]))
    cluster.marker_file.unlink(missing_ok=True)
    try:
        cluster.start("ss-0")
        with cluster.client() as client:
            until(lambda: client.ask_diagnosis(cluster.addresses.values()))
        refused = raftudp(cluster, "restore", "--in-memory", str(file))
    finally:
        cluster.end()
    assert "data limit of ss-0 is 1.00 MiB. The largest keys are large, small" in refused.stderr
    assert refused.returncode == 1 and not cluster.marker_file.exists()
