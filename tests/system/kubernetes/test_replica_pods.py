"""Why the pods of replicas do not run, and which of them prevent a rollout."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from raftudp.system.kubernetes.api import KubernetesApi
from raftudp.system.kubernetes.replica_pods import pod_state, remove_stuck, without_pods
from raftudp.system.kubernetes.stuck_pods import replace_stuck_pods
from tests.system.kubernetes.api_server import ApiServer, running_api_server

SET = "/apis/apps/v1/namespaces/here/statefulsets/ss"
PODS = "/api/v1/namespaces/here/pods/"
NO_IMAGE = {"state": {"waiting": {"reason": "ImagePullBackOff"}}, "image": "r/servidor:wrong"}
CRASHED = {"terminated": {"exitCode": 2}}
CRASHES = {"state": {"waiting": {"reason": "CrashLoopBackOff"}}, "lastState": CRASHED}
NO_SECRET = {"reason": "CreateContainerConfigError", "message": "no such secret"}
RUNS = {"state": {"running": {}}}


def pod(container: dict[str, Any], revision: str = "old") -> dict[str, Any]:
    """A pod, as the API server returns it."""
    labels = {"controller-revision-hash": revision}
    return {
        "metadata": {"uid": "u", "labels": labels},
        "status": {"containerStatuses": [container]},
    }


@pytest.fixture
def server(tmp_path: Path) -> Iterator[ApiServer]:
    """A StatefulSet with a new revision."""
    with running_api_server(tmp_path) as server:
        status = {"observedGeneration": 2, "updateRevision": "new"}
        server.put(SET, {"metadata": {"generation": 2}, "status": status})
        yield server


@pytest.mark.parametrize(
    ("container", "is_running", "why"),
    [
        (RUNS, True, ""),
        (NO_IMAGE, False, "can't start: its image r/servidor:wrong can't be pulled"),
        ({"state": {"waiting": NO_SECRET}}, False, "can't start: no such secret"),
        (CRASHES, False, "ends again and again, with exit status 2"),
        ({"state": {"waiting": {"reason": "ContainerCreating"}}}, False, "has not started yet"),
    ],
)
def test_a_pod_tells_why_it_does_not_run(
    container: dict[str, Any], is_running: bool, why: str
) -> None:
    """In words that continue a sentence after its name."""
    state = pod_state(pod(container))
    assert (state.is_running, state.why) == (is_running, why)


def test_a_pod_without_a_node_tells_why() -> None:
    """It has no container yet."""
    condition = {"type": "PodScheduled", "status": "False", "message": "no node fits"}
    assert pod_state({"status": {"conditions": [condition]}}).why == "has no node yet: no node fits"


def test_pods_that_prevent_a_rollout_are_deleted(server: ApiServer) -> None:
    """Those of an older revision that do not run."""
    server.put(PODS + "ss-0", pod(NO_IMAGE))
    server.put(PODS + "ss-1", pod(CRASHES))
    server.put(PODS + "ss-2", pod(NO_IMAGE, "new"))
    server.put(PODS + "ss-3", pod(RUNS))
    names = [f"ss-{ordinal}" for ordinal in range(5)]
    assert remove_stuck(server.api(), "here", names) == ["ss-0", "ss-1"]
    assert server.objects.keys() == {SET, PODS + "ss-2", PODS + "ss-3"}


def test_init_deletes_pods_only_where_it_may(
    server: ApiServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    """In the namespace of the marker's ConfigMap. It continues if the API server refuses."""
    monkeypatch.setattr(KubernetesApi, "of_this_pod", server.api)
    server.put(PODS + "ss-0", pod(NO_IMAGE))
    assert not replace_stuck_pods("a/file")(["ss-0"])
    replace = replace_stuck_pods("configmap:here/marker")
    server.answer = (403, b"")
    assert not replace(["ss-0"])
    server.answer = None
    assert replace(["ss-0"]) == ["ss-0"]


def test_a_pod_that_starts_meanwhile_is_kept(server: ApiServer) -> None:
    """Its data would be lost."""
    server.put(PODS + "ss-0", pod(CRASHES))
    server.before_change = lambda: server.put(PODS + "ss-0", pod(RUNS))
    assert remove_stuck(server.api(), "here", ["ss-0"]) == []
    assert PODS + "ss-0" in server.objects


def test_nothing_is_deleted_before_the_new_revision_is_known(server: ApiServer) -> None:
    """Kubernetes has not seen the change of the StatefulSet yet."""
    server.put(SET, {**server.objects[SET], "metadata": {"generation": 3}})
    server.put(PODS + "ss-0", pod(NO_IMAGE))
    assert remove_stuck(server.api(), "here", ["ss-0"]) == []


def test_a_sidecar_does_not_count_as_the_replica() -> None:
    """It runs although the replica can't start."""
    both = [{"name": "istio-proxy", **RUNS}, {"name": "servidor", **CRASHES}]
    assert not pod_state({"status": {"containerStatuses": both}}).is_running


def test_names_beyond_the_stateful_set_have_no_pods(server: ApiServer) -> None:
    """Not one that Kubernetes will create again, and not one that is still ending."""
    server.put(SET, {"metadata": {}, "spec": {"replicas": 3}})
    server.put(PODS + "ss-3", pod(RUNS))
    assert without_pods(server.api(), "here", ["ss-2", "ss-3", "ss-4", "other"]) == ["ss-4"]
