"""Why the pods of replicas do not run, and which of them prevent a rollout."""

from typing import Any

import pytest

from raftudp.system.kubernetes.api import KubernetesApi
from raftudp.system.kubernetes.pod_status import RECENT_RESTART_S, is_running, quoted
from raftudp.system.kubernetes.replica_pods import remove_stuck, stuck_pods, without_pods
from raftudp.system.kubernetes.stuck_pods import replace_stuck_pods
from tests.system.kubernetes.api_server import ApiServer

SET = "/apis/apps/v1/namespaces/here/statefulsets/ss"
PODS = "/api/v1/namespaces/here/pods/"
NO_IMAGE = {"state": {"waiting": {"reason": "ImagePullBackOff"}}, "image": "r/servidor:wrong"}
CRASHED = {"terminated": {"exitCode": 137, "reason": "OOMKilled"}}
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
def server(server: ApiServer) -> ApiServer:
    """A StatefulSet with a new revision."""
    status = {"observedGeneration": 2, "updateRevision": "new"}
    server.put(SET, {"metadata": {"generation": 2}, "status": status})
    return server


NO_NODE = {"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": "full"}
DEAD_NODE = [{"type": "Ready", "status": "False"}, {"type": "ContainersReady", "status": "True"}]


@pytest.mark.parametrize(
    ("status", "text"),
    [
        ({"containerStatuses": [{"state": {"waiting": NO_SECRET}}]}, "Error: no such secret"),
        ({"containerStatuses": [CRASHES]}, "OOMKilled (exit status 137"),
        ({"initContainerStatuses": [{"name": "a", **NO_IMAGE}]}, "a waits with ImagePullBackOff"),
        ({"reason": "Unheard", "message": "of\nso far."}, "Unheard: of so far"),
        ({"conditions": [NO_NODE]}, "Unschedulable: full"),
        ({"conditions": DEAD_NODE, "containerStatuses": [RUNS]}, "kubectl get nodes"),
    ],
)
def test_reasons_and_messages_are_quoted(status: dict[str, Any], text: str) -> None:
    assert text in (quoted({"status": status}, 0) or "")


@pytest.mark.parametrize(
    "line", ['{"level": "error", "why": "No space left"}', "12:00:00  ERROR: No space\n    left"]
)
def test_the_last_error_of_a_replica_comes_first(line: str) -> None:
    ended = {"exitCode": 1, "reason": "Error", "message": f'the rest of a cut line"}}\n{line}\n'}
    text = quoted(pod(CRASHES | {"lastState": {"terminated": ended}}), 0)
    assert text is not None
    assert text.startswith('the replica said "No space left"') and "cut line" not in text


def test_a_restart_is_quoted_while_it_is_recent() -> None:
    restarted = pod({**CRASHES, "state": {"running": {"startedAt": "1970-01-01T00:00:00Z"}}})
    assert "OOMKilled" in (quoted(restarted, 1) or "")
    assert quoted(restarted, RECENT_RESTART_S) is None


def test_missing_and_ending_pods_are_reported_and_not_deleted(server: ApiServer) -> None:
    server.put(PODS + "ss-1", {**pod(CRASHES), "metadata": {"deletionTimestamp": "now"}})
    names = ["ss-0", "ss-1", "ss-2"]
    assert list(stuck_pods(server.api(), "here", names)) == ["ss-0", "ss-1"]
    assert stuck_pods(server.api(), "here", names)["ss-1"].is_ending
    assert remove_stuck(server.api(), "here", names) == []


def test_pods_that_prevent_a_rollout_are_deleted(server: ApiServer) -> None:
    """Those of an older revision that do not run."""
    server.put(PODS + "ss-0", pod(NO_IMAGE))
    server.put(PODS + "ss-1", pod(CRASHES))
    server.put(PODS + "ss-2", pod(NO_IMAGE, "new"))
    server.put(PODS + "ss-3", pod(RUNS))
    names = [f"ss-{ordinal}" for ordinal in range(5)]
    assert remove_stuck(server.api(), "here", names) == ["ss-0", "ss-1"]
    assert server.objects.keys() == {SET, PODS + "ss-2", PODS + "ss-3"}


@pytest.mark.parametrize(
    ("change", "lacks_node"),
    [
        ({}, True),
        ({"containers": [{"name": "servidor", "image": "new"}]}, True),
        ({"containers": [{"name": "servidor", "resources": {"requests": {"cpu": "1"}}}]}, False),
        ({"nodeSelector": {"disk": "fast"}}, False),
        ({"affinity": {"podAntiAffinity": {}}}, False),
        ({"tolerations": [{"key": "dedicated"}]}, False),
    ],
)
def test_a_new_pod_can_find_a_node_only_with_other_demands(
    server: ApiServer, change: dict[str, Any], lacks_node: bool
) -> None:
    """The toleration and the sidecar of the old pod do not come from its StatefulSet."""
    template = {"spec": {"containers": [{"name": "servidor"}]} | change}
    server.put(SET, server.objects[SET] | {"spec": {"template": template}})
    specification = {
        "containers": [{"name": "servidor"}, {"name": "istio-proxy"}],
        "tolerations": [{"key": "node.kubernetes.io/not-ready"}],
    }
    unscheduled = {"spec": specification, "status": {"conditions": [NO_NODE]}}
    server.put(PODS + "ss-0", pod(NO_IMAGE) | unscheduled)
    server.put(PODS + "ss-1", pod(NO_IMAGE) | {"spec": specification})

    stuck = stuck_pods(server.api(), "here", ["ss-0", "ss-1"])

    assert stuck["ss-0"].lacks_node == lacks_node
    assert not stuck["ss-1"].lacks_node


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
    assert not is_running({"status": {"containerStatuses": both}})


def test_names_beyond_the_stateful_set_have_no_pods(server: ApiServer) -> None:
    """Not one that Kubernetes will create again, and not one that is still ending."""
    server.put(SET, {"metadata": {}, "spec": {"replicas": 3}})
    server.put(PODS + "ss-3", pod(RUNS))
    assert without_pods(server.api(), "here", ["ss-2", "ss-3", "ss-4", "other"]) == ["ss-4"]
