"""Patroni with three synchronous PostgreSQL servers, set up as in the manual.

No committed row is lost, and two primaries never commit. Each server has its own writer, which
tries all the time, whatever Patroni says about the roles.
"""

import itertools
import json
import os
import shlex
import signal
import subprocess
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from http.client import HTTPException
from typing import NamedTuple

import psycopg
import yaml

from tests.suites.integration.etcd.databases import Database
from tests.suites.integration.http_gateway.callers import Http
from tests.suites.manual import CodeBlock, block
from tests.suites.programs.soak.installation import Installation
from tests.suites.programs.soak.program import Program
from tests.suites.programs.soak.report import PROGRESS_S, eventually

GUIDE = "guides/etcd/patroni.md"
KEYS = "/service/test/"
POSTGRESQL = {
    "use_pg_rewind": True,
    "remove_data_directory_on_rewind_failure": True,
    "parameters": {
        "shared_buffers": "16MB",
        "wal_sender_timeout": "4s",
        "wal_retrieve_retry_interval": "1s",
    },
}
INSERT = "insert into numbers values (%s) returning left(pg_walfile_name(pg_current_wal_lsn()), 8)"


def arguments(command: CodeBlock) -> list[str]:
    """The words after `raftudp`."""
    return shlex.split(command.text)[1:]


class Primary(NamedTuple):
    """Each promotion begins a higher timeline."""

    timeline: int
    name: str


