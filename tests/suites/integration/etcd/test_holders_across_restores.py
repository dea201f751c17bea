"""The holders of locks and leases stay the holders when a backup is restored."""

import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from raftudp import LocalCluster
from raftudp.gateways.shared.access import management
from tests.child_programs import run_program
from tests.suites.integration.etcd.administrator import Administrator
from tests.suites.integration.etcd.servers import OPEN, etcdctl, etcdctl_command, running, server
from tests.suites.integration.http_gateway.callers import Http, gateway_process, until

LOCK = {"name": "bG9jaw=="}


@pytest.mark.parametrize("words", [("lock", "job"), ("elect", "job", "me")])
def test_etcdctl_stays_the_only_holder(
    local: LocalCluster, port: int, tmp_path: Path, words: tuple[str, ...]
) -> None:
    """Another one held the lock during the backup."""
    administrator = Administrator(local, tmp_path / "backup")
    client = administrator.client
    command = etcdctl_command(port, *words)
    with running(command, tmp_path / "earlier"):
        until((tmp_path / "earlier").read_text)
        administrator.back_up()
    with running(command, tmp_path / "holder") as holder:
        until((tmp_path / "holder").read_text)
        before = client.list("job/")
        administrator.restore()
        assert client.list("job/") == before
        with running(command, tmp_path / "next"):
            until(lambda: len(client.list("job/")) == 2)
            assert not (tmp_path / "next").read_text()
            holder.terminate()
            until(lambda: "job/" in (tmp_path / "next").read_text())


def test_a_released_lock_stays_free_and_a_waiter_keeps_its_place(
    local: LocalCluster, port: int, tmp_path: Path
) -> None:
    """The holder at the time of the backup still has its lease."""
    administrator = Administrator(local, tmp_path / "backup")
    etcd = Http(port)
    client = administrator.client
    with client.lease(600) as lease, ThreadPoolExecutor() as pool:
        first = etcd("POST /v3/lock/lock", LOCK | {"lease": lease.id})["key"]
        administrator.back_up()
        etcd("POST /v3/lock/unlock", {"key": first})
        second = etcd("POST /v3/lock/lock", LOCK)["key"]
        waiter = pool.submit(etcd, "POST /v3/lock/lock", LOCK)
        until(lambda: len(client.list("lock/")) == 2)
        administrator.restore()
        assert not waiter.done()
        etcd("POST /v3/lock/unlock", {"key": second})
        assert waiter.result()["key"] not in (first, second)


def test_a_lock_that_is_released_during_a_restore_is_free_afterwards(
    local: LocalCluster, port: int, tmp_path: Path
) -> None:
    """Its lease lives on, and its holder does not try again."""
    administrator = Administrator(local, tmp_path / "backup")
    etcd = Http(port)
    client = administrator.client
    with client.lease(600) as lease:
        key = etcd("POST /v3/lock/lock", {"name": "ZnJlZQ==", "lease": lease.id})["key"]
        administrator.back_up()
        assert client.list("free/")
        administrator.restore(lambda: etcd("POST /v3/lock/unlock", {"key": key}))
        assert not client.list("free/")


def test_watches_of_a_kept_key_get_the_next_change(
    local: LocalCluster, port: int, tmp_path: Path
) -> None:
    administrator = Administrator(local, tmp_path / "backup")
    seen = tmp_path / "seen"
    client = administrator.client
    administrator.back_up()
    revision = client.put("kept/leader", "first").revision
    command = etcdctl_command(port, "watch", "kept/leader", f"--rev={revision}")
    with running(command, seen), client.watch("kept/") as watch:
        assert next(watch).value == b"first"
        until(lambda: "first" in seen.read_text())
        administrator.restore(keep=(b"kept/",))
        client.put("kept/leader", "second")
        assert next(watch).value == b"second"
        until(lambda: "second" in seen.read_text())


def test_every_holder_can_renew_during_a_switch(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The switch lasts longer than the times to live, and than the servers' records of tokens."""
    brake = tmp_path / "brake"
    monkeypatch.setenv("SWITCH_BRAKE", str(brake))
    with (
        LocalCluster(1, machine="tests.suites.integration.etcd.endless_switch:Machine") as cluster,
        gateway_process(cluster) as (http, _),
        server(cluster, *OPEN) as port,
        ThreadPoolExecutor() as pool,
    ):
        administrator = Administrator(cluster, tmp_path / "backup")
        client = administrator.client
        rights = management.rights_from(["a"], ["a"], ["a"])
        limited = Http(http.port, management.add_token(client, "limited", rights))
        administrator.back_up()
        token = limited("POST /v1/locks/a?ttl=60")["token"]
        with client.lock("python", ttl=5) as lock, client.lease(5) as lease:
            restoring = pool.submit(administrator.restore)
            try:
                until(brake.exists)
                for _ in range(6):
                    time.sleep(1)
                    assert limited(f"PUT /v1/locks/a?ttl=60&token={token}").status == 200
                    assert limited(f"PUT /v1/leases/{lease.id:x}").status == 200
                    etcdctl(port, "lease", "keep-alive", "--once", f"{lease.id:x}")
            finally:
                brake.unlink()
            restoring.result()
            assert not lock.lost.is_set() and not lease.lost.is_set()
        assert client.holder("a").token == token


@pytest.mark.parametrize("prefix", ["", "raftudp/lock/", "a" * 4_097], ids=len)
def test_an_impossible_prefix_is_refused(tmp_path: Path, prefix: str) -> None:
    """Before the file or a server is needed."""
    command = [sys.executable, "-m", "raftudp", "restore", "file", "--keep", prefix]
    command += ["--servers", "ss-0=127.0.0.1:1", "--marker", "marker"]
    done = run_program(command, cwd=tmp_path)
    assert done.returncode == 2 and "--keep " in done.stderr and "Traceback" not in done.stderr
