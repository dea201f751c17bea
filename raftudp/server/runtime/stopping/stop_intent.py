"""Finds out whether a replica that is told to stop will come back. On Kubernetes, this depends on
the StatefulSet.

If a StatefulSet is scaled down, the pods beyond its last ordinal end for good. In all other cases a
stopped pod is restarted, unless the whole StatefulSet is deleted. Only a valid answer of the API
server counts. If there is none, the replica assumes that it will come back. See
deploy/DESIGN.md#why-it-works-this-way.
"""

import signal
import time
from collections import deque
from collections.abc import Callable
from itertools import dropwhile
from typing import Final, NamedTuple, TypeGuard
from urllib.parse import quote

from raftudp.errors import KubernetesError
from raftudp.limits import MEMBERS_MAXIMUM
from raftudp.server.runtime.setting import OnStop
from raftudp.system.kubernetes.api import DELETED, KubernetesApi, Object, object_path
from raftudp.system.kubernetes.pod_names import set_and_ordinal
from raftudp.system.network.addresses import Starter, start_thread

TIMEOUT_S: Final = 3.0
"""The timeout for each step of a request to the API server."""
ANSWER_TIMEOUT_US: Final = 5_000_000
"""How long a replica that was told to stop waits for the first valid answer of the Kubernetes API
server about its StatefulSet. After that, the stop is treated as a restart.
"""
ASK_INTERVAL_US: Final = 10_000_000
"""The interval at which a stopping replica reads its StatefulSet again, because it may change."""
RETRY_US: Final = (500_000, 1_000_000, 2_000_000, 5_000_000, 10_000_000, 30_000_000)
"""The pause after the first, second, and each further consecutive failure to read the StatefulSet.
The last value is repeated.
"""
WATCH_RETRY_S: Final = (1.0, 2.0, 5.0, 15.0, 60.0)
"""The pause before the watch of the StatefulSet is restarted, indexed by the number of consecutive
failures (0 after a normal end). The last value is repeated. The watch runs as long as the replica.
"""
ALL_STOP_SIGNAL: Final = signal.SIGUSR1
"""The signal that tells a replica that all replicas stop now, so that a handover would be useless.
"""

_ORPHAN: Final = "orphan"
"""The finalizer of an object that is deleted without the objects that it owns."""
_GROUP: Final = "apis/apps/v1"
_PLURAL: Final = "statefulsets"


class Intent(NamedTuple):
    """Whether a stopping replica will come back, and whether it waits for the other replicas."""

    leaves: bool
    """Whether the replica leaves the cluster for good."""
    why: str
    """The reason why the replica leaves or is expected back, as the log shows it."""
    waits: bool = True
    """Whether to wait until the others can continue, up to the stop timeout. False if all replicas
    stop, because no pod would come back to get the data.
    """
    peers: tuple[str, ...] | None = None
    """The names of the other members that should exist. None: use those in the settings."""
    is_pod: bool = False
    """Whether `peers` are the other pods of the replica's StatefulSet."""


RETURNS: Final = Intent(leaves=False, why="--on-stop return")
LEAVES: Final = Intent(leaves=True, why="--on-stop leave", peers=())
ALL_STOP: Final = Intent(leaves=False, why=ALL_STOP_SIGNAL.name, waits=False)


def intent_by(name: str, ordinal: int, replicas: object, start: object = 0) -> Intent:
    """Decide whether the stopping pod with this `ordinal` leaves the cluster or will come back. The
    StatefulSet `name` has `replicas` pods, numbered from `start` (`.spec.ordinals.start`).

    Scaling to 0 counts as pausing the cluster. No pod leaves then, because no member would remain.
    """
    if not _is_count(replicas) or not _is_count(start):
        return Intent(leaves=False, why="the StatefulSet has no valid number of replicas")
    if replicas == 0:
        return Intent(leaves=False, why="the StatefulSet is scaled to 0 replicas", waits=False)

    ordinals = range(start, start + replicas)
    others = ordinals[:MEMBERS_MAXIMUM]  # further ones are learners
    peers = tuple(f"{name}-{other}" for other in others if other != ordinal)
    if ordinal not in ordinals:
        why = f"the StatefulSet is scaled to {replicas}, without {name}-{ordinal}"
        return Intent(leaves=True, why=why, peers=peers, is_pod=True)

    why = f"the StatefulSet has {replicas} replicas"
    return Intent(leaves=False, why=why, peers=peers, is_pod=True)


