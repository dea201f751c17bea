"""Kubernetes with `raftudp up --etcd` as its store. The tests share one cluster."""

import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from raftudp import Client, LocalCluster
from tests.suites.integration import up_process
from tests.suites.integration.etcd.servers import accepts, running, tcp_ports
from tests.suites.integration.http_gateway.callers import until
from tests.suites.programs.kubernetes import RESTORE_OLDER, Kubernetes, Refused, any_kubernetes
from tests.suites.programs.workloads import (
    CONFIG_MAPS,
    EVENTS,
    Deployment,
    constant_changes,
    eventually,
    new_object,
)

pytestmark = pytest.mark.timeout(600)  # the first start installs programs

SOONER = ("--etcd-compaction-interval=5s", "--event-ttl=10s")
"""By default, these are five minutes and an hour."""


class Up(NamedTuple):
    pid: int
    port: int


def raftudp(*words: str) -> Any:
    """Run a command on the cluster of `raftudp up`."""
    return json.loads(subprocess.check_output([sys.executable, "-m", "raftudp", *words, "--json"]))


@pytest.fixture(scope="module")
def up(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Up]:
    (port,) = tcp_ports(1)
    options = ("--etcd", "--etcd-port", str(port), "--gateway-port", "0", "--no-shell")
    with running(up_process.command(*options), tmp_path_factory.mktemp("up") / "log") as process:
        until(lambda: accepts(port))
        yield Up(process.pid, port)


@pytest.fixture(scope="module")
def kubernetes(up: Up, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Kubernetes]:
    with any_kubernetes(tmp_path_factory.mktemp("kubernetes")) as kubernetes:
        kubernetes.start(f"http://127.0.0.1:{up.port}", SOONER)
        yield kubernetes


def test_a_deployment_runs_and_survives_the_death_of_the_leader(
    up: Up, kubernetes: Kubernetes
) -> None:
    """No write fails, no watcher misses a change, and no pod restarts. New pods start too."""
    deployment = Deployment(kubernetes, "web", 2)
    containers = deployment.containers()
    with constant_changes(kubernetes):
        leader = raftudp("leader")["name"]
        (pid,) = (
            child
            for child in up_process.replicas_of(up.pid)
            if f"--name\0{leader}\0" in Path(f"/proc/{child}/cmdline").read_text()
        )
        os.kill(pid, signal.SIGKILL)
    assert raftudp("leader")["name"] != leader
    deployment.scale(3)
    assert containers <= deployment.containers()
    assert kubernetes.is_ready()


def test_consistent_lists_come_from_the_cache(kubernetes: Kubernetes) -> None:
    """Also if only other resources have changed. Then the cache needs a progress notification."""

    def lists(fallback: str) -> float:
        name = "apiserver_watch_cache_consistent_read_total"
        return kubernetes.metric(name, resource="podtemplates", fallback=fallback, success="true")

    before = lists("false")
    for number in range(5):
        other = kubernetes("POST", CONFIG_MAPS, new_object(CONFIG_MAPS, f"other-{number}"))
        for _ in ("after a write", "without one"):
            listed = kubernetes("GET", "/api/v1/podtemplates")["metadata"]
            assert int(listed["resourceVersion"]) >= int(other["metadata"]["resourceVersion"])
    assert lists("false") >= before + 10
    assert not lists("true")


@pytest.mark.release
def test_events_expire_and_old_revisions_are_compacted(kubernetes: Kubernetes) -> None:
    """Events have leases. A list at a compacted revision is refused, as with etcd."""
    earlier = kubernetes.complaints()
    created = kubernetes("POST", EVENTS, new_object(EVENTS, "brief"))["metadata"]["resourceVersion"]
    selected = f"{EVENTS}?fieldSelector=metadata.name=brief&resourceVersion={created}"
    with kubernetes.connect() as api:
        assert next(api.events(f"{selected}&watch=true"))["type"] == "DELETED"
    assert kubernetes.complaints() == earlier

    def is_gone() -> bool:
        try:
            kubernetes("GET", f"{selected}&resourceVersionMatch=Exact")
        except Refused as error:
            return error.status == 410
        return False

    eventually(is_gone)


