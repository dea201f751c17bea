"""A Kubernetes on a store that the test chooses: a whole one with pods, or only its API server."""

import json
import os
import re
import secrets
import signal
import ssl
import subprocess
from abc import ABC, abstractmethod
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from http.client import HTTPException, HTTPSConnection
from pathlib import Path
from typing import Any

from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from tests.suites.integration.etcd.servers import program, running, tcp_ports
from tests.suites.integration.http_gateway.callers import TIMEOUT_S
from tests.suites.integration.replicas import ROOT, until_timeout
from tests.suites.integration.up_process import wait_until_gone
from tests.suites.manual import block

SCRIPTS = Path(os.environ.get("RAFTUDP_TEST_KUBE", ROOT.parent / "shared" / "kube"))
"""The folder of `up-current` and `down-current`, which start and stop a whole Kubernetes."""
START_S = 180
COMPLAINT = r'[EWF]\d{4} .*(etcdserver|mvcc|compact|cacher|watcher\.go)|.*"logger":"etcd-client"'
ON_LOOPBACK = ("--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none")
"""Options for an API server. The reconciler would refuse this address."""
CONTENT_TYPES = {"PATCH": "application/merge-patch+json"}
RESTORE_OLDER = block("guides/etcd/kubernetes-store.md", "raftudp restore").text


class Refused(Exception):
    """The API server has answered with an error."""

    def __init__(self, status: int, text: str) -> None:
        super().__init__(status, text)
        self.status = status


FAILURES = (OSError, HTTPException, json.JSONDecodeError, Refused)
"""What a request can raise during a fault."""


class Api:
    """One connection to the API server, for one thread."""

    def __init__(self, address: str, token: str) -> None:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE  # it signs its own
        self._connection = HTTPSConnection(address, timeout=2 * TIMEOUT_S, context=context)
        self._token = token

    def __call__(self, method: str, path: str, body: object = None) -> Any:
        return json.loads(self.text(method, path, body))

    def text(self, method: str, path: str, body: object = None) -> str:
        return self._request(method, path, body).read().decode()

    def events(self, path: str) -> Iterator[Any]:
        """The events of a watch, until the API server ends it."""
        return map(json.loads, self._request("GET", path, None))

    def _request(self, method: str, path: str, body: object) -> Any:
        headers = {
            "Authorization": f"Bearer {self._token}",
            "Content-Type": CONTENT_TYPES.get(method, "application/json"),
        }
        self._connection.request(method, path, None if body is None else json.dumps(body), headers)
        response = self._connection.getresponse()
        if response.status >= 400:
            raise Refused(response.status, response.read().decode())
        return response

    def close(self) -> None:
        self._connection.close()


class Kubernetes(ABC):
    """Its other programs and its pods keep running while the API server is stopped."""

    has_pods: bool
    log_file: Path
    """Of the API server."""
    _address: str
    _token: str

    @abstractmethod
    def start(self, store: str, options: Sequence[str] = ()) -> None:
        """Start all that does not run, and wait until it is ready. `store` is the value of
        `--etcd-servers`, and `options` are further ones for the API server.
        """

    @abstractmethod
    def stop_api_server(self) -> None: ...

    @abstractmethod
    def end(self) -> None: ...

    def connect(self) -> closing[Api]:
        return closing(Api(self._address, self._token))

    def __call__(self, method: str, path: str, body: object = None) -> Any:
        with self.connect() as api:
            return api(method, path, body)

    def kubeconfig(self) -> str:
        """The configuration for a program that uses this API server."""
        cluster = {"server": f"https://{self._address}", "insecure-skip-tls-verify": True}
        return json.dumps(
            {
                "clusters": [{"name": "test", "cluster": cluster}],
                "users": [{"name": "test", "user": {"token": self._token}}],
                "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
                "current-context": "test",
            }
        )

    def metric(self, name: str, **labels: str) -> float:
        """The sum of the API server's samples with these labels."""
        with self.connect() as api:
            text = api.text("GET", "/metrics")
        samples = re.findall(rf"^{name}({{.*}})? (\S+)$", text, re.MULTILINE)
        wanted = [f'{label}="{value}"' for label, value in labels.items()]
        return sum(float(value) for has, value in samples if all(one in has for one in wanted))

    def complaints(self) -> list[str]:
        """The warnings and errors in the API server's log that are about its store."""
        lines = self.log_file.read_text(errors="replace").splitlines()
        return [line for line in lines if re.match(COMPLAINT, line)]

    def is_ready(self) -> bool:
        try:
            with self.connect() as api:
                return api.text("GET", "/readyz") == "ok"
        except OSError, Refused:
            return False


