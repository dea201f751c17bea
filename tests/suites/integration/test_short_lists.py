"""Whether a client's writes go on after an event, if it lists all servers or only some of them.

The cluster has five replicas, and each list begins with its leader. The members have IP addresses,
or names that only the replicas resolve. Before the event, the client has written, and may have
called `status`. A client that fails has never learnt the IP address of a second server.
"""

import shlex
import socket
import sys
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import NamedTuple

import pytest

from raftudp import Client, ClientError
from raftudp.gateways.shared.access.token_file import create_token_file, read_token_file
from tests.suites.integration.backup_commands import on
from tests.suites.integration.cluster_status import wait_for_voters
from tests.suites.integration.commands import raftudp
from tests.suites.integration.http_gateway.callers import Http
from tests.suites.integration.moved_clusters import (
    THREE,
    new_addresses,
    replacements,
    with_same_key,
)
from tests.suites.integration.recipes import Program
from tests.suites.integration.replicas import (
    TIMEOUT_S,
    RealCluster,
    free_ports,
    id_of,
    wait_for_state,
    wait_until,
)

pytestmark = pytest.mark.timeout(300)

TABLE = """
listed | members   | before | killed_leader | stopped_leader | total_loss
5      | addresses | write  | succeeds      | succeeds       | succeeds
5      | addresses | status | succeeds      | succeeds       | succeeds
3      | addresses | write  | succeeds      | succeeds       | succeeds
3      | addresses | status | succeeds      | succeeds       | succeeds
1      | addresses | write  | succeeds      | succeeds       | succeeds
1      | addresses | status | succeeds      | succeeds       | succeeds
5      | names     | write  | succeeds      | succeeds       | succeeds
5      | names     | status | succeeds      | succeeds       | succeeds
3      | names     | write  | succeeds      | succeeds       | succeeds
3      | names     | status | succeeds      | succeeds       | succeeds
1      | names     | write  | fails         | fails          | succeeds
1      | names     | status | succeeds      | succeeds       | succeeds
"""
HEADING, *ROWS = [line.replace("|", " ").split() for line in TABLE.strip().splitlines()]

FIVE = ("ss-0", "ss-1", "ss-2", "ss-3", "ss-4")
PRIVATE_NAME = "localhost"
"""The host name of the members. The clients of these tests can't resolve it."""
FAILING_S = 3
"""The timeout of a write that must fail. An election ends within it."""


class Servers(NamedTuple):
    cluster: RealCluster
    """After its creation, its `addresses` are IP addresses, as in an administrator's list."""
    members: str
    """The value of `--servers` for the replicas."""


@contextmanager
def running(directory: Path, names: tuple[str, ...], host: str) -> Iterator[Servers]:
    """A cluster whose members have this host in their addresses."""
    numeric = new_addresses(*names)
    members = {name: at.replace("127.0.0.1", host) for name, at in numeric.items()}
    with RealCluster(directory, members, listen=numeric) as cluster:
        servers = Servers(cluster, cluster.servers)
        cluster.addresses = numeric
        yield servers


def hide_private_name(monkeypatch: pytest.MonkeyPatch) -> None:
    look_up = socket.getaddrinfo

    def look_up_here(host: bytes, *arguments: object, **options: object) -> list:
        if host == PRIVATE_NAME.encode():
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return look_up(host, *arguments, **options)

    monkeypatch.setattr(socket, "getaddrinfo", look_up_here)


def result_of_writes(client: Client, timeout_s: float) -> str:
    try:
        for value in ("first", "second"):
            client.put("after", value, timeout=timeout_s)
    except ClientError as error:
        print(error)
        return "fails"
    return "succeeds"


def expect_total_loss(client: Client) -> None:
    """A client follows a new cluster only if it has been told of the loss."""

    def is_told() -> bool:
        with pytest.raises(ClientError) as refused:
            client.get("before", timeout=FAILING_S)
        return getattr(refused.value, "reason", None) == "total-loss"

    wait_until(is_told)


def back_up(cluster: RealCluster) -> str:
    backup = str(cluster.directory / "backup")
    assert on(cluster, "backup", backup).returncode == 0
    return backup


def restore(cluster: RealCluster, backup: str) -> None:
    lost_id = id_of(cluster)
    done = raftudp(cluster, "restore", "--after-total-loss", lost_id, "--yes", lost_id, backup)
    assert done.returncode == 0, done.stderr


# ---- the events


def killed_leader(servers: Servers, leader: str, _clients: list[Client]) -> None:
    servers.cluster.kill(leader)


def stopped_leader(servers: Servers, leader: str, _clients: list[Client]) -> None:
    servers.cluster.terminate(leader)
    servers.cluster.wait_until_ended(leader)


