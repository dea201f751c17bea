"""The guide to off-site backups on hosts, with minio, restic and the commands of the units."""

import json
import os
import random
import re
import shutil
import signal
import subprocess
import sysconfig
import urllib.request
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from socket import SOCK_STREAM

import pytest

from raftudp.errors import BackupError
from raftudp.operations.administration.restic import backups
from tests.suites.integration.replicas import free_ports, wait_until
from tests.suites.integration.s3_store import STALL_BYTES, S3Store, guide, needs_restic, s3_store
from tests.suites.integration.systemd_machines import NAMES, Machines
from tests.suites.manual import unchained

pytestmark = [pytest.mark.timeout(600), needs_restic]
LARGE = random.Random(1).randbytes(3 * STALL_BYTES)
DATA = {"app/password": b"correct horse battery", "app/large": LARGE}


class Site(Machines):
    """Three machines, of which the first takes the backups."""

    def __init__(self, directory: Path, store: S3Store) -> None:
        super().__init__(directory)
        self.store = store
        self._metrics_ports = dict(zip(NAMES, free_ports(3, SOCK_STREAM), strict=True))

    def follow(self, block: str, name: str = "ss-0") -> None:
        """Run commands of the guide, with this site's addresses and directories."""
        block = block.replace("ssh 10.0.0.1 ", "").replace("/opt/raftudp/bin/", "")
        block = block.replace("/etc/", f"{self.first}/etc/")
        block = re.sub(
            r"setup --name \S+", f"setup --name {name} --root {self.directory / name}", block
        )
        block = re.sub(r"(ss-\d)=[\d.:]+", lambda m: f"{m[1]}=127.0.0.1:{self.ports[m[1]]}", block)
        variables = self.environment(name) if name in self.processes else {}
        variables["PATH"] = f"{sysconfig.get_path('scripts')}:{os.environ['PATH']}"
        for line in unchained(block).splitlines():
            if line.startswith("systemctl"):
                assert line == "systemctl start raftudp-backup"
                self.back_up()
            else:
                self.store.run(line, **variables)

    def install(self, first: str, others: str) -> None:
        """Run these commands of `setup`, and start the replicas."""
        for name in NAMES:
            self.follow(first if name == "ss-0" else others, name)
            self.marker(name).parent.mkdir(parents=True)
            (self.directory / name / "var/lib/raftudp").mkdir()
            environment = self.environment(name) | {
                "RAFTUDP_LISTEN": f"127.0.0.1:{self.ports[name]}",
                "RAFTUDP_HTTP": f"127.0.0.1:{self._metrics_ports[name]}",
            }
            self.processes[name] = subprocess.Popen(self.command(name), env=environment)
        self.backups.mkdir()

    def back_up(self, status: int = 0, /, **changes: str) -> str:
        """The log of a run that must end with this exit status."""
        process = self.start_backup(**changes)
        log, _ = process.communicate()
        assert process.returncode == status and "Traceback" not in log, log
        assert "Warning" not in log, log
        self.store.assert_no_secrets(log)
        return log

    def last_backup_s(self) -> float:
        """The metric of RaftudpBackupTooOld; 0 if no replica has it."""
        text = ""
        for port in self._metrics_ports.values():
            with urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics", timeout=60) as page:
                text += page.read().decode()
        times = re.findall(r"\nraftudp_last_backup_timestamp_seconds (.*)", text)
        return max(map(float, times), default=0)


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    with s3_store(tmp_path / "store") as store:
        found = Site(tmp_path / "site", store)
        yield found
        found.kill(*found.processes)


def kill_an_upload(site: Site) -> None:
    site.store.relay.stalls_uploads = True
    service = site.start_backup()
    wait_until(lambda: site.store.relay.has_stalled)
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            is_own = os.getsid(int(process.name)) == service.pid
            if is_own and (process / "comm").read_text() == "restic\n":
                os.kill(int(process.name), signal.SIGKILL)
    assert "not uploaded" in service.communicate()[0] and service.returncode == 1
    site.store.relay.stalls_uploads = False


def test_the_guide_leads_from_the_repository_to_the_same_keys(site: Site) -> None:
    """Before the site is lost, uploads fail in four ways. None counts, or deletes a backup."""
    store = site.store
    *setups, restore, take_over = guide("Restore with systemd")
    site.install(*(block.replace("--restic restic.env", "--backups") for block in setups))
    lost = json.loads(site.run("ss-0", "init --json").splitlines()[0])["cluster_id"]
    store.run(*guide("Create the repository"))
    site.follow(*guide("Upload from systemd"))
    wait_until(site.last_backup_s)
    counted_s = site.last_backup_s()
    (snapshot,) = store.objects("snapshots")
    (local,) = site.backups.iterdir()
    with site.client() as client:
        for key, value in DATA.items():
            client.put(key, value)

    store.stop()
    assert "not uploaded" in site.back_up(1, RAFTUDP_REPOSITORY_TIMEOUT="1")
    store.start()
    wrong = store.settings["RESTIC_PASSWORD"] + "x"
    assert "wrong password" in site.back_up(1, RESTIC_PASSWORD=wrong)
    mistyped = store.settings["RESTIC_REPOSITORY"] + "x"
    assert "does not exist" in site.back_up(1, RESTIC_REPOSITORY=mistyped)
    kill_an_upload(site)
    assert store.objects("locks") and store.objects("snapshots") == {snapshot}
    assert site.last_backup_s() == counted_s
    assert local.exists() and ".not-uploaded" in max(site.backups.iterdir()).name

    site.back_up()
    wait_until(lambda: site.last_backup_s() > counted_s)
    assert not store.objects("locks") and snapshot not in store.objects("snapshots")
    assert [path.suffix for path in site.backups.iterdir()] == [""]

    site.kill(*NAMES)
    shutil.rmtree(site.directory)
    assert store.fetch() == lost
    store.assert_encrypted(LARGE, b"app/password", DATA["app/password"])
    site.install(*setups)
    site.follow(restore)
    with site.client() as client:
        assert {key: item.value for key in DATA if (item := client.get(key))} == DATA
    assert f"RAFTUDP_REPLACES={lost}" in site.back_up(1)
    site.follow(take_over.replace("$lost_id", lost))
    old, new = store.clusters()
    assert old == lost != new
    store.run(*guide("Check the backups"), **store.settings)
    (site.first / "etc/raftudp/restic.conf").unlink()
    assert site.back_up().startswith("Saved")
    wait_until(lambda: "The last regular backup is" in site.run("ss-0", "why"))


@pytest.mark.parametrize("password", ["hunter2/x", "hunter2%zz", "hunter2 x"])
def test_an_error_hides_the_password_in_an_address(
    monkeypatch: pytest.MonkeyPatch, password: str
) -> None:
    """restic can't parse these addresses, and prints them."""
    monkeypatch.setenv("RESTIC_PASSWORD", "secret")
    monkeypatch.setenv("RESTIC_REPOSITORY", f"rest:http://me:{password}@127.0.0.1:no-port/")
    with pytest.raises(BackupError, match=r"//me:\*\*\*@") as error:
        backups(60)
    assert "hunter2" not in str(error.value)
