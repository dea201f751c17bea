"""Three API servers on three etcd gateways with client certificates, with their load."""

import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path

from tests.gateways.shared.authority import Authority
from tests.suites.integration.released_version import NEW
from tests.suites.integration.replicas import until_timeout
from tests.suites.programs.kubernetes import FAILURES, ON_LOOPBACK, ApiServerAlone
from tests.suites.programs.soak.installation import Installation, Server
from tests.suites.programs.soak.kubernetes.controllers import ROLLOUTS, Controllers
from tests.suites.programs.soak.kubernetes.objects import (
    FAILED_WRITES,
    LISTS,
    State,
    Watcher,
    Writer,
    difference,
    listed,
)
from tests.suites.programs.soak.levels import Levels
from tests.suites.programs.soak.program import Program
from tests.suites.programs.soak.report import PROGRESS_S, eventually

WRITERS = 12
COMPARISON_S = 120
"""The time between two comparisons of all objects. The writers wait during each."""
KEYS = "/registry/configmaps/default/"


def installation_with_certificates(directory: Path) -> Installation:
    """Its etcd gateways are set up as the manual says."""
    installation = Installation(directory, NEW)
    authority = Authority(directory, "ca")
    authority.issue("server")
    authority.issue("client")
    (directory / "users.toml").write_text(
        '[users.client]\nread = [""]\nwrite = [""]\nallow = ["status"]\n'
    )
    words = ["etcd", "--tls-certificate-file=server.crt", "--tls-key-file=server.key"]
    words += ["--tls-client-ca-file=ca.crt", "--client-cert-auth", "--users-file=users.toml"]
    installation.etcd_servers = [Server(installation, f"etcd-{n}", *words) for n in range(3)]
    installation.servers = [*installation.etcd_servers, *installation.gateways]
    return installation


def _becomes_true(condition: Callable[[], bool]) -> bool:
    return any(condition() for _ in until_timeout(0.25, PROGRESS_S))