def _is_count(value: object) -> TypeGuard[int]:
    return type(value) is int and value >= 0


class ApiAnswer(NamedTuple):
    """A valid answer of the API server about a StatefulSet."""

    stateful_set: Object | None
    """The StatefulSet as the API server returned it; None if it does not exist."""


class StatefulSetWatch:
    """The latest state of this pod's StatefulSet, from a watch of the API server.

    If a whole deployment is deleted, its service accounts and access rights are deleted before its
    pods are told to stop, so the pods can't ask any more. A watch that began earlier continues, and
    tells them that the StatefulSet was deleted.
    """

    def __init__(
        self, api: KubernetesApi, name: str, wait_s: Callable[[float], None] = time.sleep
    ) -> None:
        self._api = api
        self._name = name
        self._wait_s = wait_s
        self.latest: ApiAnswer | None = None
        """The latest valid answer of the API server; None until there is one."""
        self.is_removed = False
        """Whether the StatefulSet was deleted with its pods, including this one. A new StatefulSet
        may have the same name, but this pod belongs to the old one.
        """
        self.keeps_pods = False
        """Whether the StatefulSet was deleted without its pods. Another one may adopt them."""

    def follow(self) -> None:
        """Follow the StatefulSet until the server ends the request; raises KubernetesError."""
        namespace = self._api.namespace()
        with self._api.watch(object_path(_GROUP, namespace, _PLURAL), self._name) as changes:
            # A watch reports nothing if the object does not exist, so the object is read too. It is
            # read after the start of the watch, so that no change is missed.
            path = object_path(_GROUP, namespace, _PLURAL, self._name)
            found = self._api.read(path)
            self.latest = ApiAnswer(found)

            # The first changes may be those of an earlier StatefulSet with the same name.
            current = changes
            if found:
                current = dropwhile(lambda change: _uid(change.content) != _uid(found), changes)
            for kind, content in current:
                self._take(kind, content)

    def _take(self, kind: str, content: Object) -> None:
        if kind == DELETED:
            self.latest = ApiAnswer(None)
            self.is_removed = self.is_removed or not self.keeps_pods
        else:
            answer = ApiAnswer(content)
            keeps_pods = _keeps_pods(content)
            self.latest = answer
            self.keeps_pods = keeps_pods

    def follow_forever(self) -> None:
        """Restart the watch each time it ends, after a pause that grows with each consecutive
        failure.
        """
        failures = 0
        while True:
            try:
                self.follow()
                failures = 0
            except KubernetesError:
                failures += 1
            place = min(failures, len(WATCH_RETRY_S) - 1)
            self._wait_s(WATCH_RETRY_S[place])


def ask_intent(
    pod: str, api: KubernetesApi | None, watch: StatefulSetWatch | None = None
) -> Intent:
    """Ask the API server about the StatefulSet of this pod. If it refuses or does not answer, use
    the latest state from the watch. Raises KubernetesError if there is none.
    """
    place = set_and_ordinal(pod)
    if api is None or place is None:
        return Intent(leaves=False, why="this is not a pod of a StatefulSet")

    name, ordinal = place
    removed = Intent(leaves=False, why=f"the StatefulSet {name} was deleted", waits=False)
    if watch is not None and watch.is_removed:
        return removed

    namespace = api.namespace()
    try:
        found = api.read(object_path(_GROUP, namespace, _PLURAL, name))
    except KubernetesError:
        if watch is None or watch.latest is None:
            raise
        found = watch.latest.stateful_set

    if found is None or _is_deleted(found):
        if _keeps_pods(found) or (watch is not None and watch.keeps_pods):
            return Intent(leaves=False, why=f"the StatefulSet {name} was deleted without its pods")
        return removed
    if _is_namespace_deleted(api, namespace):
        why = f"the namespace {namespace} is being deleted"
        return Intent(leaves=False, why=why, waits=False)

    specification = found.get("spec")
    if not isinstance(specification, dict):
        specification = {}
    start = (specification.get("ordinals") or {}).get("start", 0)
    return intent_by(name, ordinal, specification.get("replicas"), start)


