"""Three replicas run with the settings of `raftudp setup` and its unit, each below a directory."""

import json
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from raftudp.operations.administration.backup_file import verify
from tests.suites.integration.replicas import free_ports, wait_until
from tests.suites.integration.systemd_machines import NAMES, Machines
from tests.suites.manual import block, unchained
from tests.suites.released.sources import PREVIOUS, unpack_package

pytestmark = pytest.mark.timeout(400)


@pytest.fixture
def machines(tmp_path: Path) -> Iterator[Machines]:
    found = Machines(tmp_path)
    yield found
    found.kill(*found.processes)


def test_each_machine_knows_of_the_cluster_after_a_replacement_and_a_loss(
    machines: Machines,
) -> None:
    """No first cluster is advised, also not on the new machine. The backup comes back there."""
    for name in NAMES:
        machines.set_up(name)
    lost = json.loads(machines.run("ss-0", "init --json").splitlines()[0])["cluster_id"]
    machines.wait_for_markers(lost)
    machines.run("ss-1", "put colour red")
    machines.run("ss-1", f"backup {machines.directory}/backup")

    machines.kill("ss-2")
    shutil.rmtree(machines.directory / "ss-2")
    (machines.ports["ss-2"],) = free_ports(1)
    machines.set_up("ss-2")
    machines.wait_for_markers(f"127.0.0.1:{machines.ports['ss-2']}")

    machines.kill(*NAMES)
    for name in NAMES:
        shutil.rmtree(machines.directory / name / "var/lib/raftudp")
        machines.set_up(name)
    wait_until(lambda: f"--after-total-loss {lost}" in machines.run("ss-2", "why"))
    assert "Total loss" in machines.run("ss-1", "init")
    advised = json.loads(machines.run("ss-2", "why --json"))["command"].removeprefix("raftudp ")
    restore = advised.replace("BACKUP", f"{machines.directory}/backup")
    told = machines.run("ss-2", f"{restore} --json --yes {lost}")
    machines.wait_for_markers(json.loads(told.splitlines()[0])["cluster_id"])
    assert "red" in machines.run("ss-0", "get colour")


def test_backups_go_on_after_going_back(machines: Machines, tmp_path: Path) -> None:
    """By the guide. A search path with the previous release takes the place of its environment."""
    steps = block("guides/operate/upgrade.md", "systemctl start").text
    *_, setup, start = unchained(steps).splitlines()
    machines.ports = {"ss-0": machines.ports["ss-0"]}
    machines.set_up("ss-0", "--backups")
    machines.backups.mkdir()
    machines.run("ss-0", "init")
    previous = tmp_path / "previous"
    previous.mkdir()
    unpack_package(PREVIOUS, previous)
    _, *words = re.sub("ss-0=.*", f"ss-0=127.0.0.1:{machines.ports['ss-0']}", setup).split()
    subprocess.run(
        [sys.executable, "-m", "raftudp", *words, "--root", machines.first],
        cwd=previous,
        check=True,
    )
    unit = (machines.first / "etc/systemd/system/raftudp-backup.service").read_text()
    released = next(previous.glob("raftudp/**/units/raftudp-backup.service")).read_text()
    assert re.sub(r"\S+/bin/raftudp", "/opt/raftudp/bin/raftudp", unit) == released
    assert start.startswith("systemctl start raftudp-backup")
    assert "Saved" in machines.start_backup(PYTHONPATH=str(previous)).communicate()[0]
    assert verify(*machines.backups.iterdir()).made_by == PREVIOUS
