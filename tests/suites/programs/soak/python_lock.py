"""`Client.lock`, in a process of its own, which has the client of the installed release."""

from __future__ import annotations

import subprocess
import sys
from contextlib import suppress

from tests.suites.programs.soak.installation import Installation
from tests.suites.programs.soak.locks import TTL_S

HOLDER = f"""
import sys, time
from raftudp import Client, ClientError

with Client() as client:
    while request := sys.stdin.readline().strip():
        try:
            if request == "take":
                with client.lock("job", ttl={TTL_S}, timeout=15) as held:
                    print(held.token)
                    while input() == "until":
                        now, left_s = time.monotonic(), held.left_s
                        print(now + left_s if left_s > 0 else 0)
        except ClientError as error:
            print(time.strftime("%T", time.gmtime()), repr(error), file=sys.stderr)
        print()
"""
"""It answers each line of its input with one line."""


class PythonLock:
    def __init__(self, installation: Installation, name: str) -> None:
        self.name = name
        self._installation = installation
        self._process: subprocess.Popen[bytes] | None = None

    def _start(self) -> None:
        self._release = self._installation.release
        with (self._installation.directory / "python-lock.log").open("ab") as log:
            self._process = subprocess.Popen(
                [sys.executable, "-u", "-c", HOLDER],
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

    def take(self) -> int | None:
        if self._process is None:
            self._start()
        token = self._ask(b"take").strip()
        return int(token) if token else None

    def guaranteed_until(self) -> float:
        return float(self._ask(b"until") or 0)

    def release(self) -> None:
        if self._process is None:
            return
        has_ended = not self._ask(b"release")
        if has_ended or self._release != self._installation.release:
            process, self._process = self._process, None
            process.communicate()
            assert process.returncode <= 0, "the holder has failed: see python-lock.log"

    def kill(self) -> None:
        if process := self._process:
            process.kill()
