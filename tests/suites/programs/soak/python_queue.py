"""The job queue, with blocking and asyncio workers. They die, stand still, and lose their leases.

Each attempt that finishes writes a key of its own. So one list must have each job exactly once.
"""

import random
import signal
import subprocess
import sys
import threading
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from raftudp import ClientError
from tests.suites.integration.released_version import NEW, released_source
from tests.suites.programs.soak.installation import Installation
from tests.suites.programs.soak.program import Program
from tests.suites.programs.soak.report import PROGRESS_S, eventually

TTL_S = 3
WORKER = f"""
import asyncio, random, sys, time, uuid
from raftudp import AsyncClient, Client

def result(job):
    if random.random() < 0.05:
        raise RuntimeError("this attempt fails on purpose")
    return {{f"queue/done/{{job.id}}/{{uuid.uuid4()}}": str(job.attempt)}}

def run(job):
    time.sleep(job.value)
    job.finish(put=result(job))

async def run_async(job):
    await asyncio.sleep(job.value)
    await job.finish(put=result(job))

client = Client() if sys.argv[1] == "blocking" else AsyncClient()
queue = client.queue("queue/", float, attempts=1_000, retry_delay=1, ttl={TTL_S})
if sys.argv[1] == "blocking":
    queue.work(run)
else:
    asyncio.run(queue.work(run_async))
"""
KINDS = ("blocking", "asyncio", "blocking")


class PythonQueue(Program):
    def __init__(self, installation: Installation, seed: int) -> None:
        super().__init__(installation)
        self._random = random.Random(seed)
        self._added: set[str] = set()
        """The acknowledged jobs that no restore may have undone."""
        self._in_backups: list[set[str]] = []
        self._adding = threading.Lock()

    @contextmanager
    def running(self) -> Iterator[None]:
        self._workers = [self._start(kind) for kind in KINDS]
        try:
            with self.repeating([self._add, self._disturb], lambda: None):
                yield
            eventually("all jobs are finished", lambda: self._added <= self._finished())
        finally:
            for worker in self._workers:
                worker.kill()
                worker.wait()

    def _start(self, kind: str) -> subprocess.Popen[bytes]:
        installation = self.installation
        with (installation.directory / "python-queue.log").open("ab") as log:
            return subprocess.Popen(
                [sys.executable, "-c", WORKER, kind],
                stderr=log,
                cwd=installation.directory,
                env={**installation.environment(), "PYTHONPATH": str(released_source(NEW))},
            )

    def _add(self) -> None:
        queue = self.installation.client.queue("queue/", float)
        with self._adding, suppress(ClientError):
            self._added.add(queue.put(self._random.uniform(0, 0.8)))
            self.report.count("queue: jobs")

    def _disturb(self) -> None:
        """Hit a worker that has a job."""
        client = self.installation.client
        claims = []
        if self.stopping.wait(2):
            return
        with suppress(ClientError):
            claims = client.list("queue/claims/")
        for number, worker in enumerate(self._workers):
            assert worker.poll() is None, "a worker has ended: see python-queue.log"
            if leases := [one.lease for one in claims if b":%d " % worker.pid in one.value]:
                self._hit(number, leases[0])
                return

    def _hit(self, number: int, lease: int) -> None:
        worker = self._workers[number]
        fault = self._random.choice(["killed", "paused", "revoked"])
        self.report.count(f"queue: workers {fault}")
        if fault == "killed":
            worker.kill()
            worker.wait()
            self._workers[number] = self._start(KINDS[number])
        elif fault == "paused":
            worker.send_signal(signal.SIGSTOP)
            self.stopping.wait(TTL_S + 1)
            worker.send_signal(signal.SIGCONT)
        else:  # the worker does not know of it yet, so the store must refuse its result
            with suppress(ClientError):
                self.installation.client.revoke_lease(lease)

    def _finished(self) -> set[str]:
        """The finished jobs. Fails if a promise is broken."""
        added = self._added.copy()
        names = self.installation.client.list_names("queue/", timeout=PROGRESS_S)
        places = [name.decode().split("/")[1:3] for name in names]
        copies = Counter(job for place, job in places if place in ("waiting", "running", "done"))
        lost = added - copies.keys()
        twice = [job for job, count in copies.items() if count > 1]
        assert not lost, f"these jobs are lost: {lost}"
        assert not twice, f"these jobs were finished twice, or will be: {twice}"
        return {job for place, job in places if place == "done"}

    def check(self) -> None:
        before = self._finished()
        eventually("a job is finished", lambda: self._finished() - before)

    @contextmanager
    def around_backup(self) -> Iterator[None]:
        self._in_backups.append(self._added.copy())
        yield

    @contextmanager
    def around_any_restore(self, backup: int) -> Iterator[None]:
        with self._adding:
            self._finished()
            yield
            self._added = self._in_backups[backup].copy()