class ControlPlane(Program):
    def __init__(
        self,
        installation: Installation,
        objects: int,
        updates_per_s: int,
        compaction_s: int,
        controller_options: Sequence[str] = (),
    ) -> None:
        super().__init__(installation)
        directory = installation.directory
        self.levels = Levels(installation)
        self._interval_s = WRITERS / updates_per_s
        self._store = ",".join(f"https://127.0.0.1:{one.port}" for one in installation.etcd_servers)
        self._options = [
            *(*ON_LOOPBACK, f"--etcd-cafile={directory}/ca.crt"),
            *(f"--etcd-certfile={directory}/client.crt", f"--etcd-keyfile={directory}/client.key"),
            *(f"--etcd-compaction-interval={compaction_s}s", f"--event-ttl={compaction_s}s"),
        ]
        self._servers = servers = [ApiServerAlone(directory / f"node-{n}") for n in range(3)]
        self._controllers = Controllers(self.report, servers[:2], controller_options)
        names = [f"soak-{number}" for number in range(objects)]
        self._writers = [
            Writer(
                self.report, servers[n % 3 :] + servers[: n % 3], names[n::WRITERS], self.stopping
            )
            for n in range(min(WRITERS, objects))
        ]
        self._watchers = [
            Watcher(self.report, one, f"watcher {n}") for n, one in enumerate(servers)
        ]
        self._pausing = threading.Event()
        self._backups: list[dict[str, range]] = []
        """The counters that each backup can have."""
        self._next_comparison = 0.0

    @contextmanager
    def running(self) -> Iterator[None]:
        with ExitStack() as stack:
            pool = stack.enter_context(ThreadPoolExecutor(WRITERS))
            stack.callback(self.stopping.set)
            for server in self._servers:
                stack.callback(server.end)
                server.start(self._store, self._options)
                stack.callback(server.stop_api_server)
            for writer in self._writers:
                stack.callback(writer.close)
            self.report.show("the API servers are ready; creating the objects")
            list(pool.map(Writer.create, self._writers))
            stack.enter_context(self._controllers.running())
            steps = [self._controllers.restart_ended, self._roll, self.levels.record]
            steps += [partial(self._write, writer) for writer in self._writers]
            steps += [watcher.watch for watcher in self._watchers]
            with self.repeating(steps, lambda: None):
                yield

    def _roll(self) -> None:
        self._controllers.roll()
        self.stopping.wait(1)

    def _write(self, writer: Writer) -> None:
        while not (self.stopping.is_set() or self._pausing.is_set()):
            took_s = writer.update()  # first, because each sample replaces the list
            self.levels.latencies_s.append(took_s)
            self.stopping.wait(max(0, self._interval_s - took_s))

    @contextmanager
    def _without_writes(self) -> Iterator[None]:
        with ExitStack() as stack:
            self._pausing.set()
            stack.callback(self._pausing.clear)
            for writer in self._writers:
                assert writer.busy.acquire(timeout=PROGRESS_S), "an update does not end"
                stack.callback(writer.busy.release)
            yield

    def _acknowledged(self) -> dict[str, State]:
        return {
            name: state for one in self._writers for name, state in one.acknowledged.copy().items()
        }

    def _objects_of(self, server: ApiServerAlone) -> dict[str, State]:
        def attempt() -> tuple[dict[str, State], int] | None:
            with suppress(*FAILURES):
                return listed(server)
            return None

        return eventually(f"{server.log_file.parent.name} lists the objects", attempt)[0]

    def check(self) -> None:
        for server in self._servers:
            if server.process.poll() is not None:
                self.report.violation(f"an API server has ended: {server.log_file}")
                self._restart(server)
        rollouts = self.report.counts[ROLLOUTS]
        updates = {writer: writer.updates for writer in self._writers}
        eventually(
            "each writer succeeds", lambda: all(one.updates > n for one, n in updates.items())
        )
        if not _becomes_true(lambda: self.report.counts[ROLLOUTS] > rollouts):
            self.report.violation("the Deployment has stopped rolling")
        if time.monotonic() > self._next_comparison:
            self.compare()

    def stay_calm(self, seconds: int) -> None:
        """Without faults, no write may fail, and no watcher may have to list again."""
        self.compare()  # now the writers and watchers have recovered from the last fault
        self.levels.end_phase("with faults", must_be_level=False)
        if not seconds:
            return
        before = self.report.counts.copy()
        time.sleep(seconds)
        self.levels.end_phase("without faults", must_be_level=True)
        for name in (FAILED_WRITES, LISTS):
            if count := self.report.counts[name] - before[name]:
                self.report.violation(f"{name} without a fault: {count}")

    def compare(self) -> None:
        """The store, each API server and each watcher must have exactly what was acknowledged."""
        with self._without_writes():
            expected = self._acknowledged()
            items = self.installation.client.list(f"{KEYS}soak-", timeout=PROGRESS_S)
            stored = {item.key.decode().removeprefix(KEYS): item.revision for item in items}
            versions = {name: state.version for name, state in expected.items()}
            if text := difference(stored, versions):
                self.report.violation(f"in the store, {text}")
            for number, server in enumerate(self._servers):
                if text := difference(self._objects_of(server), expected):
                    self.report.violation(f"in API server {number}, {text}")
            _becomes_true(lambda: all(watcher.seen == expected for watcher in self._watchers))
            for watcher in self._watchers:
                if text := difference(watcher.seen, expected):
                    self.report.violation(f"for {watcher.name}, {text}")
        self.report.event("compared all objects", len(expected))
        self._next_comparison = time.monotonic() + COMPARISON_S

    def _restart(self, server: ApiServerAlone) -> None:
        server.stop_api_server()
        server.log_file.rename(server.log_file.with_suffix(f".until-{time.time():.0f}"))
        server.start(self._store, self._options)

    @contextmanager
    def crashed(self) -> Iterator[None]:
        """Also kills the API server that no controller manager uses."""
        self._controllers.kill_leader()
        self._servers[-1].stop_api_server()
        yield
        self._restart(self._servers[-1])

    def around_outage(self) -> AbstractContextManager[None]:
        return self._controllers.outage()

    @contextmanager
    def around_backup(self) -> Iterator[None]:
        before = self._acknowledged()
        yield
        with self._without_writes():
            after = self._acknowledged()
        self._backups.append(
            {name: range(one.counter, after[name].counter + 1) for name, one in before.items()}
        )

    @contextmanager
    def around_any_restore(self, backup: int) -> Iterator[None]:
        """The writers wait, and go on from the restored objects. API servers keep running."""
        self.compare()  # the restore would hide a loss
        with self._without_writes():
            with self._controllers.outage():
                yield
                self._controllers.kill_leader()  # the manual says to restart it
            found = self._objects_of(self._servers[0])
            saved = self._backups[backup]
            wrong = [
                name
                for name in saved
                if name not in found or found[name].counter not in saved[name]
            ]
            if wrong:
                example = f"{wrong[0]} is {found.get(wrong[0])}, not in {saved[wrong[0]]}"
                self.report.violation(f"{len(wrong)} objects are not the backup's: {example}")
            for writer in self._writers:
                writer.acknowledged = {name: found[name] for name in writer.names if name in found}
