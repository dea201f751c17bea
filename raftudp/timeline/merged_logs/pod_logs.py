"""Reads the logs of all replicas on Kubernetes, even as pods are replaced and containers restart.

One thread watches the pods, and starts a reader thread for each container that it sees. `kubectl
logs` can't name a container by its ID, and can't continue where it stopped. So a reader repeats the
command until it has succeeded once after the container's end, and skips the lines that were
delivered before.
"""

import json
import time
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import partial
from threading import Condition
from typing import Final

from raftudp.server.runtime.log.text_lines import printable
from raftudp.timeline.log_files import time_of
from raftudp.timeline.merged_logs.kubectl import Kubectl, KubectlError
from raftudp.timeline.merged_logs.lines import NO_TIME, MergedLine, Selection, parsed
from raftudp.timeline.merged_logs.pods import CONTAINER, SELECTOR, Pod, chosen_stateful_set, pod_of
from raftudp.timeline.merged_logs.sources import PastExpected, Sources

NEW_WAIT_S: Final = 1.5
"""The delay before a log line from a pod is printed. Kubernetes reports a change of a container
about a second late, and that report must still be sorted into the output.
"""
RETRY_S: Final = 2.0
_LIST: Final = ("get", "pods", f"--selector={SELECTOR}", "--output=json")
_NORMAL_WAITS: Final = (None, "ContainerCreating", "PodInitializing")


@dataclass(slots=True)
class _Span:
    """The timestamps, with nanoseconds, of the first and last line from one run of
    `kubectl logs`.
    """

    first: tuple[datetime, str]
    last: tuple[datetime, str]


