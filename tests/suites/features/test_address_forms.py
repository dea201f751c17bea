"""A client finds each replica under any form of its address, and counts it once."""

import errno
import io
import os
import re
import resource
import socket
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, redirect_stderr
from pathlib import Path
from typing import Any

import pytest

from raftudp import Client, ClientError, NoAnswer
from raftudp.client.connection import server_addresses
from raftudp.client.connection.listening import listening, listening_at
from raftudp_shell.running.servers import Servers
from raftudp_shell.shell import Shell
from tests.suites.integration.replicas import (
    EXPIRING_S,
    LONG_S,
    TIMEOUT_S,
    RealCluster,
    free_ports,
    wait_for_state,
)

DNS = {
    "dead-first.test": ["127.0.0.2", "127.0.0.3", "127.0.0.1"],
    "other-name.test": ["127.0.0.1"],
}
NAMES = ["ss-0", "ss-1", "ss-2"]


@pytest.fixture(autouse=True)
def dns(monkeypatch: pytest.MonkeyPatch) -> None:
    """This process resolves the names in `DNS`. A client must not need a second lookup."""
    real = socket.getaddrinfo

    def getaddrinfo(host: str | bytes, *arguments: Any) -> list[Any]:
        return [one for ip in DNS.get(os.fsdecode(host), [host]) for one in real(ip, *arguments)]

    monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)
    monkeypatch.setattr(server_addresses, "LOOK_UP_US", LONG_S * 1_000_000)


def client_at(cluster: RealCluster, *hosts: str) -> Client:
    ports = [address.rpartition(":")[2] for address in cluster.addresses.values()]
    servers = [f"{host}:{port}" for host in hosts for port in ports]
    return Client(servers, key_file=cluster.key_file, timeout=TIMEOUT_S)


def check_status(client: Client, running: list[str]) -> None:
    timeout = TIMEOUT_S if running == NAMES else EXPIRING_S
    reports = client.status(timeout=timeout)
    assert [report.name for report in reports] == NAMES
    assert [report.name for report in reports if report.answer] == running
    why = client.explain(timeout=timeout)
    assert [server.name for server in why.servers] == NAMES
    if running != NAMES:
        assert why.cause == ("member-down" if len(running) == 2 else "members-down"), why
        assert not re.search(r"--listen \S+\.test", why.command or "")


def check_service(client: Client) -> None:
    key = os.urandom(8).hex()
    before = client.put(key, "old").revision
    with client.watch(key, after=before) as changes, client.lock(f"lock-{key}", ttl=LONG_S):
        client.put(key, "new")
        assert next(changes).value == b"new"


def check_outage(client: Client) -> None:
    told = (
        r"only 1 of 3 servers answered \(ss-2\), and 2 are needed. What to do: start ss-0 and ss-1"
    )
    with pytest.raises(ClientError, match=told):
        client.put("a", "1", timeout=EXPIRING_S)
    with pytest.raises(ClientError, match=told), client.watch("a", timeout=EXPIRING_S) as changes:
        next(changes)
    with pytest.raises(ClientError, match=told), client.lock("lock", timeout=EXPIRING_S):
        pass


def check(client: Client, running: list[str]) -> None:
    if len(running) > 1:
        check_service(client)
    else:
        check_outage(client)
    check_status(client, running)


@pytest.mark.parametrize(
    "member_host", ["127.0.0.1", pytest.param("localhost", marks=pytest.mark.thorough)]
)
def test_each_form_of_an_address_works_while_replicas_fail(
    tmp_path: Path, member_host: str
) -> None:
    """New clients join after each failure, and the earlier ones go on."""
    ports = dict(zip(NAMES, free_ports(3), strict=True))
    members = {name: f"{member_host}:{port}" for name, port in ports.items()}
    listen = {name: f"127.0.0.1:{port}" for name, port in ports.items()}
    clients: list[Client] = []
    with RealCluster(tmp_path, members, listen=listen) as cluster, ExitStack() as stack:
        for failing in (None, "ss-0", "ss-1"):
            if failing is not None:
                cluster.kill(failing)
            if len(running := cluster.running()) == 1:
                wait_for_state(cluster, "ss-2", "no-quorum")
            clients += [stack.enter_context(client_at(cluster, at)) for at in ("127.0.0.1", *DNS)]
            with ThreadPoolExecutor(len(clients)) as pool:  # the timeouts then pass together
                list(pool.map(check, clients, [running] * len(clients)))