@pytest.mark.release
def test_a_running_api_server_serves_exactly_a_restored_backup(
    kubernetes: Kubernetes, tmp_path: Path
) -> None:
    """Also from its cache, and it complains of no event. Its own watchers must list again."""
    selected = f"{CONFIG_MAPS}?labelSelector=test=restore"

    def create(name: str) -> Any:
        return kubernetes("POST", CONFIG_MAPS, new_object(CONFIG_MAPS, name, test="restore"))

    def objects(query: str = "") -> dict[str, object] | None:
        try:
            items = kubernetes("GET", selected + query)["items"]
        except Refused as error:  # while it fills its cache again
            if error.status not in (429, 504):
                raise
            return None
        return {one["metadata"]["uid"]: (one["metadata"]["name"], one.get("data")) for one in items}

    for name in ("same", "changed", "deleted"):
        create(name)
        kubernetes("PATCH", f"{CONFIG_MAPS}/{name}", {"data": {"state": "saved"}})
    saved = objects()
    file = str(tmp_path / "backup")
    assert saved
    cluster_id = raftudp("backup", file)["cluster_id"]
    kubernetes("PATCH", f"{CONFIG_MAPS}/changed", {"data": {"state": "later"}})
    kubernetes("DELETE", f"{CONFIG_MAPS}/deleted")
    latest = create("added")["metadata"]["resourceVersion"]
    with kubernetes.connect() as api:
        events = api.events(f"{selected}&watch=true&resourceVersion={latest}")
        raftudp("restore", file, "--yes", cluster_id)
        assert objects() in (saved, None)
        assert {event["type"] for event in events} <= {"ERROR"}
    eventually(lambda: objects("&resourceVersion=0") == saved == objects())
    assert "PrevKv=nil" not in kubernetes.log_file.read_text(errors="replace")
    kubernetes("PATCH", f"{CONFIG_MAPS}/deleted", {"data": {"state": "later"}})
    create("added")
    eventually(kubernetes.is_ready)


@pytest.mark.release
def test_the_restore_of_the_manual_keeps_leaders(
    kubernetes: Kubernetes, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """After the backup, a Lease object is taken over, and an Event expires."""
    leases = "/apis/coordination.k8s.io/v1/namespaces/default/leases"
    monkeypatch.chdir(tmp_path)

    def events() -> list[Any]:
        return kubernetes("GET", f"{EVENTS}?fieldSelector=metadata.name=saved")["items"]

    kubernetes("POST", leases, {**new_object(leases, "leader"), "spec": {"holderIdentity": "a"}})
    while True:  # on a slow machine, the Event can expire before it is saved
        event = kubernetes("POST", EVENTS, new_object(EVENTS, "saved"))
        cluster_id = raftudp("backup", "monday")["cluster_id"]
        if events():
            break
    taken = kubernetes("PATCH", f"{leases}/leader", {"spec": {"holderIdentity": "b"}})
    eventually(lambda: not events())
    raftudp(*RESTORE_OLDER.split()[1:], "--yes", cluster_id)
    assert not events()
    raftudp(*RESTORE_OLDER.split()[1:], "--leases", "live", "--yes", cluster_id)
    assert [one["metadata"]["uid"] for one in events()] == [event["metadata"]["uid"]]
    assert kubernetes("GET", f"{leases}/leader") == taken
    eventually(kubernetes.is_ready)


@pytest.mark.release
def test_the_compactor_survives_a_backup_without_its_key(
    kubernetes: Kubernetes, tmp_path: Path
) -> None:
    """Such as one from before the first compaction. With etcd, the API server would panic."""
    key = "compact_rev_key"
    file = str(tmp_path / "backup")
    with Client() as client, LocalCluster(1) as other, other.client() as editor:

        def compactions() -> int:
            assert "panic: " not in kubernetes.log_file.read_text(errors="replace")
            return item.version if (item := client.get(key)) else 0

        eventually(compactions)
        cluster_id = raftudp("backup", file)["cluster_id"]
        where = (f"--servers=ss-0={other.addresses['ss-0']}", f"--key-file={other.key_file}")
        raftudp("restore", file, *where, f"--marker={other.marker_file}")
        editor.delete(key)
        raftudp("backup", file, *where)
        raftudp("restore", file, "--yes", cluster_id)
        eventually(lambda: compactions() >= 2)
    eventually(kubernetes.is_ready)


def test_the_largest_config_map(kubernetes: Kubernetes) -> None:
    """Kubernetes allows 1 MiB."""
    large = {**new_object(CONFIG_MAPS, "large"), "data": {"a": "1" * 2**20}}
    kubernetes("POST", CONFIG_MAPS, large)
    kubernetes("PATCH", f"{CONFIG_MAPS}/large", {"data": {"a": "2" * 2**20}})
    (listed,) = kubernetes("GET", f"{CONFIG_MAPS}?fieldSelector=metadata.name=large")["items"]
    assert listed["data"] == {"a": "2" * 2**20}
