"""Slow links for a `Lab`. The program `emulator.c` carries their packets."""

import subprocess
from pathlib import Path
from typing import NamedTuple

from tests.suites.live.lab import Lab, tell
from tests.suites.performance.etcd_members import program
from tests.suites.performance.measuring import AbsentError


class Link(NamedTuple):
    """The uplink of each host. Loss is random, and applies to both directions of a round trip."""

    round_trip_ms: float
    mbit: float
    loss_percent: float = 0
    queue_ms: float = 100


class Uplinks:
    """Connects the hosts of a lab. At first the links are fast."""

    def __init__(self, lab: Lab, directory: Path) -> None:
        """The emulator is compiled into `directory`. Raises AbsentError."""
        compiler = program("cc", advice="install a C compiler")
        emulator = directory / "emulator"
        source = Path(__file__).with_name("emulator.c")
        subprocess.run([compiler, "-O2", "-o", emulator, source], check=True)

        lab.create_namespace("emulator")
        self._emulator = lab.start("emulator", str(emulator), str(len(lab.addresses)))
        self._wait_until_ready()

        for number, (host, address) in enumerate(lab.addresses.items()):
            device = f"uplink{number}"
            lab.ip("emulator", f"link set {device} netns {lab.namespace(host)}")
            lab.ip(host, f"address add {address}/24 dev {device}")
            lab.ip(host, f"link set {device} txqueuelen 10000 up")

    def change(self, link: Link) -> None:
        """Change all links."""
        line = f"{link.round_trip_ms} {link.mbit} {link.queue_ms} {link.loss_percent}"
        tell(self._emulator, line)
        self._wait_until_ready()

    def _wait_until_ready(self) -> None:
        if not self._emulator.stdout.readline():
            raise AbsentError("the emulator of links failed with the error above")