def total_loss(servers: Servers, _leader: str, clients: list[Client]) -> None:
    """All replicas lose their data, and a backup is restored."""
    cluster, members = servers
    backup = back_up(cluster)
    cluster.kill(*FIVE)
    cluster.start(*FIVE, servers=members)

    for client in clients:
        expect_total_loss(client)
    restore(cluster, backup)


@pytest.mark.parametrize("event", [killed_leader, stopped_leader, total_loss])
@pytest.mark.parametrize("members", ["addresses", "names"])
def test_a_part_of_the_table(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, members: str, event: Callable[..., None]
) -> None:
    """The six cells with these members and this event share a cluster."""
    column = HEADING.index(event.__name__)
    expected = {(int(row[0]), row[2]): row[column] for row in ROWS if row[1] == members}
    host = PRIVATE_NAME if members == "names" else "127.0.0.1"

    with running(tmp_path, FIVE, host) as servers, ExitStack() as stack:
        cluster = servers.cluster
        with cluster.client(timeout=TIMEOUT_S) as administrator:
            wait_for_voters(administrator, *FIVE)
            leader = cluster.leader(administrator)
        names = sorted(FIVE, key=lambda name: name != leader)
        addresses = [cluster.addresses[name] for name in names]
        hide_private_name(monkeypatch)

        clients = []
        for listed, before in expected:
            client = Client(addresses[:listed], key_file=cluster.key_file, timeout=TIMEOUT_S)
            clients.append(stack.enter_context(client))
            client.put("before", "1")
            if before == "status":
                assert sum(bool(report.answer) for report in client.status()) == len(FIVE)

        event(servers, leader, clients)

        timeouts = [FAILING_S if cell == "fails" else TIMEOUT_S for cell in expected.values()]
        with ThreadPoolExecutor(len(clients)) as pool:
            results = pool.map(result_of_writes, clients, timeouts)
        assert dict(zip(expected, results, strict=True)) == expected


# ---- single cases

GATEWAY = f"""
import runpy, socket

def look_up(host, *arguments, look_up=socket.getaddrinfo, **options):
    if host == {PRIVATE_NAME.encode()!r}:
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
    return look_up(host, *arguments, **options)

socket.getaddrinfo = look_up
runpy.run_module("raftudp", run_name="__main__")
"""
"""`raftudp` on a machine that can't resolve the names of the members."""


def test_a_gateway_outlives_its_only_listed_server(tmp_path: Path) -> None:
    token_file = tmp_path / "token"
    create_token_file(token_file)
    (port,) = free_ports(1, socket.SOCK_STREAM)
    http = Http(port, read_token_file(token_file)[0])

    with running(tmp_path, THREE, PRIVATE_NAME) as (cluster, _):
        with cluster.client(timeout=TIMEOUT_S) as administrator:
            leader = cluster.leader(administrator)

        words = [sys.executable, "-c", GATEWAY, "http", "--listen", f"127.0.0.1:{port}"]
        words += ["--servers", cluster.addresses[leader], "--key-file", str(cluster.key_file)]
        words += ["--token-file", str(token_file), "--timeout", str(TIMEOUT_S)]
        with Program(shlex.join(words), tmp_path / "gateway.log") as gateway:
            try:
                wait_until(lambda: gateway.output)
                assert http("PUT /v1/keys/before", "1").status < 300
                assert http("GET /v1/status").body.count(b'"ready"') == len(THREE)

                cluster.kill(leader)

                assert http("PUT /v1/keys/after", "1").status < 300
                wait_until(lambda: http("GET /readyz").status == 200)
            finally:
                gateway.kill()


def test_a_running_client_does_not_follow_a_test_cluster_after_a_total_loss(tmp_path: Path) -> None:
    """The test cluster has the same key, and the former address of a member."""
    with RealCluster(tmp_path, 3) as old, old.client_of("ss-0", timeout=TIMEOUT_S) as client:
        client.put("before", "1")
        backup = back_up(old)

        old.kill(*THREE)
        with pytest.raises(ClientError):  # the client looks for all members
            client.get("before", timeout=1)

        addresses = {"ss-0": old.addresses["ss-0"], **new_addresses("ss-1", "ss-2")}
        with (
            with_same_key(old, {"ss-0": old.addresses["ss-1"]}) as other,
            replacements(old, addresses) as new,
        ):
            wait_for_state(new, "ss-0", "total-loss")
            expect_total_loss(client)
            with pytest.raises(ClientError, match="Total loss"):
                client.put("during", "1", timeout=FAILING_S)

            restore(new, backup)
            assert client.get("before").value == b"1"
            client.put("after", "1")

            with new.client(timeout=TIMEOUT_S) as real, other.client(timeout=TIMEOUT_S) as test:
                assert real.list_names() == [b"after", b"before"]
                assert test.list_names() == []
