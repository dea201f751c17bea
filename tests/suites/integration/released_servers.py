"""The gateways of any release."""

import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from tests.suites.integration.etcd.servers import (
    OPEN,
    accepts,
    administrator_token,
    running,
    tcp_ports,
)
from tests.suites.integration.http_gateway.callers import Http, cluster_options
from tests.suites.integration.released_version import released_source
from tests.suites.integration.replicas import RealCluster, wait_until


@contextmanager
def servers_of(release: str, cluster: RealCluster) -> Iterator[list[Http]]:
    """Callers of both, in this order. The servers listen, but need not be ready."""
    token = administrator_token(cluster)
    ports = tcp_ports(2)
    environment = {"PYTHONPATH": str(released_source(release))}
    with ExitStack() as stack:
        for words, port in zip((["http"], ["etcd", *OPEN]), ports, strict=True):
            command = [sys.executable, "-m", "raftudp", *words, "--listen", f"127.0.0.1:{port}"]
            command += [*cluster_options(cluster), "--token-file", str(cluster.directory / "token")]
            stack.enter_context(running(command, cluster.directory / f"{port}.log", environment))
        wait_until(lambda: all(map(accepts, ports)))
        yield [Http(port, token) for port in ports]
