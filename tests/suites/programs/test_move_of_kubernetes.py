"""The etcd of a running Kubernetes is replaced by raftudp, with the commands of the manual."""

import base64
import json
import os
import re
import shlex
import socket
import ssl
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import pytest

from raftudp import LocalCluster
from tests.gateways.shared.authority import Authority
from tests.suites.integration.etcd.servers import accepts, etcdctl, program, running, tcp_ports
from tests.suites.integration.http_gateway.callers import until
from tests.suites.integration.replicas import clean_environment
from tests.suites.manual import blocks, unchained
from tests.suites.programs.kubernetes import Kubernetes, Refused, any_kubernetes
from tests.suites.programs.workloads import (
    CONFIG_MAPS,
    EVENTS,
    SECRETS,
    Deployment,
    constant_changes,
    eventually,
    new_object,
    pages,
    versions,
)

OBJECTS = int(os.environ.get("RAFTUDP_TEST_OBJECTS", "500"))
KINDS = (CONFIG_MAPS, CONFIG_MAPS, SECRETS, SECRETS, EVENTS)
"""The objects are of these kinds in turn."""
PAGE = max(1, OBJECTS * 3 // 50)
"""So the list of the Events has four pages."""
SAVE, RESTORE, START, API_SERVER = (
    step.text for step in blocks("guides/etcd/move.md", section="Replace the etcd of Kubernetes")
)
CREATE_FILES, SERVE = re.split(r"\n(?=raftudp etcd )", unchained(START))
SHORT_LEASES = (b"/registry/masterleases/", b"/registry/peerserverleases/")
"""These keys expire some seconds after the API server has stopped."""


class Operator:
    """Has the files and the settings that the manual expects, and runs its commands."""

    def __init__(self, directory: Path, cluster: LocalCluster) -> None:
        self._directory = directory
        self.ports = tcp_ports(3)
        """In place of the manual's three machines. etcd has the first."""
        self._authority = Authority(directory, "ca")
        self._certificate, _ = self._authority.issue("server")
        self._client = self._authority.issue("client")
        self._settings = {
            "RAFTUDP_SERVERS": ",".join(map("=".join, cluster.addresses.items())),
            "RAFTUDP_KEY_FILE": str(cluster.key_file),
            "RAFTUDP_MARKER": str(cluster.marker_file),
        }

    def _local(self, commands: str) -> str:
        for number, port in enumerate(self.ports, 1):
            commands = commands.replace(f"10.0.0.{number}:2379", f"127.0.0.1:{port}")
        commands = commands.replace("raftudp ", f"{sys.executable} -m raftudp ")
        return commands.replace("$pki", str(self._directory)).replace("\\\n", "")

    def run(self, commands: str) -> None:
        subprocess.run(
            ["sh", "-ec", self._local(commands)],
            stdin=subprocess.DEVNULL,
            cwd=self._directory,
            env={**clean_environment(), **self._settings},
            check=True,
        )

    def store_options(self) -> tuple[str, list[str]]:
        """The API server's value of `--etcd-servers`, and its other options for the store."""
        _, servers, *others, _ = shlex.split(self._local(API_SERVER))
        return servers.removeprefix("--etcd-servers="), others

    @contextmanager
    def etcd(self) -> Iterator[None]:
        """A real one, which accepts only clients with a certificate."""
        url = f"https://127.0.0.1:{self.ports[0]}"
        peer = f"http://127.0.0.1:{tcp_ports(1)[0]}"
        command = [program("etcd"), "--unsafe-no-fsync", "--initial-cluster", f"default={peer}"]
        command += ["--listen-client-urls", url, "--advertise-client-urls", url]
        command += ["--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer]
        command += ["--cert-file=server.crt", "--key-file=server.key", "--trusted-ca-file=ca.crt"]
        with running([*command, "--client-cert-auth"], self._directory / "etcd.log"):
            until(lambda: accepts(self.ports[0]))
            yield

    @contextmanager
    def server(self, port: int) -> Iterator[None]:
        """`raftudp etcd`. It must neither end by itself nor log an error."""
        command = shlex.split(self._local(SERVE.replace("0.0.0.0:2379", f"127.0.0.1:{port}")))
        log_file = self._directory / f"server-{port}.jsonl"
        with running(command, log_file, self._settings) as process:
            until(lambda: process.poll() is not None or accepts(port))
            assert process.poll() is None
            yield
            assert process.poll() is None
        assert not [
            line for line in log_file.read_text().splitlines() if '"level": "error"' in line
        ]

    def etcdctl(self, *words: str, has_certificate: bool = True) -> Any:
        """Its output, or None if it has failed."""
        own = ("--cert", self._client[0], "--key", self._client[1]) if has_certificate else ()
        options = ("--cacert", self._authority.file, *own, "--write-out=json")
        done = etcdctl(self.ports[0], *options, *words, check=has_certificate)
        return None if done.returncode else json.loads(done.stdout)

    def stored(self) -> tuple[list[Any], int]:
        """All keys with their values, versions, revisions and leases, and the store's revision."""
        found = self.etcdctl("get", "", "--prefix")
        kept = (
            one for one in found["kvs"] if not base64.b64decode(one["key"]).startswith(SHORT_LEASES)
        )
        return list(kept), found["header"]["revision"]

    def renew_certificate(self) -> None:
        """Only write the files, as a program for renewals does. Each server must then use them."""
        old = self._served(self.ports[0])
        self._authority.issue("server")
        new = ssl.PEM_cert_to_DER_cert(self._certificate.read_text())
        assert new != old
        eventually(lambda: all(self._served(port) == new for port in self.ports))

    def _served(self, port: int) -> bytes | None:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(self._authority.file)
        context.load_cert_chain(*self._client)
        tcp = socket.create_connection(("127.0.0.1", port))
        with context.wrap_socket(tcp, server_hostname="127.0.0.1") as tls:
            return tls.getpeercert(binary_form=True)


def create_objects(kubernetes: Kubernetes) -> None:
    """Each has about 2 kB. Every tenth is also changed, so that etcd has a history."""

    def create(numbers: range) -> None:
        with kubernetes.connect() as api:
            for number in numbers:
                path = KINDS[number % len(KINDS)]
                name = f"object-{number}"
                new = new_object(path, name, moved="yes")
                new["metadata"]["annotations"] = {"text": os.urandom(800).hex()}
                api("POST", path, new)
                if number // len(KINDS) % 10 == 0:
                    api("PATCH", f"{path}/{name}", {"metadata": {"annotations": {"again": "yes"}}})

    with ThreadPoolExecutor(4) as threads:
        list(threads.map(create, (range(first, OBJECTS, 4) for first in range(4))))


def versions_of_objects(kubernetes: Kubernetes) -> dict[str, str]:
    return versions(page for path in set(KINDS) for page in pages(kubernetes, path, PAGE, "moved"))


def define_and_use_a_resource(kubernetes: Kubernetes) -> None:
    """For each new kind of resource, the API server opens new connections to its store."""
    schema = {"openAPIV3Schema": {"type": "object"}}
    specification = {
        "group": "example.com",
        "scope": "Cluster",
        "names": {"plural": "things", "kind": "Thing"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
    }
    definition = {"metadata": {"name": "things.example.com"}, "spec": specification}
    kubernetes("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition)
    thing = {"apiVersion": "example.com/v1", "kind": "Thing", "metadata": {"name": "one"}}

    def is_created() -> bool:
        try:
            return bool(kubernetes("POST", "/apis/example.com/v1/things", thing))
        except Refused as error:
            if error.status != 404:
                raise
            return False

    eventually(is_created)


@pytest.mark.release
@pytest.mark.timeout(1_800)
def test_raftudp_replaces_the_etcd_of_a_running_kubernetes(tmp_path: Path) -> None:
    """Every object keeps its `resourceVersion`, and no pod restarts. Then objects change all the
    time, and no watcher misses a change: while each etcd gateway is restarted, each
    replica loses its data, and the certificate is renewed. No repair needs a command.
    """
    with ExitStack() as stack:
        cluster = stack.enter_context(LocalCluster(3, has_disks=True))
        operator = Operator(tmp_path, cluster)
        servers = {port: stack.enter_context(ExitStack()) for port in operator.ports}
        kubernetes = stack.enter_context(any_kubernetes(tmp_path))
        store, options = operator.store_options()
        with operator.etcd():
            kubernetes.start(store.split(",")[0], options)
            deployment = Deployment(kubernetes, "web", 5)
            create_objects(kubernetes)
            containers = deployment.containers()
            before = versions_of_objects(kubernetes)
            assert len(before) == OBJECTS
            kubernetes.stop_api_server()
            operator.run(SAVE)
            keys, revision = operator.stored()

        operator.run(RESTORE)
        operator.run(CREATE_FILES)
        for port, server in servers.items():
            server.enter_context(operator.server(port))
        restored_keys, restored_revision = operator.stored()
        assert restored_keys == keys and restored_revision >= revision
        assert operator.etcdctl("get", "a", has_certificate=False) is None
        kubernetes.start(store, options)
        assert versions_of_objects(kubernetes) == before
        later = kubernetes("POST", CONFIG_MAPS, new_object(CONFIG_MAPS, "later"))
        assert int(later["metadata"]["resourceVersion"]) > revision

        with constant_changes(kubernetes) as wait_for_more_changes:
            for port, server in servers.items():
                server.close()
                server.enter_context(operator.server(port))
                wait_for_more_changes()
            for name in sorted(cluster.names, key=cluster.leader().__ne__):  # the leader first
                events = pages(kubernetes, EVENTS, PAGE, "moved")
                first_page = next(events)
                cluster.wipe(name)
                cluster.wait_until_ready(timeout=120)
                assert len(versions(iter([first_page, *events]))) == OBJECTS // len(KINDS)
                wait_for_more_changes()
            operator.renew_certificate()

        define_and_use_a_resource(kubernetes)
        assert versions_of_objects(kubernetes) == before
        deployment.scale(6)
        assert containers <= deployment.containers()
        assert kubernetes.is_ready()