class WholeKubernetes(Kubernetes):
    """The one that the scripts start. A machine can run only one."""

    has_pods = True

    def __init__(self) -> None:
        self._is_ours = True

    def start(self, store: str, options: Sequence[str] = ()) -> None:
        settings = {"KUBE_STORE": store, "KUBE_STORE_OPTIONS": " ".join(options)}
        command = [SCRIPTS / "up-current"]
        environment = {**os.environ, **settings}
        try:
            printed = subprocess.check_output(command, env=environment, text=True)
        except subprocess.CalledProcessError as error:
            # A kubelet that starts before its containerd is ready ends. Only it is started again.
            print(error)
            printed = subprocess.check_output(command, env=environment, text=True)
        kubeconfig = Path(re.findall(r"KUBECONFIG=(\S+)", printed)[0])
        (self._address,) = re.findall(r'server: "https://(.+?)"', kubeconfig.read_text())
        (self._token,) = re.findall(r'token: "(.+?)"', kubeconfig.read_text())
        self.log_file = kubeconfig.parent / "logs" / "kube-apiserver.log"
        self._pid = int((kubeconfig.parent / "run" / "kube-apiserver.pid").read_text())
        self._is_ours = f"={store}\0" in Path(f"/proc/{self._pid}/cmdline").read_text()
        assert self._is_ours, f"Another Kubernetes is running. Stop it: {SCRIPTS}/down-current"

    def stop_api_server(self) -> None:
        os.kill(self._pid, signal.SIGKILL)  # after SIGTERM, it would wait a minute for its watchers
        assert not wait_until_gone([self._pid])

    def end(self) -> None:
        if self._is_ours:
            subprocess.run([SCRIPTS / "down-current"], check=True)


class ApiServerAlone(Kubernetes):
    """`kube-apiserver` from the PATH. It stores objects, and nothing acts on them."""

    has_pods = False

    def __init__(self, directory: Path) -> None:
        directory.mkdir(exist_ok=True)
        (port,) = tcp_ports(1)
        self._address = f"127.0.0.1:{port}"
        self._token = secrets.token_hex()
        self.log_file = directory / "kube-apiserver.log"
        key = directory / "service-accounts.key"
        tokens = directory / "tokens.csv"
        form = Encoding.PEM, PrivateFormat.TraditionalOpenSSL, NoEncryption()
        key.write_bytes(ec.generate_private_key(ec.SECP256R1()).private_bytes(*form))
        tokens.write_text(f"{self._token},admin,admin,system:masters\n")
        self._command = [
            *(program("kube-apiserver"), "--bind-address=127.0.0.1", f"--secure-port={port}"),
            "--advertise-address=192.0.2.1",  # only stored; a loopback address is refused
            *(f"--cert-dir={directory / 'api-server'}", f"--token-auth-file={tokens}"),
            *(f"--service-account-key-file={key}", f"--service-account-signing-key-file={key}"),
            "--service-account-issuer=https://kubernetes.default.svc",
            *("--service-cluster-ip-range=10.96.0.0/16", "--authorization-mode=RBAC", "--v=1"),
        ]
        self._running = ExitStack()

    def start(self, store: str, options: Sequence[str] = ()) -> None:
        self.log_file.unlink(missing_ok=True)
        command = [*self._command, f"--etcd-servers={store}", *options]
        self.process = self._running.enter_context(running(command, self.log_file))
        for _ in until_timeout(0.25, START_S):
            assert self.process.poll() is None, "the API server has ended"
            if self.is_ready():
                return
        raise AssertionError("the API server is not ready")

    def stop_api_server(self) -> None:
        self.process.kill()
        self._running.close()

    def end(self) -> None:
        self._running.close()


@contextmanager
def any_kubernetes(directory: Path) -> Iterator[Kubernetes]:
    """The best one that this machine has. It is not started yet."""
    has_scripts = (SCRIPTS / "up-current").exists()
    kubernetes = WholeKubernetes() if has_scripts else ApiServerAlone(directory)
    try:
        yield kubernetes
    except Exception:
        if hasattr(kubernetes, "log_file") and kubernetes.log_file.exists():
            print(kubernetes.log_file.read_text(errors="replace")[-4_000:])
        raise
    finally:
        kubernetes.end()
