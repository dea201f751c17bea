"""`etcdctl lock` and `etcdctl elect`."""

from __future__ import annotations

import json
import subprocess
import time
from base64 import b64decode
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from raftudp import ClientError
from tests.suites.integration.etcd.servers import etcdctl_command, running
from tests.suites.programs.soak.installation import Installation
from tests.suites.programs.soak.locks import TTL_S
from tests.suites.programs.soak.program import Program
from tests.suites.programs.soak.report import PROGRESS_S, eventually


def command_for(installation: Installation, *words: object) -> list[str]:
    return etcdctl_command([server.port for server in installation.etcd_servers], *words)


class EtcdctlLock:
    """Each attempt is a process, which prints its key when it has the lock."""

    ttl_s = TTL_S

    def __init__(self, installation: Installation, name: str) -> None:
        self.name = name
        self._installation = installation
        self._process: subprocess.Popen[bytes] | None = None

    def _words(self) -> list[str]:
        return ["lock", f"--ttl={self.ttl_s}", "job"]

    def take(self) -> int | None:
        words = self._words()
        command = command_for(self._installation, "--write-out=json", *words)
        self._first_expiry = time.monotonic() + self.ttl_s
        with (self._installation.directory / f"etcdctl-{words[0]}.log").open("ab") as log:
            self._process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log)
        if not (line := self._process.stdout.readline()):
            return None
        if not (items := json.loads(line).get("kvs")):
            # As with etcd, a candidate whose lease has expired still wins in its turn.
            if time.monotonic() < self._first_expiry:
                self._installation.report.violation(f"etcdctl {words[0]}: won without its key")
            return None
        self._key, self._lease = b64decode(items[0]["key"]), items[0]["lease"]
        return items[0]["create_revision"]

    def guaranteed_until(self) -> float:
        """etcdctl does not show its renewals, so this asks for the remaining time of its lease."""
        asked = time.monotonic()
        with suppress(ClientError):
            lease = self._installation.client.lease_info(self._lease, keys=True, timeout=2)
            if lease and self._key in lease.keys:
                # A renewal can take back the extra second that a new leader gives.
                return max(self._first_expiry, asked + lease.left_s - 1.5)
        return self._first_expiry

    def release(self) -> None:
        if self._process is not None:
            with self._process as process:
                process.terminate()
                with suppress(subprocess.TimeoutExpired):
                    process.wait(TTL_S)
                process.kill()

    def kill(self) -> None:
        if self._process is not None:
            self._process.kill()


class EtcdctlElect(EtcdctlLock):
    ttl_s = 60
    """`elect` has no option for it."""
    _attempts = 0

    def _words(self) -> list[str]:
        return ["elect", "chief", self._proposal]

    @property
    def _proposal(self) -> str:
        return f"{self.name}-{self._attempts}"

    def release(self) -> None:
        """Revoke the lease of a process that could not resign, to save a minute of waiting."""
        super().release()
        if self._process is not None and self._process.returncode:
            client = self._installation.client
            with suppress(ClientError):
                for item in client.list("chief/"):
                    if item.value.decode() == self._proposal:
                        client.revoke_lease(int(item.key.removeprefix(b"chief/"), 16))
        self._attempts += 1


class ReleasedLock(Program):
    """A lock is held during each backup. Its holder then releases it, but keeps its lease, as a
    session of Go's client does. `etcdctl lock` must get it, also after a restore.
    """

    @contextmanager
    def running(self) -> Iterator[None]:
        self._lease = self.installation.client.grant_lease(30 * 86_400, timeout=PROGRESS_S).id
        self._key = f"released/{self._lease:x}"
        yield

    @contextmanager
    def around_backup(self) -> Iterator[None]:
        self.installation.client.put(self._key, "", lease=self._lease, timeout=PROGRESS_S)
        yield
        self.installation.client.delete(self._key, timeout=PROGRESS_S)

    def check(self) -> None:
        client = self.installation.client
        if client.get(self._key, timeout=PROGRESS_S):
            self.report.violation(f"a free lock can't be taken: the key {self._key} is back")
            client.delete(self._key, timeout=PROGRESS_S)
        eventually("etcdctl gets a free lock", self._take)
        self.report.count("released lock: taken")

    def _take(self) -> bool:
        command = command_for(self.installation, "lock", f"--ttl={TTL_S}", "released", "true")
        with running(command, self.installation.directory / "etcdctl-released.log") as process:
            return process.wait(PROGRESS_S) == 0
