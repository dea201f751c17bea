"""`etcdctl lock` and `etcdctl elect`."""

import json
import subprocess
import time
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, suppress

from raftudp import ClientError
from tests.suites.integration.etcd.servers import etcdctl_command, running
from tests.suites.programs.soak import faults
from tests.suites.programs.soak.installation import Installation
from tests.suites.programs.soak.lease_relay import LeaseRelay
from tests.suites.programs.soak.locks import JOB, Grant, HoldLost, Wanted
from tests.suites.programs.soak.program import Program
from tests.suites.programs.soak.report import PROGRESS_S, eventually


def _ports(installation: Installation) -> list[int]:
    return [server.port for server in installation.etcd_servers]


class EtcdctlLock:
    """Each attempt is a process, which prints its key when it has the lock."""

    def __init__(self, installation: Installation, name: str, wanted: Wanted = JOB) -> None:
        self.name = name
        self._lock, self._ttl_s = wanted
        self._relay = LeaseRelay(_ports(installation))
        installation.resources.callback(self._relay.close)
        self._installation = installation
        self._process: subprocess.Popen[bytes] | None = None

    def _words(self) -> list[str]:
        return ["lock", f"--ttl={self._ttl_s}", self._lock]

    def take(self) -> Grant | None:
        words = self._words()
        command = etcdctl_command(self._relay.ports, "--write-out=json", *words)
        self._started = time.monotonic()
        with (self._installation.directory / f"etcdctl-{words[0]}.log").open("ab") as log:
            self._process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log)
        if not (line := self._process.stdout.readline()):
            return None
        if not (items := json.loads(line).get("kvs")):
            # As with etcd, a candidate whose lease has expired still wins in its turn.
            if time.monotonic() < self._started + self._ttl_s:
                self._installation.report.violation(f"etcdctl {words[0]}: won without its key")
            return None
        self._lease = items[0]["lease"]
        return Grant(items[0]["create_revision"], self._promise())

    def guaranteed_until(self) -> float:
        if self._lease in self._relay.ended:
            raise HoldLost
        return self._promise()

    def _promise(self) -> float:
        return self._relay.renewed.get(self._lease, self._started) + self._ttl_s

    def paused(self) -> AbstractContextManager[None]:
        return faults.paused(self._process)

    @contextmanager
    def cut_off(self) -> Iterator[None]:
        self._relay.is_open.clear()
        yield
        self._relay.is_open.set()

    def release(self) -> None:
        if self._process is not None:
            with self._process as process:
                process.terminate()
                with suppress(subprocess.TimeoutExpired):
                    process.wait(JOB.ttl_s)
                process.kill()

    def kill(self) -> None:
        if self._process is not None:
            self._process.kill()


class EtcdctlElect(EtcdctlLock):
    def __init__(self, installation: Installation, name: str) -> None:
        super().__init__(installation, name, Wanted("chief", 60))  # `elect` has no option --ttl
        self._attempts = 0

    def _words(self) -> list[str]:
        return ["elect", self._lock, self._proposal]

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
        words = ("lock", f"--ttl={JOB.ttl_s}", "released", "true")
        command = etcdctl_command(_ports(self.installation), *words)
        with running(command, self.installation.directory / "etcdctl-released.log") as process:
            return process.wait(PROGRESS_S) == 0
