"""Three machines on which a test follows the guides for systemd. Each is a directory.

The services are real processes, with the commands and settings of their units. This module takes
the place of `systemctl` and `ssh`. It leaves out `pip install`, because the tested code must run.
"""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

from raftudp import __version__
from tests.suites.integration.cluster_status import answers
from tests.suites.integration.etcd.servers import accepts, program
from tests.suites.integration.http_gateway.callers import until
from tests.suites.integration.replicas import until_timeout
from tests.suites.integration.systemd_machines import NAMES, Machines
from tests.suites.integration.user_shell import Ports, UserShell
from tests.suites.manual import CodeBlock, unchained

HOSTS = dict(zip(NAMES, ("10.0.0.1", "10.0.0.2", "10.0.0.3"), strict=True))
ETCD_NAMES = dict(zip(NAMES, "abc", strict=True))
_ONE_SETUP_OR_SYSTEMCTL = re.compile(r"(?m)^(systemctl .*|.*raftudp setup .*)$")


class Hosts(Machines):
    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        self.addresses = Ports({f"{HOSTS[name]}:6000": self.ports[name] for name in NAMES})
        self.addresses["127.0.0.1:2379"] = self.addresses["10.0.0.1:2379"]
        self.shells = {name: self._new_machine(name) for name in NAMES}

    def _new_machine(self, name: str) -> UserShell:
        root = self.directory / name
        for folder in ("raftudp", "raftudp-marker", "raftudp-backups"):
            (root / "var/lib" / folder).mkdir(parents=True)
        (root / "opt").mkdir()
        for environment in ("raftudp", f"raftudp-{__version__}"):
            (root / "opt" / environment).symlink_to(root)
        shell = UserShell(root, self.addresses, PATH=f"{root}/usr/local/bin:{root}/bin")
        (root / "bin/patronictl").symlink_to(Path(sys.executable).with_name("patronictl"))
        return shell

    def replace(self, name: str, host: str) -> None:
        """Lose a machine, and get an empty one with another address."""
        self.kill(*(service for service in self.processes if service.startswith(name)))
        self.shells[name].close()
        shutil.rmtree(self.directory / name)
        self.shells[name] = self._new_machine(name)
        self.ports[name] = self.addresses[f"{host}:6000"]

    def close(self) -> None:
        self.kill(*self.processes)
        for shell in self.shells.values():
            shell.close()

    def wait_until_ready(self) -> None:
        with self.client() as client:
            until(lambda: [one.state for one in answers(client).values()] == ["ready"] * 3)

    def wait_for(self, text: str, command: str) -> None:
        """Repeat a command until it prints this text."""
        assert any(text in self.follow(command) for _ in until_timeout(0.5, 120)), command

    def add_settings(self, file: str, settings: CodeBlock) -> None:
        with (self.first / "etc/raftudp" / file).open("a") as opened:
            opened.write(settings.text)

    def follow(self, step: CodeBlock | str, *names: str) -> str:
        """Run commands on these machines, by default on the first. Returns their output."""
        output = ""
        text = step if isinstance(step, str) else step.text
        for name in names or NAMES[:1]:
            for part in _ONE_SETUP_OR_SYSTEMCTL.split(self._adapted(unchained(text), name)):
                if part.startswith("systemctl"):
                    self._systemctl(name, part)
                elif part.strip():
                    output += self.shells[name].run(part)
                if "raftudp setup" in part:
                    self._finish_setup(name, part)
        return output

    def _adapted(self, text: str, name: str) -> str:
        root = self.directory / name
        peer = "--name {} --initial-advertise-peer-urls http://{}".format
        changes = {
            r"\\\n|(?<=\|)\n": " ",
            r".*(-m venv|pip install) \S+( && )?": "",
            r"(?<![\w/])/(etc|opt|var)/": rf"{root}\g<0>",
            f"ssh 10.0.0.1 cat {root}": f"cat {self.first}",
            r"setup --name \S+": f"setup --root {root} --name {name}",
            r"\[::\]": HOSTS[name],
            peer("a", "10.0.0.1"): peer(ETCD_NAMES[name], HOSTS[name]),
            "-g raftudp": f"-g {os.getgid()}",
            "-R etcd:": f"-R {os.getuid()}",
        }
        for old, new in changes.items():
            text = re.sub(old, new, text)
        return text

    def _finish_setup(self, name: str, command: str) -> None:
        """With `--root`, `setup` starts nothing, and its command `raftudp` has the usual paths."""
        wrapper = self.directory / name / "usr/local/bin/raftudp"
        wrapper.write_text(wrapper.read_text().replace(":-/", f":-{self.directory / name}/"))
        self._systemctl(name, f"systemctl restart raftudp@{name}")
        for option, unit in (("--gateway", "raftudp-http"), ("--etcd", "raftudp-etcd")):
            if option in command.split():
                self._systemctl(name, f"systemctl restart {unit}")

    def _systemctl(self, name: str, line: str) -> None:
        found = re.match(r"systemctl (start|restart|enable --now|disable --now) (\S+)", line)
        assert found, line
        verb = found[1]
        unit = found[2].removesuffix(name)
        service = f"{name}/{unit}"
        if verb in ("restart", "disable --now") and service in self.processes:
            self.processes[service].terminate()
            self.processes.pop(service).wait()
        if verb == "disable --now":
            return
        if unit == "raftudp-backup":
            backup = self.start_backup()
            log, _ = backup.communicate()
            assert backup.returncode == 0, log
        elif unit == "etcd":
            self.processes[service] = subprocess.Popen(self._etcd_command(name))
        else:
            port = {
                "raftudp@": self.ports[name],
                "raftudp-http": self.addresses["127.0.0.1:8080"],
                "raftudp-etcd": self.addresses[f"{HOSTS[name]}:2379"],
            }[unit]
            variables = self.environment(name, unit) | {"RAFTUDP_LISTEN": f"127.0.0.1:{port}"}
            self.processes[service] = subprocess.Popen(self.command(name, unit), env=variables)
            until(lambda: unit == "raftudp@" or accepts(port))

    def _etcd_command(self, name: str) -> list[str]:
        clients = f"http://{HOSTS[name]}:2379"
        peers = f"http://{HOSTS[name]}:2380"
        members = ",".join(f"{ETCD_NAMES[each]}=http://{HOSTS[each]}:2380" for each in NAMES)
        options = f"""
            --name {ETCD_NAMES[name]} --initial-cluster {members} --log-level error
            --listen-client-urls {clients} --advertise-client-urls {clients}
            --listen-peer-urls {peers} --initial-advertise-peer-urls {peers}
        """
        data = f"--data-dir={self.directory / name}/var/lib/etcd/default"
        return [program("etcd"), data, *self.addresses.applied(options).split()]
