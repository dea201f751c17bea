"""Test hosts on this machine. They reach only each other, by links that `emulator.c` slows down."""

import json
import select
import shutil
import subprocess
import sys
import time
from pathlib import Path
from typing import Any, NamedTuple, Self

from tests.suites.integration.replicas import clean_environment
from tests.suites.performance.figures import ROOT
from tests.suites.performance.measuring import AbsentError

PROGRAMS = ("cc", "ip", "nsenter")


class Link(NamedTuple):
    """The uplink of each host. Loss is random, and applies to both directions of a round trip."""

    round_trip_ms: float
    mbit: float
    loss_percent: float = 0
    queue_ms: float = 100


FAST = Link(0, 100_000)
"""For the preparation of a measurement."""


class TimeLimitError(Exception):
    """A measurement took longer than it may."""


def build_emulator(directory: Path) -> Path:
    """Compile the emulator. Raises AbsentError."""
    if missing := [name for name in PROGRAMS if not shutil.which(name)]:
        raise AbsentError(f"these programs are not in the PATH: {', '.join(missing)}")
    program = directory / "emulator"
    subprocess.run(["cc", "-O2", "-o", program, Path(__file__).with_name("emulator.c")], check=True)
    return program


def address_of(host: int) -> str:
    return f"10.99.0.{host + 1}"


class Hosts:
    """Hosts 0 to `count - 1`. All their programs end with the `with` block."""

    def __init__(self, emulator: Path, count: int, directory: Path, limit_s: float) -> None:
        """`directory` is for the files of the programs. `limit_s` is for all of them together."""
        self.directory = directory
        self._command = [str(emulator), str(count)]
        self._deadline_s = time.monotonic() + limit_s
        self._processes: list[subprocess.Popen[bytes]] = []

    def __enter__(self) -> Self:
        self._emulator = self._spawn(self._command)
        descriptors = self._read_line(self._emulator).split()
        if len(descriptors) != int(self._command[1]):
            self.__exit__()
            raise AbsentError("the test hosts were not created: this needs Linux and root")
        self._namespaces = [f"/proc/{self._emulator.pid}/fd/{int(one)}" for one in descriptors]
        for host in range(len(descriptors)):
            steps = (
                f"link set lo up\naddress add {address_of(host)}/24 dev uplink\n"
                "link set uplink txqueuelen 10000 up\n"
            )
            subprocess.run(self._on(host, "ip", "-batch", "-"), input=steps.encode(), check=True)
        return self

    def __exit__(self, *_: object) -> None:
        for process in self._processes:
            process.kill()
        for process in self._processes:
            process.communicate()

    def set_links(self, link: Link) -> list[int]:
        """Change all links. Returns the bytes that each host has sent so far."""
        line = f"{link.round_trip_ms} {link.mbit} {link.queue_ms} {link.loss_percent}"
        self.tell(self._emulator, line)
        return [int(number) for number in self._read_line(self._emulator).split()]

    def start(self, host: int, *words: object) -> subprocess.Popen[bytes]:
        """Start a server. Its messages go to a file in the directory."""
        with (self.directory / f"host-{host}.log").open("ab") as log:
            return self._spawn(self._on(host, *words), log.fileno())

    def begin_task(self, host: int, task: str, **arguments: object) -> subprocess.Popen[bytes]:
        """Start a function of `tasks.py`."""
        words = (
            sys.executable,
            "-m",
            "tests.suites.performance.links.tasks",
            task,
            json.dumps(arguments),
        )
        return self._spawn(self._on(host, *words))

    def result_of(self, task: subprocess.Popen[bytes]) -> Any:
        """The next value that a task prints. Raises TimeLimitError or AbsentError."""
        if line := self._read_line(task):
            return json.loads(line)
        raise AbsentError("a program failed with the error above")

    @staticmethod
    def tell(process: subprocess.Popen[bytes], line: str = "") -> None:
        assert process.stdin is not None
        process.stdin.write(f"{line}\n".encode())

    def _on(self, host: int, *words: object) -> list[str]:
        return ["nsenter", f"--net={self._namespaces[host]}", *map(str, words)]

    def _spawn(self, words: list[str], log: int | None = None) -> subprocess.Popen[bytes]:
        process = subprocess.Popen(
            words,
            bufsize=0,  # `select` can't see what waits in a buffer
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE if log is None else log,
            stderr=log,
            cwd=ROOT,
            env={**clean_environment(), "PYTHONPATH": str(ROOT)},
            start_new_session=True,
        )
        self._processes.append(process)
        return process

    def _read_line(self, process: subprocess.Popen[bytes]) -> bytes:
        assert process.stdout is not None
        left_s = max(0, self._deadline_s - time.monotonic())
        if not select.select([process.stdout], [], [], left_s)[0]:
            raise TimeLimitError
        return process.stdout.readline()
