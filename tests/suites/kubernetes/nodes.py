"""The nodes of the cluster, and the processes of those that run on this machine."""

import json
import os
import signal
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from tests.suites.kubernetes.cluster import Cluster


def ready_nodes(cluster: Cluster) -> set[str]:
    """The nodes on which ordinary pods can start."""
    items = json.loads(cluster.kubectl("get", "nodes", "-o", "json"))["items"]
    return {
        item["metadata"]["name"]
        for item in items
        if all(t["effect"] == "PreferNoSchedule" for t in item["spec"].get("taints", ()))
    }


def nodes_of(cluster: Cluster, *pods: str) -> dict[str, str]:
    """The node of each pod, by the pod's name."""
    column = "jsonpath={.spec.nodeName}"
    return {pod: cluster.kubectl("get", "pod", pod, "-o", column) for pod in pods}


def need_processes(cluster: Cluster, pod: str) -> list[int]:
    """The processes of a pod's container. The test is skipped if it can't signal them.

    Every container runtime puts the container's ID into the name of its control group.
    """
    if os.geteuid():
        pytest.skip("only root can do this to a node")
    column = "jsonpath={.status.containerStatuses[0].containerID}"
    container = cluster.kubectl("get", "pod", pod, "-o", column).partition("://")[2]
    assert container, f"{pod} has no container"
    found = [pid for pid in _processes() if container in _text(pid, "cgroup")]
    if not found:
        pytest.skip("the cluster's nodes do not run on this machine")
    return found


@contextmanager
def lost(cluster: Cluster, pod: str) -> Iterator[str]:
    """Kill the pod's container and suspend the kubelet of its node, whose name is returned.

    For the cluster the node is lost: nothing there runs, and it does not report. Afterwards the
    kubelet continues, as after a restart of the machine.
    """
    containers = need_processes(cluster, pod)
    node = nodes_of(cluster, pod)[pod]
    kubelet = next((pid for pid in _processes() if _is_kubelet(pid, node)), None)
    if kubelet is None:
        pytest.skip(f"no kubelet on this machine has the name of the node {node}")
    os.kill(kubelet, signal.SIGSTOP)
    try:
        for pid in containers:
            with suppress(ProcessLookupError):  # it ended with another one
                os.kill(pid, signal.SIGKILL)
        yield node
    finally:
        os.kill(kubelet, signal.SIGCONT)


def _is_kubelet(pid: int, node: str) -> bool:
    """Whether a process is the node's kubelet.

    Its options have the name, as in `--hostname-override=NODE` or `--provider-id=kind://.../NODE`.
    """
    program, *options = _text(pid, "cmdline").split("\0")
    return Path(program).name == "kubelet" and any(
        option.endswith((f"={node}", f"/{node}")) for option in options
    )


def _processes() -> list[int]:
    return [int(path.name) for path in Path("/proc").iterdir() if path.name.isdigit()]


def _text(pid: int, name: str) -> str:
    """A file about a process. Empty if the process has ended."""
    try:
        return Path(f"/proc/{pid}/{name}").read_text()
    except FileNotFoundError, ProcessLookupError:
        return ""
