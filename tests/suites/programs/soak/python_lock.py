"""`Client.lock` and `Client.lease`, in a process with the client of the installed release."""

import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from tests.suites.programs.soak import faults, python_holder
from tests.suites.programs.soak.installation import Installation
from tests.suites.programs.soak.locks import JOB, Grant, HoldLost, Wanted


class PythonLock:
    _kind = "lock"

    def __init__(self, installation: Installation, name: str, wanted: Wanted = JOB) -> None:
        self.name = name
        self._arguments = [self._kind, wanted.name, str(wanted.ttl_s)]
        self._is_paused = False
        self._installation = installation
        self._process: subprocess.Popen[bytes] | None = None

    def _start(self) -> None:
        self._release = self._installation.release
        with (self._installation.directory / "python-lock.log").open("ab") as log:
            self._process = subprocess.Popen(
                [sys.executable, "-u", "-P", python_holder.__file__, *self._arguments],
                bufsize=0,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                cwd=self._installation.directory,
                env=self._installation.environment(),
            )

    def _ask(self, request: bytes) -> bytes:
        with suppress(BrokenPipeError):
            self._process.stdin.write(request + b"\n")
        return self._process.stdout.readline()

    def take(self) -> Grant | None:
        if self._process is None:
            self._start()
        words = self._ask(b"take").split()
        return Grant(int(words[0]), float(words[1])) if words else None

    def guaranteed_until(self) -> float:
        answer = b"" if self._is_paused else self._ask(b"until").strip()
        if answer == b"lost":
            raise HoldLost
        return float(answer or 0)

    @contextmanager
    def paused(self) -> Iterator[None]:
        self._is_paused = True
        with faults.paused(self._process):
            yield
        self._is_paused = False

    @contextmanager
    def cut_off(self) -> Iterator[None]:
        self._ask(b"cut off")
        yield
        self._ask(b"connect")

    def release(self) -> None:
        if self._process is None:
            return
        has_ended = not self._ask(b"release")
        if has_ended or self._release != self._installation.release:
            process = self._process
            self._process = None
            process.communicate()
            assert process.returncode <= 0, "the holder has failed: see python-lock.log"

    def kill(self) -> None:
        if process := self._process:
            process.kill()


class PythonLease(PythonLock):
    """The holder is the client that has created a key with its lease."""

    _kind = "lease"