def _is_namespace_deleted(api: KubernetesApi, namespace: str) -> bool:
    """Whether the whole namespace is being deleted. Newer versions of Kubernetes delete the pods
    first, and the StatefulSet when they have ended.
    """
    try:
        found = api.read(f"/api/v1/namespaces/{quote(namespace, safe='')}")
    except KubernetesError:
        return False  # an older deployment does not give the right to ask
    return found is not None and _is_deleted(found)


def _uid(found: Object) -> object:
    return (found.get("metadata") or {}).get("uid")


def _is_deleted(found: Object) -> bool:
    """Whether the deletion of an object has begun."""
    return "deletionTimestamp" in (found.get("metadata") or {})


def _keeps_pods(found: Object | None) -> bool:
    """Whether a StatefulSet is deleted without its pods (`--cascade=orphan`)."""
    if found is None:
        return False
    metadata = found.get("metadata") or {}
    finalizers = metadata.get("finalizers") or ()
    return _ORPHAN in finalizers


class StopIntent:
    """Finds out whether a stopping replica will come back, by calling `ask`, by default on another
    thread. Use this object from the event loop's thread.

    It asks repeatedly. While there is no valid answer, the pauses become longer.
    """

    def __init__(self, ask: Callable[[], Intent], start: Starter = start_thread) -> None:
        """`ask` returns the `Intent` that says whether the replica will come back. It may raise
        KubernetesError.
        """
        self._ask = ask
        self._start = start
        self._began_us: int | None = None
        self._due_us = 0
        """The time at which `ask` is called next. While a call is running, the time at which it
        began.
        """
        self._is_asking = False
        self._answers: deque[Intent | KubernetesError] = deque()
        """The results of `ask` that are not handled yet. The asking thread appends them."""
        self._intent: Intent | None = None
        self._failures = 0
        self._problem = "it does not answer"

    def update(self, now_us: int, wake: Callable[[], None]) -> Intent | None:
        """Call `ask` if that is due, and return the latest valid `Intent`, which says whether the
        replica will come back. Returns None while the first answer is awaited; after
        `ANSWER_TIMEOUT_US`, a restart is assumed. `wake` is called after each answer.
        """
        if self._began_us is None:
            self._began_us = self._due_us = now_us
        self._take_answers(now_us)
        if not self._is_asking and now_us >= self._due_us:
            self._is_asking = True
            self._due_us = now_us

            def work() -> None:
                try:
                    self._answers.append(self._ask())
                except KubernetesError as error:
                    self._answers.append(error)
                wake()

            self._start(work)
            self._take_answers(now_us)

        if self._intent is None and now_us - self._began_us >= ANSWER_TIMEOUT_US:
            why = f"no valid answer from the API server: {self._problem}"
            return Intent(leaves=False, why=why)
        return self._intent

    def _take_answers(self, now_us: int) -> None:
        while self._answers:
            answer = self._answers.popleft()
            self._is_asking = False
            if isinstance(answer, Intent):
                self._intent = answer
                self._failures = 0
                self._due_us += ASK_INTERVAL_US
            else:
                self._problem = str(answer)
                place = min(self._failures, len(RETRY_US) - 1)
                self._due_us = now_us + RETRY_US[place]
                self._failures += 1


def stop_intent(on_stop: OnStop, pod: str) -> StopIntent:
    """Creates the `StopIntent` for a value of `--on-stop`: return, leave, or auto, which asks
    Kubernetes.
    """
    if on_stop is not OnStop.AUTO:
        intent = LEAVES if on_stop is OnStop.LEAVE else RETURNS
        return StopIntent(lambda: intent, start=at_once)

    api = KubernetesApi.of_this_pod(timeout_s=TIMEOUT_S)
    place = set_and_ordinal(pod)
    if api is None or place is None:
        return StopIntent(lambda: ask_intent(pod, api))

    watch = StatefulSetWatch(api, place[0])
    start_thread(watch.follow_forever)
    return StopIntent(lambda: ask_intent(pod, api, watch))


def at_once(work: Callable[[], None]) -> None:
    """Run the work in this thread, because it does not block."""
    work()
