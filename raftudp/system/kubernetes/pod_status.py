"""Describes the status of a pod by quoting Kubernetes. Reasons are not interpreted, so unknown
reasons are reported too.
"""

import json
import re
import signal
from collections.abc import Iterator
from contextlib import suppress
from datetime import datetime
from typing import Final

from raftudp.system.kubernetes.api import Object

CONTAINER: Final = "servidor"
RECENT_RESTART_S: Final = 300
"""How long after a container's restart the end of its previous run is still reported."""
MESSAGE_MAXIMUM: Final = 600
"""The largest number of characters that are quoted from a message in a pod's status. The message of
a container that has ended can be its log, so only the end is quoted.
"""
_KILLED: Final = 128 + signal.SIGKILL
_TEXT_ERROR: Final = re.compile(r"  ERROR: (.*(?:\n    .*)*)$")
"""Matches the error at the end of a log that was written with `--log-format text`."""
_SUMMARIES: Final = {None, "ContainersNotReady", "ContainersNotInitialized"}
"""The values of `reason` in a pod's status and conditions that are not quoted, because they add
nothing to the states of the containers. None stands for a missing reason.
"""


def is_running(pod: Object) -> bool:
    """Whether the replica's container runs. If not, it has no data in memory."""
    return any("running" in each.get("state", {}) for each in _replica(pod))


def is_unschedulable(pod: Object) -> bool:
    """Whether the scheduler has found no node for the pod."""
    conditions = pod.get("status", {}).get("conditions", ())
    return any(each.get("reason") == "Unschedulable" for each in conditions)


def has_failed(pod: Object) -> bool:
    """Whether the replica's container had a non-zero exit status when it last terminated."""
    ends = map(_last_end, _replica(pod))
    return any(end.get("exitCode") for end in ends)


def started_ago_s(pod: Object, now_s: float) -> float | None:
    """The seconds since the replica's container started or, if it is not running, since it last
    terminated. None if neither time is known.
    """
    for each in _replica(pod):
        running = each.get("state", {}).get("running", {})
        time = running.get("startedAt") or _last_end(each).get("finishedAt")
        if time:
            return _ago_s(time, now_s)
    return None


def quoted(pod: Object, now_s: float) -> str | None:
    """Describe the problems that Kubernetes reports for a pod. None if the pod runs, is Ready, and
    has not restarted recently.
    """
    return "; ".join(_facts(pod, now_s)) or None


def _facts(pod: Object, now_s: float) -> Iterator[str]:
    status = pod.get("status", {})
    specification = pod.get("spec", {})
    conditions = {each["type"]: each for each in status.get("conditions", ())}
    unmet = {kind for kind, each in conditions.items() if each.get("status") != "True"}
    node = f" on the node {specification['nodeName']}" if "nodeName" in specification else ""

    for each in _replica(pod):
        if error := _last_error(_recent_end(each, now_s)):
            yield f'the replica said "{error}"'

    if "deletionTimestamp" in pod.get("metadata", {}):
        yield f"Terminating{node}"
    elif "Ready" in unmet or not is_running(pod):
        yield f"{status.get('phase', 'Pending')} and not Ready{node}"
    if "Ready" in unmet and "ContainersReady" in conditions.keys() - unmet:
        yield "its containers were ready when the node last reported (see `kubectl get nodes`)"
    for each in (status, *conditions.values()):
        if each.get("reason") not in _SUMMARIES:
            yield _reason(each)

    limits = {
        each["name"]: each.get("resources", {}).get("limits", {})
        for each in specification.get("containers", ())
    }
    unfinished = [each for each in status.get("initContainerStatuses", ()) if not each.get("ready")]
    for each in (*unfinished, *status.get("containerStatuses", ())):
        yield from _container_facts(each, limits.get(each.get("name"), {}), now_s)


def _container_facts(container: Object, limits: Object, now_s: float) -> Iterator[str]:
    name = container.get("name", CONTAINER)
    state = container.get("state", {})
    subject = "the container" if name == CONTAINER else f"the container {name}"
    if "waiting" in state:
        yield f"{subject} waits with {_reason(state['waiting'])}"
    elif "running" in state and name != CONTAINER and not container.get("ready"):
        yield f"{subject} is not ready"

    if end := _recent_end(container, now_s):
        code = end.get("exitCode")
        restarts = container.get("restartCount", 0)
        is_killed = code == _KILLED
        # The end of its log is not the reason, or was quoted first.
        if is_killed or (name == CONTAINER and _last_error(end)):
            end = {**end, "message": ""}
        details = [f"exit status {code}", f"restart count {restarts}"]
        details += [f"{kind} limit {limit}" for kind, limit in limits.items() if is_killed]
        yield f"{subject} last ended with {_reason(end)} ({', '.join(details)})"


def _replica(pod: Object) -> list[Object]:
    containers: list[Object] = pod.get("status", {}).get("containerStatuses", [])
    # The sidecar of a service mesh runs also when the replica can't start.
    return [each for each in containers if each.get("name") == CONTAINER] or containers


def _last_end(container: Object) -> Object:
    ends = (container.get(key, {}).get("terminated") for key in ("state", "lastState"))
    return next(filter(None, ends), {})


def _recent_end(container: Object, now_s: float) -> Object:
    started = container.get("state", {}).get("running", {}).get("startedAt")
    return _last_end(container) if not started or _ago_s(started, now_s) < RECENT_RESTART_S else {}


def _last_error(end: Object) -> str | None:
    """The error message that ends the log of a terminated container. None if the log does not end
    with an error, or the container was killed.
    """
    if end.get("exitCode") == _KILLED:
        return None

    log = end.get("message", "").strip()
    in_text = _TEXT_ERROR.search(log)
    said = None if in_text is None else in_text[1]
    with suppress(ValueError):
        match json.loads(log.rpartition("\n")[2]):
            case {"level": "error", "why": str(text)} | {"level": "error", "message": str(text)}:
                said = text
            case _:
                pass

    if said is None:
        return None
    return " ".join(said.split())[:MESSAGE_MAXIMUM] or None


def _reason(told: Object) -> str:
    words = told.get("message", "").split()
    message = " ".join(words).removesuffix(".")
    # Without the pod's own name, equal reports of several pods can be joined.
    message = re.sub(r" pod=\S+$", "", message)
    if len(message) > MESSAGE_MAXIMUM:
        message = "..." + message[-MESSAGE_MAXIMUM:]

    parts = [part for part in (told.get("reason"), message) if part]
    return ": ".join(parts) or "no reason"


def _ago_s(time: str, now_s: float) -> float:
    return now_s - datetime.fromisoformat(time).timestamp()
