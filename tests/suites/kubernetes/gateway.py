"""Requests to a gateway with `curl`, through `kubectl port-forward`."""

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from typing import NamedTuple

from tests.suites.kubernetes.cluster import TIMEOUT_S, Cluster, run


class Gateway(NamedTuple):
    """An address on this machine, and the token for it."""

    address: str
    token: str

    def command(self, path: str, *options: str) -> list[str]:
        """The command that requests a path below /v1."""
        header = f"Authorization: Bearer {self.token}"
        url = f"http://{self.address}/v1/{path}"
        return ["curl", "--silent", "--show-error", "--header", header, *options, url]

    def curl(self, path: str, *options: str) -> str:
        """The body of the answer."""
        return run(*self.command(path, *options))

    def status(self, path: str, *options: str) -> int:
        """The status code of the answer."""
        return int(self.curl(path, *options, "-o", "/dev/null", "--write-out", "%{http_code}"))


@contextmanager
def forwarded(cluster: Cluster, name: str = "raftudp") -> Iterator[Gateway]:
    """The Service NAME-http on a free port, with the administrator's token."""
    cluster.kubectl("rollout", "status", f"deploy/{name}-http", f"--timeout={TIMEOUT_S:.0f}s")
    field = "--template={{.data.token | base64decode}}"
    token = cluster.kubectl("get", "secret", f"{name}-admin-token", field)
    words = ["kubectl", "-n", cluster.namespace, "port-forward", f"service/{name}-http", ":8080"]
    with subprocess.Popen(words, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout is not None
            address = process.stdout.readline().removeprefix("Forwarding from ").split()[0]
            yield Gateway(address, token)
        finally:
            process.kill()
