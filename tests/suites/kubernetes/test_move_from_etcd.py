"""The guide for the move from a real etcd in a pod, with both ways to get its data."""

import json
import shutil
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.suites.integration.replicas import free_ports
from tests.suites.kubernetes.cluster import REGISTRY, TAG, TIMEOUT_S
from tests.suites.kubernetes.conftest import image_with, namespace
from tests.suites.kubernetes.release import Release, needs_helm
from tests.suites.kubernetes.user import changed
from tests.suites.manual import block

needs_etcd = pytest.mark.skipif(
    not (shutil.which("etcd") and shutil.which("etcdctl")), reason="etcd is not installed"
)
pytestmark = [pytest.mark.release, pytest.mark.timeout(1200), needs_helm, needs_etcd]
ETCD = f"""
apiVersion: v1
kind: Service
metadata: {{name: etcd}}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{app: etcd}}
  ports: [{{name: client, port: 2379}}, {{name: peer, port: 2380}}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {{name: etcd}}
spec:
  serviceName: etcd
  selector: {{matchLabels: {{app: etcd}}}}
  template:
    metadata: {{labels: {{app: etcd}}}}
    spec:
      containers:
        - name: etcd
          image: {REGISTRY}/etcd:{TAG}
          args:
            - --data-dir=/data/etcd
            - --listen-client-urls=http://0.0.0.0:2379
            - --advertise-client-urls=http://etcd:2379
          resources: {{requests: {{cpu: 30m}}}}
          volumeMounts: [{{name: data, mountPath: /data}}]
  volumeClaimTemplates:
    - metadata: {{name: data}}
      spec: {{accessModes: [ReadWriteOnce], resources: {{requests: {{storage: 1Gi}}}}}}
"""
POST = (
    "import sys, urllib.request as r\n"
    "print(r.urlopen(sys.argv[1], sys.argv[2].encode(), timeout=5).read().decode())"
)
# `moved` and `yes`.
KEY = "bW92ZWQ="
VALUE = "eWVz"


@pytest.fixture
def release(images: None, tmp_path: Path) -> Iterator[Release]:
    """It is not installed yet. Its namespace has an etcd."""
    with image_with("etcd", tmp_path), namespace(made=True) as found:
        found.kubectl("apply", "-f", "-", text=ETCD)
        release = Release(found.namespace, "raftudp")
        release.values += ",replicaCount=1,gateway.enabled=false,etcd.anonymousToken=administrator"
        yield release


def wait_for_answer(release: Release, text: str, call: str, **body: str) -> None:
    """Call the Service `etcd` from a pod, until the answer has this text."""
    words = ("python", "-c", POST, f"http://etcd:2379/v3/kv/{call}", json.dumps(body))
    release.wait_for_output(text, "exec", "deploy/raftudp-shell", "--", *words)


def test_programs_find_their_keys_at_the_same_address(release: Release) -> None:
    """The saved Service selects etcd again."""
    release.follow(block("guides/etcd/move.md", "helm install"))
    wait_for_answer(release, '"revision"', "put", key=KEY, value=VALUE)
    (port,) = free_ports(1, socket.SOCK_STREAM)
    snapshot = block("guides/etcd/move.md", "port-forward")
    # kubectl may have stopped forwarding by itself, if etcdctl has reset the connection.
    changes = {"23790": str(port), "30s": f"{TIMEOUT_S:.0f}s", "kill $!": "kill $! || true"}
    release.follow(changed(snapshot, changes))
    release.follow(block("guides/etcd/move.md", "raftudp restore - <"))
    assert release.shell("get moved")[0]["value"] == "yes"

    # The run for another member fails, and leaves a pod with that member's claim.
    read_file = block("guides/etcd/move.md", "etcd-files")
    no_volume = {"data-etcd-0": "data-etcd-1", "files --timeout=5m": "files --timeout=1s"}
    assert "timed out" in release.follow(changed(read_file, no_volume), check=False)

    told = release.follow(read_file)
    in_pod, copied = (line.split()[:2] for line in told.splitlines()[-3:-1])
    assert "1 key" in told and in_pod == copied

    release.follow(block("guides/etcd/move.md", "kubectl patch service"))
    wait_for_answer(release, VALUE, "range", key=KEY)
    release.follow(block("guides/etcd/move.md", "kubectl replace"))
    assert release.kubectl("get", "service", "etcd", "-o=jsonpath={.spec.selector.app}") == "etcd"
