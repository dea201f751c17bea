"""A cluster that Helm manages."""

import shutil
import subprocess
from pathlib import Path

import pytest

from tests.suites.kubernetes import everyday_programs
from tests.suites.kubernetes.cluster import TIMEOUT_S, Cluster, run
from tests.suites.manual import CodeBlock

needs_helm = pytest.mark.skipif(shutil.which("helm") is None, reason="helm is not installed")
WAIT = ("--wait", f"--timeout={TIMEOUT_S:.0f}s")


def without_volumes(installation: CodeBlock) -> str:
    """The manual's commands, changed so that the data is only in memory."""
    return installation.commands.replace("persistence.enabled=true", "persistence.enabled=false")


class Release(Cluster):
    """A release of the chart. Commands run in its first replica."""

    def __init__(self, namespace: str, release: str) -> None:
        super().__init__(namespace)
        self.release = release
        self.name = release if "raftudp" in release else f"{release}-raftudp"
        self.client = f"{self.name}-0"
        self.service = f"{self.name}-replicas"
        self.label = f"app={self.name}"

    def names(self) -> dict[str, str]:
        return {
            r"(helm \w+ |instance=)raftudp": rf"\1{self.release}",
            r"(deploy/|statefulset[ /]|app=)raftudp": rf"\1{self.name}",
            r"([ /]|raft-)raftudp(?=-(?!shell))": rf"\1{self.name}",
        }

    def install(self, *options: str, storage: str = "persistence.enabled=false") -> str:
        """Install it, and return the notes. `values` and `options` can replace `storage`."""
        told = self._helm("install", self.chart, "--set", storage, "--set", self.values, *options)
        return told.partition("NOTES:\n")[2]

    def upgrade(self, *options: str) -> None:
        """Change some values, and keep the others."""
        self._helm("upgrade", self.chart, "--reset-then-reuse-values", *options)

    def uninstall(self) -> None:
        """Remove it, and wait until the replicas are gone."""
        self._helm("uninstall")
        self.wait_for("no replicas", self.pods, lambda pods: not pods)

    def wait_for_rollout(self, count: int = 3) -> None:
        """Wait until there are so many replicas, and all are up to date and vote."""
        self.kubectl("rollout", "status", f"sts/{self.name}", f"--timeout={TIMEOUT_S:.0f}s")
        self.ready_pods(count)
        self.wait_for_voters(*self.replicas(count))

    def wait_for_version(self, version: str) -> None:
        """Wait for the end of a rollout. Then all replicas must run this version."""
        self.wait_for_rollout()
        for line in self.wait_for_voters(*self.replicas()).values():
            assert line["version"].startswith(version)
        self.wait_for_ready_count(3)

    def key(self) -> str:
        """The text of the cluster key."""
        field = "--template={{.data.key | base64decode}}"
        return self.kubectl("get", "secret", f"{self.name}-key", field)

    def start_programs(self, pod: str, *, reads: int = 0) -> subprocess.Popen[str]:
        """Run `everyday_programs` in a pod, with that pod's key and list of servers."""
        field = "--template={{.data.token | base64decode}}"
        token = self.kubectl("get", "secret", f"{self.name}-admin-token", field)
        # With a name, the time of each lookup would count as a pause of the gateway.
        address = self.kubectl("get", f"service/{self.name}-http", "-o=jsonpath={.spec.clusterIP}")
        source = Path(everyday_programs.__file__).read_text()
        python = ("python", "-c", source, f"http://{address}:8080", token, str(reads))
        return subprocess.Popen(
            ["kubectl", "-n", self.namespace, "exec", "-qi", pod, "--", *python],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )

    def _helm(self, verb: str, *words: str) -> str:
        return run("helm", verb, "--namespace", self.namespace, self.release, *words)
