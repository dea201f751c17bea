"""What the tests let a Kubernetes do: run pods, and change objects under the eyes of watchers."""

import itertools
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from typing import Any, NamedTuple

from tests.suites.integration.replicas import until_timeout
from tests.suites.programs.kubernetes import START_S, Api, Kubernetes

CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"
SECRETS = "/api/v1/namespaces/default/secrets"
EVENTS = "/api/v1/namespaces/default/events"
"""The API server has no cache for them, so each of their lists and watches is one of the store."""
PODS = "/api/v1/namespaces/default/pods"
DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"
IMAGE = "localhost:5001/pause:1"
"""`up-current` provides it."""
PAUSE_S = 0.02
CACHES_FILLED = "apiserver_watch_cache_initializations_total"


def eventually(condition: Callable[[], object]) -> None:
    assert any(condition() for _ in until_timeout(0.2, START_S)), "the condition was never met"


def new_object(path: str, name: str, **labels: str) -> dict[str, Any]:
    """The smallest object for one of these paths."""
    required = {"involvedObject": {"namespace": "default"}} if path == EVENTS else {}
    return {"metadata": {"name": name, "labels": labels}, **required}


def pages(kubernetes: Kubernetes, path: str, size: int, selector: str = "") -> Iterator[Any]:
    """The pages of a list. Each is requested when it is needed."""
    position = ""
    while True:
        page = kubernetes(
            "GET", f"{path}?limit={size}&labelSelector={selector}&continue={position}"
        )
        yield page
        if not (position := page["metadata"].get("continue")):
            return


def versions(some_pages: Iterator[Any]) -> dict[str, str]:
    """The `resourceVersion` of each object, by its name."""
    listed = (item["metadata"] for page in some_pages for item in page["items"])
    return {one["name"]: one["resourceVersion"] for one in listed}


class Deployment:
    """Without pods, it is only an object."""

    def __init__(self, kubernetes: Kubernetes, name: str, replicas: int) -> None:
        self._kubernetes = kubernetes
        self._name = name
        labels = {"app": name}
        pod = {"containers": [{"name": "pause", "image": IMAGE}]}
        specification = {
            "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": pod},
        }
        kubernetes("POST", DEPLOYMENTS, {"metadata": {"name": name}, "spec": specification})
        self.scale(replicas)

    def scale(self, replicas: int) -> None:
        """Returns when so many pods run."""
        path = f"{DEPLOYMENTS}/{self._name}"
        self._kubernetes("PATCH", path, {"spec": {"replicas": replicas}})
        assert self._kubernetes("GET", path)["spec"]["replicas"] == replicas
        if self._kubernetes.has_pods:
            eventually(lambda: len(self.containers()) == replicas)

    def containers(self) -> set[str]:
        """The IDs of those that run. None of them may have restarted."""
        pods = self._kubernetes("GET", f"{PODS}?labelSelector=app={self._name}")["items"]
        statuses = [one for pod in pods for one in pod["status"].get("containerStatuses", [])]
        assert not [one for one in statuses if one["restartCount"]]
        return {one["containerID"] for one in statuses if "running" in one["state"]}


class Change(NamedTuple):
    kind: str
    name: str
    version: str | None
    """The answer to a deletion has none."""

    @classmethod
    def of(cls, kind: str, changed: Any) -> Change:
        assert kind != "ERROR", changed
        metadata = changed["metadata"]
        version = None if kind == "DELETED" else metadata["resourceVersion"]
        return cls(kind, metadata["name"], version)


class WatchedWriter:
    """One thread creates, changes and deletes objects. Another one watches them.

    Neither tries anything twice: a failed write or the end of the watch is a failure.
    """

    def __init__(self, kubernetes: Kubernetes, path: str, name: str) -> None:
        self._kubernetes = kubernetes
        self._path = path
        self._name = name
        self._selected = f"{path}?labelSelector=writer={name}"
        self.written: list[Change] = []
        self.seen: list[Change] = []
        self.is_stopping = threading.Event()
        self._start = kubernetes("GET", self._selected)["metadata"]["resourceVersion"]
        self._threads = [self._in_thread(self._write), self._in_thread(self._watch)]

    def _in_thread(self, work: Callable[[Api], None]) -> Future[None]:
        """Unlike the threads of an executor, it does not delay the end of a test that failed."""
        result: Future[None] = Future()

        def run() -> None:
            try:
                with self._kubernetes.connect() as api:
                    result.set_result(work(api))
            except Exception as error:
                result.set_exception(error)

        threading.Thread(target=run, daemon=True).start()
        return result

    def _write(self, api: Api) -> None:
        for number in itertools.count():
            name = f"{self._name}-{number}"
            new = new_object(self._path, name, writer=self._name)
            self.written.append(Change.of("ADDED", api("POST", self._path, new)))
            patch = {"metadata": {"annotations": {"text": "x" * 2_000}}}
            self.written.append(Change.of("MODIFIED", api("PATCH", f"{self._path}/{name}", patch)))
            api("DELETE", f"{self._path}/{name}")
            self.written.append(Change("DELETED", name, None))
            if self.is_stopping.wait(PAUSE_S):
                break
        last = new_object(self._path, self._name, writer=self._name)
        self.written.append(Change.of("ADDED", api("POST", self._path, last)))

    def _watch(self, api: Api) -> None:
        for event in api.events(f"{self._selected}&watch=true&resourceVersion={self._start}"):
            self.seen.append(Change.of(event["type"], event["object"]))
            if self.seen[-1].name == self._name:
                return
        raise AssertionError("the API server has ended the watch")

    def wait_for_more(self, count: int = 30) -> None:
        """Wait until the watcher has seen so many changes that were not written yet."""
        wanted = len(self.written) + count

        def has_seen_them() -> bool:
            for thread in filter(Future.done, self._threads):
                thread.result()
            return len(self.seen) >= wanted

        eventually(has_seen_them)

    def finish(self) -> None:
        """The watcher must have seen each change once, in order."""
        self.is_stopping.set()
        for thread in self._threads:
            thread.result(START_S)
        assert self.seen == self.written


@contextmanager
def constant_changes(kubernetes: Kubernetes) -> Iterator[Callable[[], None]]:
    """Change and watch objects during a block. It gets a function that waits for more changes."""
    writers = [
        WatchedWriter(kubernetes, path, f"changing-{number}")
        for number, path in enumerate([CONFIG_MAPS, SECRETS, EVENTS])
    ]

    def wait_for_more() -> None:
        for writer in writers:
            writer.wait_for_more()

    try:
        wait_for_more()
        caches_filled = kubernetes.metric(CACHES_FILLED)
        yield wait_for_more
        wait_for_more()
    finally:
        for writer in writers:
            writer.is_stopping.set()
    for writer in writers:
        writer.finish()
    print(f"The watchers saw {sum(len(writer.seen) for writer in writers):,} changes.")
    # The watches of quiet resources went on too. Otherwise their caches would be filled again.
    assert kubernetes.metric(CACHES_FILLED) == caches_filled > 0