class PodLogs:
    """Reads the logs of one cluster's pods with kubectl, and reports changes of those pods."""

    def __init__(
        self,
        kubectl: Kubectl,
        release: str | None,
        sources: Sources,
        selection: Selection,
        *,
        follows: bool,
    ) -> None:
        """Find the cluster's pods. Raises KubectlError unless exactly one cluster matches."""
        self._kubectl = kubectl
        self._sources = sources
        self._selection = selection
        self._follows = follows

        self._first = self._list()
        self._stateful_set = chosen_stateful_set(self._first, release)

        self._changed = Condition()
        self._pods: dict[str, Pod] = {}
        """The latest state of each pod by its UID, including pods that are gone."""
        self._present: set[str] = set()
        self._known: set[str] = set()
        """The IDs of the containers for which a thread to read the log has been started."""
        self._spans: defaultdict[str, list[_Span]] = defaultdict(list)
        """Maps a pod's name to the time ranges of its log that were already delivered, so that a
        repeated `kubectl logs` adds no duplicates. One list per pod is enough, because its
        containers run one after the other.
        """

    def read(self) -> None:
        self._update_all(self._first)

        has_warned = False
        while self._follows:
            try:
                for line in self._kubectl.lines(*_LIST, "--watch", "--output-watch-events"):
                    event = json.loads(line)
                    if event["type"] == "ERROR":
                        continue
                    if pod := pod_of(event["object"]):
                        self._update(pod, is_gone=event["type"] == "DELETED")
                        has_warned = False
            except KubectlError as error:
                time.sleep(RETRY_S)  # Ctrl-C ends kubectl too, and that needs no warning
                if error.is_forbidden:
                    raise
                if not has_warned:
                    has_warned = True
                    text = f"Changes of the pods are not shown until this works again: {error}"
                    self._note("", None, text, "warning")

            # The API server ends each watch after some time. Pods may be gone by the next one.
            time.sleep(RETRY_S)
            try:
                self._update_all(self._list())
            except KubectlError:
                continue  # the next watch reports the error

    def _list(self) -> list[Pod]:
        # No --request-timeout: with it, kubectl in a pod does not use the service account.
        output = "".join(self._kubectl.lines(*_LIST))
        items = json.loads(output)["items"]
        return [pod for pod in map(pod_of, items) if pod]

    def _update_all(self, pods: list[Pod]) -> None:
        for uid in self._present - {pod.uid for pod in pods}:
            self._update(self._pods[uid], is_gone=True)
        for pod in pods:
            self._update(pod, is_gone=False)

    def _update(self, pod: Pod, *, is_gone: bool) -> None:
        if pod.stateful_set != self._stateful_set:
            return

        with self._changed:
            old = self._pods.get(pod.uid)
            self._pods[pod.uid] = pod
            self._present = self._present - {pod.uid} if is_gone else self._present | {pod.uid}
            self._changed.notify_all()
        self._tell(old, pod, is_gone=is_gone)

        for container in pod.containers.keys() - self._known:
            self._known.add(container)
            self._sources.arrivals.put(PastExpected())
            self._sources.start(f"the log of {pod.name}", partial(self._read, pod.uid, container))

    def _tell(self, old: Pod | None, pod: Pod, *, is_gone: bool) -> None:
        if (pod.deleted_at or is_gone) and not (old and old.deleted_at):
            self._note(pod.name, pod.deleted_at, "The pod is deleted.")
        if old is None and pod not in self._first:
            self._note(pod.name, None, "A new pod is created.")

        if pod.why_no_node and not (old and old.why_no_node == pod.why_no_node):
            self._note(pod.name, None, f"The pod is Pending: {pod.why_no_node}", "warning")
        elif pod.is_pending and old is None and pod in self._first:
            # New pods always start as Pending, so only those of the first list get this note.
            text = "The pod is Pending, and has no log yet. `kubectl describe pod` says why."
            self._note(pod.name, None, text, "warning")

        if pod.waits_for not in _NORMAL_WAITS and not (old and old.waits_for == pod.waits_for):
            self._note(pod.name, None, f"The container waits: {pod.waits_for}.", "warning")
        if pod.ready_at and old and pod.ready_at != old.ready_at:
            ready = sum(bool(self._pods[uid].ready_at) for uid in self._present)
            text = f"The pod is ready. Ready pods: {ready} of {len(self._present)}."
            self._note(pod.name, None, text)

    def _read(self, uid: str, container: str) -> None:
        """Queue the log lines of a container for output, followed by a note on how the container
        ended, if it has.
        """
        last = NO_TIME
        has_warned = False
        pod = self._pods[uid]

        while container in pod.containers and uid in self._present:
            end = pod.containers[container]
            failure = None
            has_news = False

            try:
                for line in parsed(self._new_lines(pod, container), self._selection):
                    self._sources.arrivals.put(line)
                    last = max(last, line.at)
                    has_news = True
            except KubectlError as error:
                failure = error

            if failure and (failure.is_forbidden or not self._follows):
                raise failure
            if not self._follows or (end and not failure):
                break

            if has_news:
                self._sources.arrivals.put(PastExpected())  # the exit code comes soon
            before = pod
            pod = self._next_state(pod)
            if failure and not has_warned and pod is before and not pod.deleted_at:
                has_warned = True
                text = f"The log is not shown until this works again: {failure}"
                self._note(pod.name, None, text, "warning")
            if not failure:
                has_warned = False

        if end := pod.containers.get(container):
            at = max(end.at or last, last)
            level = "warning" if end.exit_code else "info"
            self._note(pod.name, at, end.text, level)

    def _next_state(self, pod: Pod) -> Pod:
        """Wait up to `RETRY_S` for a change of the pod, and return its latest state."""
        with self._changed:
            self._changed.wait_for(lambda: self._pods[pod.uid] is not pod, RETRY_S)
            return self._pods[pod.uid]

    def _new_lines(self, pod: Pod, container: str) -> Iterator[str]:
        words = ["logs", pod.name, f"--container={CONTAINER}", "--timestamps"]
        if container == pod.previous:
            words.append("--previous")
        elif self._follows and pod.containers[container] is None:
            words.append("--follow")
        if self._selection.since != NO_TIME:
            words.append(f"--since-time={self._selection.since.isoformat()}")

        own: _Span | None = None
        for line in self._kubectl.lines(*words):
            stamp = line.partition(" ")[0]
            # A line without a time is the kubelet's: it has removed the container with its log.
            if (at := time_of({"timestamp": stamp})) is None:
                continue

            _, _, fraction = stamp.partition(".")
            nanoseconds = fraction.rstrip("Z").ljust(9, "0")
            place = (at, nanoseconds)

            with self._changed:
                spans = self._spans[pod.name]
                if any(one is not own and one.first <= place <= one.last for one in spans):
                    continue

                if own is None:
                    own = _Span(place, place)
                    spans.append(own)
                own.first = min(own.first, place)
                own.last = max(own.last, place)
            yield f"[pod/{pod.name}/{CONTAINER}] {line}"

    def _note(self, name: str, at: datetime | None, text: str, level: str = "info") -> None:
        """Queue an output line about a Kubernetes event of the pod `name`, unless the filter
        rejects it. If `at` is None, the line gets the current time.
        """
        at = at or datetime.now(UTC)
        if self._selection.has(at, level):
            texts = [printable(f"Kubernetes: {text}")]
            self._sources.arrivals.put(MergedLine(at, name, texts, level=level, is_note=True))
