"""`raftudp backup` and `raftudp restore` on real clusters."""

import json
import signal
import subprocess
import sys
import threading
from pathlib import Path

import pytest

from raftudp.client.calls import run
from raftudp.client.client_base import state_of
from raftudp.client.coroutines import run_blocking
from raftudp.client.locks.lock_progress import key_of
from raftudp.client.many_keys import change_all
from raftudp.client.requests import ConditionalChange
from raftudp.client.results import Swapped
from raftudp.core.store.commands import PutWithTtl
from raftudp.core.store.keys.visibility import RESTORE_LOCK
from raftudp.limits import TOKEN_MINIMUM_MAXIMUM, TTL_MS_MINIMUM
from raftudp.operations.administration import backup_file
from raftudp.operations.administration.restore_lock import LATEST_COMMAND
from raftudp.system.marker.file_marker import FileMarker
from tests.suites.integration.backup_commands import INTERRUPTED, answer, on
from tests.suites.integration.commands import call
from tests.suites.integration.replicas import (
    ROOT,
    TIMEOUT_S,
    RealCluster,
    clean_environment,
    free_ports,
)

pytestmark = pytest.mark.timeout(180)


def test_a_backup_is_of_one_moment_and_comes_back_elsewhere(tmp_path: Path) -> None:
    """A backup must be consistent, and can be restored into a new cluster.

    Pairs of keys are written all the time. No backup may have the second key of a pair without the
    first one, and it must have everything that was acknowledged before.
    """
    for name in ("old", "new"):
        (tmp_path / name).mkdir()
    file = tmp_path / "backup"
    with RealCluster(tmp_path / "old", 3) as old, old.client(timeout=TIMEOUT_S) as client:
        client.put("done", b"before" * 100_000)
        ends = threading.Event()

        def write() -> None:
            number = 0
            while not ends.is_set():
                number += 1
                client.put("first", str(number))
                client.put("second", str(number))

        writer = threading.Thread(target=write)
        writer.start()
        try:
            told = answer(on(old, "backup", str(file)))
        finally:
            ends.set()
            writer.join()
    held = {item.key: item.value for item in backup_file.items(file)}
    assert held.pop(b"done") == b"before" * 100_000
    assert 0 <= int(held[b"first"]) - int(held[b"second"]) <= 1
    assert told["keys"] == len(held) + 1 and told["size_bytes"] == file.stat().st_size

    new = RealCluster(tmp_path / "new", 3)
    new.marker_file.unlink(missing_ok=True)
    try:
        new.start(*new.names)
        restore = ("restore", str(file), "--in-memory", "--marker", str(new.marker_file))
        damaged = tmp_path / "damaged"
        damaged.write_bytes(file.read_bytes()[:-9])
        refused = on(new, "restore", str(damaged), "--marker", str(new.marker_file))
        assert refused.returncode == 1 and "its end is missing" in answer(refused)["error"]
        dry = answer(on(new, *restore, "--dry-run"))
        assert dry["is_new"] and dry["preview"][1] == "- add 3 keys: done, first, second"
        assert FileMarker(new.marker_file).read() is None
        done = answer(on(new, *restore))
        assert done["is_new"] and done["cluster_id"] != told["cluster_id"]
        assert not answer(on(new, *restore))["is_new"], "a second run must change nothing"
        with new.client(timeout=TIMEOUT_S) as client:
            restored = {item.key: item.value for item in client.list()}
            assert restored.pop(b"done") == b"before" * 100_000
            assert restored == held
            client.put("first", "another")
        refused = on(new, *restore)
        assert refused.returncode == 1
        assert "has data that is not in this backup" in answer(refused)["error"]
    finally:
        new.end()


def backed_up_to_stdout(cluster: RealCluster, file: Path) -> None:
    """Write a backup into a pipe, from a directory without write permission."""
    words = ["backup", "-", "--servers", cluster.servers, "--key-file", str(cluster.key_file)]
    done = subprocess.run(
        [sys.executable, "-m", "raftudp", *words],
        check=True,
        capture_output=True,
        cwd="/proc",
        env=clean_environment(),
        timeout=4 * TIMEOUT_S,
    )
    assert done.stderr == b""
    file.write_bytes(done.stdout)


