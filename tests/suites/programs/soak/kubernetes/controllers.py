"""Two controller managers with leader election, and the Deployment that they roll out."""

import secrets
import threading
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress

from tests.suites.integration.etcd.servers import program, running
from tests.suites.programs.kubernetes import FAILURES, Kubernetes
from tests.suites.programs.soak.report import Report, eventually
from tests.suites.programs.workloads import DEPLOYMENTS, PODS, Deployment

LEASE = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/kube-controller-manager"
REPLICAS = 3
ROLLOUTS = "Kubernetes: rollouts"


class ControllerManager:
    """It ends when it loses its leadership."""

    def __init__(self, server: Kubernetes, options: Sequence[str]) -> None:
        self._options = options
        self.log_file = server.log_file.with_name("kube-controller-manager.log")
        self.log_file.touch()
        self.log_file.with_name("kubeconfig").write_text(server.kubeconfig())
        self._stack = ExitStack()

    def start(self) -> None:
        self.stop()
        self._log_start = self.log_file.stat().st_size
        command = [program("kube-controller-manager"), "--kubeconfig=kubeconfig", "--leader-elect"]
        command += [
            "--bind-address=127.0.0.1",
            "--secure-port=0",
            "--flex-volume-plugin-dir=plugins",
            *self._options,
        ]
        self.process = self._stack.enter_context(running(command, self.log_file))

    def stop(self) -> None:
        self._stack.close()

    def has_led(self) -> bool:
        return (
            b"successfully acquired lease" in self.log_file.read_bytes()[self._log_start :].lower()
        )


class Controllers:
    """Each controller manager uses one API server, as with kubeadm."""

    def __init__(
        self, report: Report, servers: Sequence[Kubernetes], options: Sequence[str]
    ) -> None:
        self._report = report
        self._server = servers[0]
        self._managers = [ControllerManager(server, options) for server in servers]
        self._is_outage = False
        self._mutex = threading.Lock()

    @contextmanager
    def running(self) -> Iterator[None]:
        with ExitStack() as stack:
            for manager in self._managers:
                stack.callback(manager.stop)
                manager.start()
            Deployment(self._server, "rolling", REPLICAS)
            yield

    def restart_ended(self) -> None:
        with self._mutex:
            for manager in self._managers:
                if manager.process.poll() is None:
                    continue
                if manager.has_led() and not self._is_outage:
                    self._report.violation(f"a controller lost its leadership: {manager.log_file}")
                self._report.event("restart controller manager", manager.log_file.parent.name)
                manager.start()

    def kill_leader(self) -> None:
        with self._mutex:
            for manager in filter(ControllerManager.has_led, self._managers):
                manager.process.kill()
                manager.start()
        self._wait_for_renewals()

    @contextmanager
    def outage(self) -> Iterator[None]:
        """The leadership may be lost from now on, until it is renewed after the block."""
        if self._is_outage:
            yield
            return
        self._is_outage = True
        yield
        self._wait_for_renewals()
        self.restart_ended()
        self._is_outage = False

    def _wait_for_renewals(self) -> None:
        times = set()

        def is_renewed() -> bool:
            with suppress(*FAILURES):
                times.add(self._server("GET", LEASE)["spec"]["renewTime"])
            return len(times) > 2  # the first renewal can be a late one of a leader that gave up

        eventually("a controller manager renews its leadership", is_renewed)

    def roll(self) -> None:
        """Mark new pods as ready, in place of a kubelet. After a rollout, begin the next one."""
        with suppress(*FAILURES), self._server.connect() as api:
            ready = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}
            for pod in api("GET", f"{PODS}?fieldSelector=status.phase=Pending")["items"]:
                api("PATCH", f"{PODS}/{pod['metadata']['name']}/status", {"status": ready})
            found = api("GET", f"{DEPLOYMENTS}/rolling")
            complete = dict.fromkeys(["replicas", "updatedReplicas", "readyReplicas"], REPLICAS)
            complete["observedGeneration"] = found["metadata"]["generation"]
            if complete.items() <= found["status"].items():
                template = {"metadata": {"annotations": {"rollout": secrets.token_hex(8)}}}
                api("PATCH", f"{DEPLOYMENTS}/rolling", {"spec": {"template": template}})
                self._report.count(ROLLOUTS)