def test_a_replica_that_is_listed_under_two_names_appears_once(real: RealCluster) -> None:
    with client_at(real, *DNS) as client:
        assert [report.name for report in client.status(timeout=TIMEOUT_S)] == ["ss-0"]


def test_the_shell_lists_a_silent_replica_once_at_its_given_address(tmp_path: Path) -> None:
    """Only the name in `--servers` shows whose address that is, as behind NAT."""
    with RealCluster(tmp_path, 2) as cluster:
        named = cluster.addresses | {"ss-1": f"127.0.0.1:{free_ports(1)[0]}"}
        with Client(named, key_file=cluster.key_file) as client:
            assert [one.name for one in Servers(client, named).ask()] == list(named)
            cluster.kill("ss-1")
            assert [(one.name, one.server) for one in Servers(client, named).ask()] == list(
                named.items()
            )


def test_a_port_is_closed_only_if_no_address_of_its_name_is_open(real: RealCluster) -> None:
    running = real.addresses["ss-0"]
    stopped = f"localhost:{free_ports(1)[0]}"
    ips = DNS["dead-first.test"]
    assert listening_at({running: ips, stopped: ips}) == {running: True, stopped: False}
    assert listening([stopped]) == {stopped: False}


def test_a_total_loss_is_reported_behind_a_dead_address(tmp_path: Path) -> None:
    """The replica refuses the Hello with which the client tests its address."""
    with RealCluster(tmp_path, 1) as cluster, client_at(cluster, "dead-first.test") as client:
        cluster.restart("ss-0")
        wait_for_state(cluster, "ss-0", "total-loss")
        with pytest.raises(NoAnswer, match="Total loss"):
            client.get("a")


def test_a_replica_logs_the_address_of_its_name(tmp_path: Path) -> None:
    with RealCluster(tmp_path, 1, host="localhost") as cluster:
        (started,) = cluster.lines("ss-0", "started")
        address = started["listen_address"]
        assert started["listen"] == cluster.addresses["ss-0"]
        assert list(started["server_addresses"]) == ["ss-0"]  # `servers` is a list in audit lines
        assert listening([address]) == {address: True} and address in started["message"]


def test_an_error_of_the_kernel_is_shown_while_it_lasts(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: object) -> None:
        raise OSError(errno.ENETUNREACH, "Network is unreachable")

    address = f"127.0.0.1:{free_ports(1)[0]}"
    told = f"machine can't send to {address} (Network is unreachable)"
    with Client(address) as client:
        with monkeypatch.context() as patch:
            patch.setattr(socket.socket, "sendto", refuse)
            patch.setattr(socket.socket, "sendmsg", refuse)
            for command in ("status", "why", "members"):
                output = io.StringIO()
                with redirect_stderr(output):
                    Shell(client, stdout=output).onecmd(command)
                text = " ".join(output.getvalue().split())
                assert told in text and "key" not in text
            with pytest.raises(NoAnswer) as failed:
                client.get("a", timeout=0.2)
            assert told in str(failed.value) and "key" not in str(failed.value)
        with pytest.raises(NoAnswer, match="no server answered"):
            client.get("a", timeout=1)


@pytest.fixture
def many_open_files() -> Iterator[None]:
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if 0 <= hard < 2_048:
        pytest.skip("this machine allows too few open files")
    with ExitStack() as stack:
        resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, 2_048), hard))
        stack.callback(resource.setrlimit, resource.RLIMIT_NOFILE, (soft, hard))
        for _ in range(1_024):
            stack.callback(os.close, os.open(os.devnull, os.O_RDONLY))
        yield


@pytest.mark.usefixtures("many_open_files")
def test_a_program_with_many_open_files_gets_an_explanation() -> None:
    with Client(f"127.0.0.1:{free_ports(1)[0]}") as client:
        assert client.explain(timeout=0.1).cause == "not-running"