def test_an_older_state_comes_back_into_the_same_cluster(tmp_path: Path) -> None:
    """Restore an older backup into the same cluster.

    This needs confirmation, also if the backup is read from standard input. An interrupted restore
    can be continued. The previous state is saved each time.
    """
    file = tmp_path / "backup"
    with RealCluster(tmp_path, 3) as cluster, cluster.client(timeout=TIMEOUT_S) as client:
        older = {b"key-%05d" % number: b"older" * 100 for number in range(5_000)}
        creations = (ConditionalChange(key, None, value) for key, value in older.items())
        for _ in change_all(client, creations, timeout=TIMEOUT_S):
            pass
        backed_up_to_stdout(cluster, file)
        inspected = subprocess.run(
            [sys.executable, "-m", "raftudp", "inspect", "-", "--json"],
            check=True,
            input=file.read_bytes(),
            capture_output=True,
            cwd=ROOT,
            env=clean_environment(),
        )
        cluster_id = json.loads(inspected.stdout)["cluster_id"]
        changes = [ConditionalChange(key, value, None) for key, value in older.items()]
        for _ in change_all(client, changes[1:], timeout=TIMEOUT_S):
            pass
        client.put("new", "1")
        later = {b"key-00000": b"older" * 100, b"new": b"1"}
        assert {item.key: item.value for item in client.list()} == later

        restore = ("restore", str(file), "--marker", str(cluster.marker_file))
        refused = on(cluster, *restore)
        assert refused.returncode == 1 and f"--yes {cluster_id}" in answer(refused)["error"]
        assert "- add 4999 keys: key-00001, " in refused.stderr
        assert "- delete 1 key: new" in refused.stderr
        revision = client.put("new", "1").revision
        dry = on(cluster, *restore, "--dry-run", "--yes", cluster_id)
        assert dry.returncode == 0 and "\n".join(answer(dry)["preview"]) in refused.stderr
        assert client.put("new", "1").revision == revision + 1
        assert {item.key: item.value for item in client.list()} == later

        where = ("--servers", cluster.servers, "--key-file", str(cluster.key_file))
        process = subprocess.Popen(
            [
                sys.executable,
                "-c",
                INTERRUPTED,
                "0",
                str(signal.SIGINT),
                *restore,
                "--yes",
                cluster_id,
                *where,
            ],
            stderr=subprocess.PIPE,
            text=True,
            cwd=ROOT,
            env=clean_environment(),
        )
        assert "its earlier data, and refuses writes" in process.communicate(timeout=TIMEOUT_S)[1]
        assert process.returncode == 1
        assert {item.key: item.value for item in client.list()} == later
        assert not answer(on(cluster, *restore, "--yes", cluster_id))["is_new"]
        assert {item.key: item.value for item in client.list()} == older
        first, second = sorted(tmp_path.glob("before-restore-*"))
        for saved in (first, second):
            own = (RESTORE_LOCK, LATEST_COMMAND)
            items = [item for item in backup_file.items(saved) if item.key not in own]
            assert {item.key: item.value for item in items} == later


def test_what_can_not_be_is_one_line(tmp_path: Path) -> None:
    """Each error is one line: no server, no place for the file, no such file, wrong settings."""
    servers = ("--servers", f"ss-0=127.0.0.1:{free_ports(1)[0]}")
    marker = ("--marker", str(tmp_path / "marker"))
    quick = ("--timeout", "0.5")
    for words, status, why in (
        (("backup", str(tmp_path / "backup"), *servers, *quick), 1, "was not made: "),
        (("backup", str(tmp_path / "no" / "backup"), *servers), 1, "can't be written"),
        (("restore", str(tmp_path / "backup"), *servers, *marker), 1, "can't be read"),
        (("backup", str(tmp_path / "backup"), "--servers", "nowhere"), 2, "nowhere"),
    ):
        done = call(*words)
        assert done.returncode == status, done
        assert why in done.stderr and "Traceback" not in done.stderr
        assert done.stdout == ""
    assert not any(tmp_path.iterdir())


def test_fencing_tokens_grow_after_a_restore(tmp_path: Path) -> None:
    """Tokens follow the leader's clock, and that of the old cluster was far ahead."""
    file = str(tmp_path / "backup")
    ahead = TOKEN_MINIMUM_MAXIMUM - 1_000
    for name in ("old", "new"):
        (tmp_path / name).mkdir()
    with RealCluster(tmp_path / "old", 1) as old, old.client(timeout=TIMEOUT_S) as client:
        raising = PutWithTtl(key_of("other"), b"", TTL_MS_MINIMUM, 0, ahead + 1)
        run_blocking(run, state_of(client), raising, Swapped, TIMEOUT_S)
        with client.lock("job", ttl=600) as held:
            token = held.token
        assert on(old, "backup", file).returncode == 0
    assert f" latest token {token}\n" in call("inspect", file).stdout
    new = RealCluster(tmp_path / "new", 1)
    new.marker_file.unlink(missing_ok=True)
    try:
        new.start("ss-0")
        restored = on(new, "restore", file, "--in-memory", "--marker", str(new.marker_file))
        assert answer(restored)["is_new"]
        with new.client(timeout=TIMEOUT_S) as client, client.lock("job", ttl=600) as held:
            assert held.token > token > ahead
    finally:
        new.end()
