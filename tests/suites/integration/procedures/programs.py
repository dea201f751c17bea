"""The programs that run during all procedures. Each has its own client, with default settings.

Each writer counts in a key of its own, so the watch must see 1, 2, 3, ... in each of these keys.
"""

import ssl
import threading
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from itertools import cycle, islice

import grpc

from raftudp import Client, Job
from raftudp.limits import DATAGRAM_BYTES_MINIMUM, REPLAY_WINDOW_BITS
from tests.suites.integration.etcd.clients import Grpc
from tests.suites.integration.http_gateway.callers import https
from tests.suites.integration.procedures.site import ETCD_GATEWAY, HTTP_GATEWAY, Site
from tests.suites.integration.replicas import wait_until
from tests.suites.programs.soak.program import Load
from tests.suites.programs.soak.report import Report


class Programs(Load):
    def __init__(self, site: Site) -> None:
        super().__init__(Report(site.directory), pause_s=0.15)
        self.site = site
        self.resources = ExitStack()
        self.clients: list[Client] = []
        self.writers: dict[str, Callable[[str, int], None]] = {
            "increments": self.increment,
            "finished-jobs": self.add_job,
            "reports/count": partial(self.put_over_http, "reports"),
            "administrator/count": partial(self.put_over_http, "administrator"),
            "app/count": self.put_over_etcd,
        }
        self.acknowledged = dict.fromkeys(self.writers, 0)
        self.watched: defaultdict[str, list[int]] = defaultdict(list)
        self.tokens = {"reports": site.token("reports.token"), "administrator": site.token("token")}
        self.idle_calls = 0
        self.calling_etcd = threading.Lock()
        self.etcd: Grpc | None = None

    def new_client(self) -> Client:
        """It has the application key, and the present list of servers."""
        client = Client(self.site.servers, key_file=self.site.files / "application.key")
        self.clients.append(self.resources.enter_context(client))
        return client

    def load_certificates(self) -> None:
        """The callers of the gateways read their TLS files, and connect again."""
        self.trust = ssl.create_default_context(cafile=self.site.files / "ca.crt")
        files = [(self.site.files / name).read_bytes() for name in ("ca.crt", "app.key", "app.crt")]
        etcd = Grpc(self.site.addresses[ETCD_GATEWAY], None, grpc.ssl_channel_credentials(*files))
        with self.calling_etcd:
            if self.etcd is not None:
                self.etcd.channel.close()
            self.etcd = self.resources.enter_context(etcd)

    @contextmanager
    def running(self) -> Iterator[Programs]:
        with self.resources as stack:
            self.load_certificates()
            self.client = self.new_client()
            self.idle = self.new_client()
            self.watch = stack.enter_context(self.new_client().watch())
            self.mirror = stack.enter_context(self.new_client().mirror())
            self.held = stack.enter_context(self.new_client().lock("held", ttl=15))
            self.queue = self.new_client().queue("jobs/", int, ttl=15)
            steps = [partial(self.write, key) for key in self.writers]
            steps += [self.follow_changes, partial(self.queue.work, self.finish_job)]
            with self.repeating(steps, self.interrupt):
                yield self
        assert not self.report.violations

    def interrupt(self) -> None:
        self.queue.stop()
        self.watch.close()

    def write(self, key: str) -> None:
        self.writers[key](key, self.acknowledged[key] + 1)
        self.acknowledged[key] += 1

    def increment(self, key: str, number: int) -> None:
        assert self.client.increment(key) == number, "the count is not exact"

    def add_job(self, key: str, number: int) -> None:
        """One job at a time, so that the worker has to wait for the next."""
        self.client.queue("jobs/", int).put(number)
        wait_until(lambda: len(self.watched[key]) >= number or self.stopping.is_set())

    def finish_job(self, job: Job[int]) -> None:
        if job.attempt > 1:
            self.report.violation(f"job {job.value} runs again")
        job.finish(put={"finished-jobs": str(job.value)})

    def put_over_http(self, user: str, key: str, number: int) -> None:
        caller = https(self.site.addresses[HTTP_GATEWAY], self.tokens[user], self.trust)
        answer = caller(f"PUT /v1/keys/{key}", str(number))
        assert answer.status < 300, answer.body

    def put_over_etcd(self, key: str, number: int) -> None:
        with self.calling_etcd:
            self.etcd("Put", key=key.encode(), value=b"%d" % number)

    def follow_changes(self) -> None:
        for change in self.watch:
            if (key := change.key.decode()) in self.writers:
                self.watched[key].append(int(change.value))

    def grow_old(self) -> None:
        """Fill three replay windows. The leader numbers its answers to all clients together."""
        datagrams = 512  # for each answer, because single ones would take minutes on a busy machine
        self.client.put("large", bytes(datagrams * DATAGRAM_BYTES_MINIMUM))
        for client in islice(cycle(self.clients), 3 * REPLAY_WINDOW_BITS // datagrams):
            client.get("large")
        self.client.delete("large")

    def check(self) -> None:
        """Each writer begins and ends a new call, which the watch and the mirror must show."""
        wanted = {key: count + 2 for key, count in self.acknowledged.items()}

        def is_everywhere(key: str) -> bool:
            assert not self.report.violations, self.report.violations[0]
            counts = self.acknowledged[key], len(self.watched[key]), int(self.mirror.get(key, 0))
            return min(counts) >= wanted[key]

        for key in wanted:
            wait_until(partial(is_everywhere, key))
            numbers = self.watched[key].copy()
            assert numbers == list(range(1, len(numbers) + 1)), f"the watch of {key} is wrong"
        self.held.check()
        assert self.client.transact(expect=self.held.condition, put={"fenced": ""}), "lock lost"

    def wake_idle_client(self) -> None:
        self.idle_calls += 1
        assert self.idle.increment("idle") == self.idle_calls, "the count is not exact"
