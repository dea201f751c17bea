"""Network namespaces as hosts.

Nothing outside these namespaces is changed. Their names have the ID of this process, and they are
removed with the lab.
"""

import os
import shutil
import subprocess
import sys
from collections.abc import Sequence
from contextlib import ExitStack
from itertools import count
from pathlib import Path
from typing import Any

from tests.suites.integration.replicas import ROOT, RealCluster, clean_environment

PORT = 6000
END_S = 60
_LAB_NUMBERS = count()


def why_not() -> str | None:
    """What this machine lacks for a lab, or None."""
    if not sys.platform.startswith("linux"):
        return "network namespaces exist only on Linux"
    if os.geteuid() != 0:
        return "only root can create network namespaces"
    missing = [tool for tool in ("ip", "iptables") if shutil.which(tool) is None]
    if missing:
        return f"{missing[0]} is not installed: install iproute2 and iptables"
    probe = f"raftudp-probe-{os.getpid()}"
    words = ["ip", "netns", "add", probe]
    made = subprocess.run(words, check=False, capture_output=True, text=True)
    if made.returncode:
        return f"cannot create a network namespace: {made.stderr.strip()}"
    subprocess.run(["ip", "netns", "del", probe], check=True)
    return None


class Lab:
    """Hosts by name. A `Switch`, a `Router` or the benchmarks' `Uplinks` connect them."""

    def __init__(self, hosts: Sequence[str]) -> None:
        self.addresses = {host: f"10.117.0.{number}" for number, host in enumerate(hosts, 1)}
        self.resources = ExitStack()
        """They are closed with the lab."""
        self._number = next(_LAB_NUMBERS)

    def __enter__(self) -> Lab:
        try:
            for host in self.addresses:
                self.create_namespace(host)
        except BaseException:
            self.resources.close()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.resources.close()

    def namespace(self, host: str) -> str:
        return f"raftudp-{host}-{os.getpid()}-{self._number}"

    def create_namespace(self, host: str) -> None:
        run("ip", "netns", "add", self.namespace(host))
        self.resources.callback(run, "ip", "netns", "del", self.namespace(host))
        self.ip(host, "link set lo up")

    def ip(self, host: str, arguments: str) -> None:
        """Run `ip ARGUMENTS` on a host."""
        run("ip", "-n", self.namespace(host), *arguments.split())

    def command(self, host: str, *words: str) -> list[str]:
        """The command that runs `words` on a host, as the same process."""
        return ["ip", "netns", "exec", self.namespace(host), *words]

    def start(self, host: str, *words: str, stderr: int | None = None) -> subprocess.Popen[str]:
        """Start a program with pipes for its input and output. It is killed with the lab."""
        process = subprocess.Popen(
            self.command(host, *words),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=stderr,
            text=True,
            cwd=ROOT,
            env=clean_environment(),
            start_new_session=True,
        )
        self.resources.enter_context(process)
        self.resources.callback(process.kill)
        return process

    def cluster(self, hosts: Sequence[str], directory: Path, **options: Any) -> RealCluster:
        """One replica on each of these hosts, with the name of its host."""
        addresses = {host: f"{self.addresses[host]}:{PORT}" for host in hosts}
        return RealCluster(directory, addresses, on_host=self.command, **options)


def tell(process: subprocess.Popen[str], line: str = "") -> None:
    print(line, file=process.stdin, flush=True)


def run(*words: str) -> str:
    """Run a command, and return its output."""
    return subprocess.run(words, check=True, capture_output=True, text=True, timeout=END_S).stdout
