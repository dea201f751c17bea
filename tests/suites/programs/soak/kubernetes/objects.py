"""ConfigMaps with counters. Each update adds one, so a lost or skipped update shows."""

import random
import threading
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from http import HTTPStatus
from itertools import cycle
from typing import Any, NamedTuple

from tests.suites.programs.kubernetes import FAILURES, Api, Kubernetes, Refused
from tests.suites.programs.soak.report import Report
from tests.suites.programs.workloads import CONFIG_MAPS, new_object

FAILED_WRITES = "Kubernetes: failed writes"
LISTS = "Kubernetes: lists of watchers"
SELECTED = f"{CONFIG_MAPS}?labelSelector=test=soak"
BUSY_OBJECTS = 5
"""So many objects of each writer get half of its updates."""


class State(NamedTuple):
    counter: int
    version: int

    @classmethod
    def of(cls, item: Any) -> State:
        name = item["metadata"]["name"]
        counter = int(item["data"]["counter"])
        assert item["data"] == _data(name, counter), f"{name} has data that nobody wrote"
        return cls(counter, int(item["metadata"]["resourceVersion"]))


def _data(name: str, counter: int) -> dict[str, str]:
    return {
        "counter": str(counter),
        "text": random.Random(f"{name} {counter}").randbytes(1_000).hex(),
    }


def listed(server: Kubernetes) -> tuple[dict[str, State], int]:
    """All objects by name, and the version of the list."""
    found = server("GET", SELECTED)
    states = {item["metadata"]["name"]: State.of(item) for item in found["items"]}
    return states, int(found["metadata"]["resourceVersion"])


def difference(found: Mapping[str, object], expected: Mapping[str, object]) -> str:
    """Empty if they are equal."""
    names = sorted(name for name in {*found, *expected} if found.get(name) != expected.get(name))
    examples = [f"{name} is {found.get(name)}, not {expected.get(name)}" for name in names[:3]]
    return f"{len(names)} objects differ: {'; '.join(examples)}" if names else ""


class Writer:
    """The only one who changes its objects. After a failure it uses the next API server."""

    def __init__(
        self,
        report: Report,
        servers: Sequence[Kubernetes],
        names: list[str],
        stopping: threading.Event,
    ) -> None:
        self.names = names
        self.acknowledged: dict[str, State] = {}
        self.updates = 0
        self.busy = threading.Lock()
        """Held until the result of an update is known."""
        self._report = report
        self._stopping = stopping
        self._connections = self._connect(servers)
        self._api = next(self._connections)

    @staticmethod
    def _connect(servers: Sequence[Kubernetes]) -> Iterator[Api]:
        for server in cycle(servers):
            with server.connect() as api:
                yield api

    def close(self) -> None:
        self._api.close()

    def create(self) -> None:
        for name in self.names:
            self._write(name)

    def update(self) -> float:
        """Change one object. Returns the seconds that it took."""
        with self.busy:
            began = time.monotonic()
            self._write(random.choice(random.choice([self.names, self.names[:BUSY_OBJECTS]])))
            self.updates += 1
            return time.monotonic() - began

    def _write(self, name: str) -> None:
        while not self._stopping.is_set():
            try:
                self.acknowledged[name] = self._attempt(name)
            except FAILURES as error:
                self._report.count(FAILED_WRITES)
                self._report.log("callers", f"{name}: {error!r}")
                self._api = next(self._connections)
                self._stopping.wait(0.5)
            else:
                self._report.count("Kubernetes: writes")
                return

    def _attempt(self, name: str) -> State:
        known = self.acknowledged.get(name)
        path = f"{CONFIG_MAPS}/{name}?timeout=10s"
        counter = known.counter + 1 if known else 0
        item = {**new_object(CONFIG_MAPS, name, test="soak"), "data": _data(name, counter)}
        try:
            if known is None:
                return State.of(self._api("POST", CONFIG_MAPS, item))
            item["metadata"]["resourceVersion"] = str(known.version)
            return State.of(self._api("PUT", path, item))
        except Refused as error:
            if known and error.status == HTTPStatus.NOT_FOUND:
                self._report.violation(f"an acknowledged object is lost: {name} was {known}")
                del self.acknowledged[name]
            if error.status != HTTPStatus.CONFLICT:
                raise
        # The only valid reason for a conflict is an earlier attempt whose answer was lost.
        found = State.of(self._api("GET", path))
        if found.counter != counter:
            self._report.violation(
                f"an acknowledged update is lost: {name} was {known}, is {found}"
            )
        return found


class Watcher:
    """Lists once, and then resumes its watch until it is told to list again."""

    def __init__(self, report: Report, server: Kubernetes, name: str) -> None:
        self.name = name
        self.seen: dict[str, State] = {}
        self._report = report
        self._server = server
        self._version = 0

    def watch(self) -> None:
        with suppress(*FAILURES), self._server.connect() as api:
            if not self._version:
                self.seen, self._version = listed(self._server)
                self._report.count(LISTS)
            query = f"watch=true&timeoutSeconds=10&resourceVersion={self._version}"
            for event in api.events(f"{SELECTED}&{query}"):
                self._receive(event["type"], event["object"])

    def _receive(self, kind: str, item: Any) -> None:
        if kind == "ERROR":
            self._report.log("callers", f"{self.name}: {item}")
            if item["code"] == HTTPStatus.GONE:
                self._version = 0
            return
        name = item["metadata"]["name"]
        state = State.of(item)
        before = self.seen.get(name)
        is_next = before and state.counter == before.counter + 1 and state.version > self._version
        if kind != "MODIFIED" or not is_next:
            self._report.violation(
                f"{self.name} missed a change, or got it out of order: {name} was {before},"
                f" and is {kind} to {state} after version {self._version}"
            )
        self.seen[name] = state
        self._version = state.version
        self._report.count("Kubernetes: watched changes")