class Patroni(Program):
    def __init__(self, installation: Installation) -> None:
        super().__init__(installation)
        names = ("pg-0", "pg-1", "pg-2")
        self.databases = {name: Database(name, installation.directory) for name in names}
        self.primary = Primary(0, names[0])
        """The latest one that has committed a row."""
        self._stacks = {name: ExitStack() for name in names}
        self._processes: dict[str, subprocess.Popen[bytes]] = {}
        self._numbers = itertools.count()
        self._committed: list[int] = []
        self._lost: set[int] = set()
        self._rivals: set[Primary] = set()
        self._mutex = threading.Lock()

    # ---- processes

    @contextmanager
    def running(self) -> Iterator[Patroni]:
        settings = yaml.safe_load(block(GUIDE, "# patroni.yml").text)
        self._dcs = {**settings["bootstrap"]["dcs"], "postgresql": POSTGRESQL}
        self._etcd3 = {
            **settings["etcd3"],
            "hosts": ",".join(f"127.0.0.1:{one.port}" for one in self.installation.etcd_servers),
            "password": self.installation.command(*arguments(block(GUIDE, "access add"))).strip(),
        }
        writers = [partial(self._write, database) for database in self.databases.values()]
        with self.repeating(writers, lambda: self.kill(*self._processes)):
            self.start(*self.databases)
            primary, _ = self.roles()
            with self.databases[primary].connect() as connection:
                connection.execute("create table numbers (number integer)")
            yield self

    def start(self, *names: str) -> None:
        for name in names:
            patroni = self.databases[name].run(self._etcd3, **self._dcs)
            self._processes[name] = self._stacks[name].enter_context(patroni)

    def stop(self, *names: str) -> None:
        for name in names:
            self._processes.pop(name).terminate()
        for name in names:
            self._stacks[name].close()

    def pause(self, name: str) -> None:
        """Only Patroni stops, until `kill`. Its PostgreSQL continues."""
        self._processes[name].send_signal(signal.SIGSTOP)

    def kill(self, *names: str) -> None:
        """End Patroni and PostgreSQL at once, as if their machine had failed."""
        for name in names:
            self._processes[name].kill()
        self.stop(*names)

    # ---- promises

    def _write(self, database: Database) -> None:
        with suppress(psycopg.Error), database.connect() as connection:
            while not self.stopping.wait(0.1):
                # An insert into a standby would fill its log with errors.
                if not connection.execute("select pg_is_in_recovery()").fetchone()[0]:
                    number = next(self._numbers)
                    before = self.primary
                    (timeline,) = connection.execute(INSERT, [number]).fetchone()
                    self._record(number, Primary(int(timeline, 16), database.name), before)

    def _record(self, number: int, primary: Primary, before: Primary) -> None:
        """`before` had committed a row before this one was sent."""
        with self._mutex:
            is_replaced = primary != before and primary.timeline <= before.timeline
            if is_replaced and primary not in self._rivals:
                self._rivals.add(primary)
                self.primary = primary
                self.report.violation(f"Patroni: {primary} committed row {number} after {before}")
            if primary.timeline > self.primary.timeline:
                self.primary = primary
                self.report.count("Patroni: timelines with commits")
                self.report.show(f"Patroni: {primary} commits from row {number}")
            self._committed.append(number)
            self.report.count("Patroni: committed rows")

    def wait_for_commits(self) -> None:
        goal = len(self._committed) + 5
        eventually("Patroni commits rows", lambda: len(self._committed) >= goal)

    def check(self) -> None:
        expected = set(self._committed) - self._lost
        self.wait_for_commits()
        query = "select array_agg(number) from numbers where not pg_is_in_recovery()"
        rows = eventually(
            "the primary answers", lambda: self.databases[self.primary.name].query(query)
        )
        self.report.count("Patroni: comparisons of all rows")
        if lost := expected - set(rows):
            self._lost |= lost
            self.report.violation(
                f"Patroni: {self.primary} lacks {len(lost)} committed rows,"
                f" from {min(lost)} to {max(lost)}"
            )

    # ---- events

    def value(self, key: str) -> str:
        """The value of one of Patroni's keys. It is empty if the key is absent."""
        item = self.installation.client.get(KEYS + key, timeout=PROGRESS_S)
        return item.value.decode() if item else ""

    def roles(self) -> tuple[str, str]:
        """Wait until all running standbys follow. Returns the primary and the synchronous one."""

        def settled() -> tuple[str, str] | None:
            sync = json.loads(self.value("sync") or "{}")
            primary = sync.get("leader")
            standby = sync.get("sync_standby")
            if standby not in self._processes or primary != self.value("leader"):
                return None
            query = "select count(*) from pg_stat_replication where state = 'streaming'"
            following = self.databases[primary].query(query)
            return (primary, standby) if following == len(self._processes) - 1 else None

        return eventually("Patroni's standbys follow a primary", settled)

    def switch_over(self) -> str:
        """Returns the former primary."""
        former, _ = self.roles()
        self.report.event("Patroni's switchover", f"from {former}")

        def has_switched() -> bool:
            primary, standby = self.roles()
            if primary == former:
                api = Http(self.databases[primary].api_port)
                with suppress(OSError, HTTPException):
                    api("POST /switchover", {"leader": primary, "candidate": standby})
            return primary != former

        eventually("Patroni switches over", has_switched)
        return former

    @contextmanager
    def lagging(self, name: str) -> Iterator[None]:
        """This standby lacks committed rows, and receives nothing during the block."""
        query = "select pid from pg_stat_wal_receiver where status = 'streaming'"

        def pause_receiver() -> int | None:
            if self.roles()[0] == name:
                self.switch_over()
            with suppress(ProcessLookupError):
                if receiver := self.databases[name].query(query):
                    os.kill(receiver, signal.SIGSTOP)
                    return receiver
            return None

        receiver = eventually(f"{name} is a standby", pause_receiver)
        try:
            self.report.event("Patroni's standby lags", name)
            self.wait_for_commits()
            yield
        finally:
            with suppress(ProcessLookupError):
                os.kill(receiver, signal.SIGCONT)

    @contextmanager
    def crashed(self) -> Iterator[None]:
        primary, _ = self.roles()
        self.report.event("Patroni's primary is killed", primary)
        self.kill(primary)
        yield
        eventually("the primary's lease expires", lambda: self.value("leader") != primary)
        self.start(primary)

    @contextmanager
    def around_backup(self) -> Iterator[None]:
        yield
        self._primary_in_backup = self.switch_over()

    @contextmanager
    def around_restore(self) -> Iterator[None]:
        with self.lagging(self._primary_in_backup):
            yield
