"""The three machines of the guide for systemd, and the operator's own, which has the gateways."""

import json
import re
import shlex
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from raftudp.limits import DATAGRAM_BYTES_MINIMUM
from tests.suites.integration.cluster_status import answers, is_voter, leader_of
from tests.suites.integration.etcd.hosts import HOSTS, Hosts
from tests.suites.integration.released_version import released_source
from tests.suites.integration.replicas import wait_until
from tests.suites.integration.user_shell import UserShell
from tests.suites.manual import CodeBlock
from tests.suites.programs.soak.report import eventually
from tests.suites.released.sources import PREVIOUS

# Their addresses in the guide for certificates.
HTTP_GATEWAY = "127.0.0.1:8443"
ETCD_GATEWAY = "127.0.0.1:8444"


class Site(Hosts):
    """Beyond `Hosts`, each machine has a release, and each server has a log among the `files`."""

    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        self.hosts = dict(HOSTS)
        self.sources: dict[str, str] = {}
        self.files = directory / "operator"
        self.shells["operator"] = UserShell(self.files, self.addresses, RAFTUDP_KEY_FILE="key")
        self.lines_read = Counter[str]()
        self.versions: dict[str, str] = {}

    @property
    def servers_in_guide(self) -> str:
        return ",".join(f"{name}={host}:6000" for name, host in self.hosts.items())

    @property
    def servers(self) -> str:
        return self.addresses.applied(self.servers_in_guide)

    def operate(self, commands: str) -> str:
        """Run commands on the operator's machine."""
        servers = f"export RAFTUDP_SERVERS={self.servers_in_guide}"
        return self.shells["operator"].run(f"{servers}\n{commands}")

    def token(self, file: str) -> str:
        """The newest one in this file."""
        return (self.files / file).read_text().split()[-1]

    def install(self, release: str, name: str) -> None:
        """This takes the place of `pip install`."""
        self.sources[name] = str(released_source(release))
        link = self.directory / name / "source"
        link.unlink(missing_ok=True)
        link.symlink_to(self.sources[name])
        self.follow(f"export PYTHONPATH={shlex.quote(f'{link}:{link}/shell')}", name)

    def replace(self, name: str, host: str) -> None:
        super().replace(name, host)
        self.hosts[name] = host
        self.first = self.directory / min(self.hosts.keys() - {name})  # it has the key

    def restart_with(self, step: CodeBlock, name: str) -> None:
        """Follow a block that restarts the replica, with the present list of servers."""
        self.follow(re.sub(r"--servers \S+", f"--servers {self.servers_in_guide}", step.text), name)
        self.leader()

    def leader(self) -> str:
        """Waits until all replicas are ready."""

        def leader() -> str | None:
            seen = answers(client)
            is_ready = all(is_voter(seen, name) for name in self.hosts)
            return leader_of(seen).name if is_ready else None

        with self.client() as client:
            return eventually("all replicas are ready", leader)

    def command(self, name: str, unit: str = "raftudp@") -> list[str]:
        log = str(self.files / f"{name}.log")
        return ["sh", "-c", 'exec "$@" >> "$0" 2>&1', log, *super().command(name, unit)]

    def environment(self, name: str, unit: str = "raftudp@") -> dict[str, str]:
        return super().environment(name, unit) | {
            "PYTHONPATH": self.sources[name],
            "PYTHONSAFEPATH": "1",  # or the package in the working directory would run
            "RAFTUDP_ELECTION_TIMEOUT_MS": "1000-1500",  # for busy machines
            "RAFTUDP_DATAGRAM_BYTES": str(DATAGRAM_BYTES_MINIMUM),  # as between real machines
        }

    def log(self, name: str, *events: str, after: int = 0) -> list[dict[str, Any]]:
        """All lines, or those with these events. Fails at anything but JSON, as in a traceback."""
        lines = map(json.loads, (self.files / f"{name}.log").read_text().split("\n")[after:-1])
        return [line for line in lines if not events or line["event"] in events]

    def new_warnings(self) -> Iterator[dict[str, Any]]:
        """The warnings and errors of all servers since the last call, except the old release's."""
        for name in sorted(file.stem for file in self.files.glob("*.log")):
            for line in self.log(name, after=self.lines_read[name]):
                self.lines_read[name] += 1
                if line["event"] == "started":
                    self.versions[name] = line["version"]
                if line["level"] not in ("debug", "info") and self.versions.get(name) != PREVIOUS:
                    yield line

    def unplanned_elections(self) -> int:
        lines = (line for name in self.hosts for line in self.log(name, "timeout"))
        return len({line["term"] for line in lines if line.get("detail") != "planned handover"})

    @contextmanager
    def logging(self, event: str, *names: str) -> Iterator[None]:
        """After the block, wait until each of these servers has logged the event once more."""
        before = {name: len(self.log(name, event)) for name in names}
        yield
        wait_until(lambda: all(len(self.log(name, event)) > before[name] for name in names))
