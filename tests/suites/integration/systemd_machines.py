"""Three machines that run their replicas as systemd would. Each is a directory."""

import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

from raftudp import Client
from tests.suites.integration.replicas import free_ports, replica_environment, wait_until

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
        command = self.command(name, unit)
        environment = self.environment(name, unit)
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
