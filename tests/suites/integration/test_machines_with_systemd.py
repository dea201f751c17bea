"""Three replicas run with the settings of `raftudp setup` and its unit, each below a directory."""

from __future__ import annotations

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from raftudp import Client
from raftudp.operations.administration.backup_file import verify
from tests.suites.integration.replicas import free_ports, replica_environment, wait_until
from tests.suites.manual import block
from tests.suites.released.sources import PREVIOUS, unpack_package

pytestmark = pytest.mark.timeout(400)
NAMES = ("ss-0", "ss-1", "ss-2")


class Machines:
    """Does what systemd does with the unit, without its user and its sandbox."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.first = directory / "ss-0"
        self.backups = self.first / "var/lib/raftudp-backups"
        self.ports = dict(zip(NAMES, free_ports(len(NAMES)), strict=True))
        self.processes: dict[str, subprocess.Popen[bytes]] = {}

    def set_up(self, name: str, *options: str) -> None:
        """Run `raftudp setup`, and start the replica."""
        servers = ",".join(f"{each}=127.0.0.1:{port}" for each, port in self.ports.items())
        key = (
            ["--new-key"]
            if name == "ss-0"
            else ["--key-file", f"{self.directory}/ss-0/etc/raftudp/key"]
        )
        root = self.directory / name
        words = ["setup", "--root", str(root), "--name", name, "--servers", servers, *key]
        subprocess.run([sys.executable, "-m", "raftudp", *words, *options], check=True)
        self.marker(name).parent.mkdir(parents=True, exist_ok=True)
        (root / "var/lib/raftudp").mkdir(exist_ok=True)
        self.processes[name] = subprocess.Popen(
            self.command(name),
            env=self.environment(name) | {"RAFTUDP_LISTEN": f"127.0.0.1:{self.ports[name]}"},
        )

    def start(self, name: str, unit: str) -> None:
        """Start another service of a machine."""
        command, environment = self.command(name, unit), self.environment(name, unit)
        self.processes[f"{name}/{unit}"] = subprocess.Popen(command, env=environment)

    def start_backup(self, **changes: str) -> subprocess.Popen[str]:
        """Run the commands of raftudp-backup.service on the first machine."""
        unit = (self.first / "etc/systemd/system/raftudp-backup.service").read_text()
        unit = unit.replace("\\\n", " ").replace("/etc/", f"{self.first}/etc/")
        unit = unit.replace("%t", str(self.first)).replace("%%", "%").replace("$$", "$")
        files = re.findall("\nEnvironmentFile=-?(.*)", unit)
        lines = re.findall("\nEnvironment=(.*)", unit)
        lines += [path.read_text() for path in map(Path, files) if path.exists()]
        variables = dict(re.findall(r"(\w+)=(.*)", "\n".join(lines)))
        return subprocess.Popen(
            ["sh", "-ec", "\n".join(re.findall("\nExecStart=(.*)", unit))],
            cwd=self.backups,
            env={"PATH": os.environ["PATH"], **variables, "KEEP": "1", **changes},
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            start_new_session=True,
        )

    def client(self) -> Client:
        servers = [f"127.0.0.1:{port}" for port in self.ports.values()]
        return Client(servers, key_file=self.first / "etc/raftudp/key", timeout=60)

    def _values(self, name: str, unit: str, setting: str) -> list[str]:
        text = (self.directory / name / f"etc/systemd/system/{unit}.service").read_text()
        return re.findall(f"^{setting}=(.*)", text.replace("%i", name), re.MULTILINE)

    def command(self, name: str, unit: str = "raftudp@") -> list[str]:
        """The words of ExecStart, for the source that is tested."""
        (line,) = self._values(name, unit, "ExecStart")
        program, *words = shlex.split(line)
        return [sys.executable, "-m", Path(program).name, *words]

    def environment(self, name: str, unit: str = "raftudp@") -> dict[str, str]:
        root = self.directory / name
        (file,) = self._values(name, unit, "EnvironmentFile")
        lines = self._values(name, unit, "Environment")
        lines += re.findall("^[^#\n].*", Path(f"{root}{file}").read_text(), re.MULTILINE)
        settings = (line.replace("=/", f"={root}/").partition("=") for line in lines)
        return replica_environment() | {variable: value for variable, _, value in settings}

    def run(self, name: str, line: str) -> str:
        """The output of a `raftudp` command on a machine, also if it fails."""
        words = [sys.executable, "-m", "raftudp", *shlex.split(line)]
        environment = self.environment(name)
        done = subprocess.run(words, env=environment, capture_output=True, text=True, check=False)
        return done.stdout + done.stderr

    def marker(self, name: str) -> Path:
        return self.directory / name / "var/lib/raftudp-marker/marker"

    def wait_for_markers(self, text: str) -> None:
        """Wait until the file of each machine has this text."""
        files = [self.marker(name) for name in NAMES]
        wait_until(lambda: all(file.exists() and text in file.read_text() for file in files))

    def kill(self, *names: str) -> None:
        for name in names:
            process = self.processes.pop(name)
            process.kill()
            process.wait()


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
    """By the guide. A search path with the previous release takes the place of `pip install`."""
    _install, setup, start = block("guides/operate/upgrade.md", "systemctl start").text.splitlines()
    machines.ports = {"ss-0": machines.ports["ss-0"]}
    machines.set_up("ss-0", "--backups")
    machines.backups.mkdir()
    machines.run("ss-0", "init")
    (previous := tmp_path / "previous").mkdir()
    unpack_package(PREVIOUS, previous)
    words = re.sub("ss-0=.*", f"ss-0=127.0.0.1:{machines.ports['ss-0']}", setup).split()
    subprocess.run(
        [sys.executable, "-m", *words, "--root", machines.first], cwd=previous, check=True
    )
    unit = (machines.first / "etc/systemd/system/raftudp-backup.service").read_text()
    released = next(previous.glob("raftudp/**/units/raftudp-backup.service")).read_text()
    assert re.sub(r"\S+/bin/raftudp", "/opt/raftudp/bin/raftudp", unit) == released
    assert start.startswith("systemctl start raftudp-backup")
    assert "Saved" in machines.start_backup(PYTHONPATH=str(previous)).communicate()[0]
    assert verify(*machines.backups.iterdir()).made_by == PREVIOUS
