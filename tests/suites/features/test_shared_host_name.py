"""One host name has the addresses of all replicas, as a headless Service has."""

import io
from collections.abc import Iterator
from contextlib import redirect_stderr
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from raftudp import Client, NoAnswer, NotDone
from raftudp.client.connection import link
from raftudp.client.steps import AdminSteps
from raftudp.errors import BackupError
from raftudp.operations.administration.administrative_command import CommandSettings
from raftudp.operations.administration.member_backup import MachineChoice, back_up_member
from raftudp.system.network.addresses import look_up_for, parse_host_port
from raftudp.system.network.udp import SocketAddress
from raftudp_shell.shell import Shell
from tests.suites.integration.replicas import (
    EXPIRING_S,
    TIMEOUT_S,
    RealCluster,
    wait_for_state,
    wait_until,
)

SHARED = "all.test"


@pytest.fixture
def real(tmp_path: Path) -> Iterator[RealCluster]:
    with RealCluster(tmp_path, 3) as cluster:
        yield cluster


@pytest.fixture
def client(real: RealCluster, monkeypatch: pytest.MonkeyPatch) -> Iterator[Client]:
    """A client that was given only the shared name, and has reached ss-0 there."""
    # The replicas differ by port and not by IP address, because `cut_off` filters by port.
    places = [parse_host_port(address) for address in real.addresses.values()]

    def look_up(family: int, host: str, port: int) -> list[SocketAddress]:
        wanted = places if host == SHARED else [(host, port)]
        return [found for place in wanted for found in look_up_for(family)(*place)]

    monkeypatch.setattr(link, "look_up_for", lambda family: partial(look_up, family))
    with Client(f"{SHARED}:6000", key_file=real.key_file, timeout=TIMEOUT_S) as client:
        assert client.status()[0].server == f"{SHARED}:6000"
        yield client


def move_the_name(client: Client) -> None:
    """Wait until the shared name leads to another replica than ss-0, which must be silent."""
    wait_until(lambda: client.ask_diagnosis([f"{SHARED}:6000"]))


def answering(cluster: RealCluster) -> list[str | None]:
    with cluster.client() as client:
        return [report.name for report in client.status(timeout=EXPIRING_S) if report.answer]


def test_calls_for_a_dead_replica_reach_no_other(real: RealCluster, client: Client) -> None:
    real.kill("ss-0")

    with pytest.raises(NotDone):
        client.stop("ss-0", timeout=EXPIRING_S)
    with pytest.raises(NoAnswer):
        client.store("ss-0", timeout=1)

    assert answering(real) == ["ss-1", "ss-2"]


@pytest.mark.parametrize("command", ["stop ss-0 --yes", "store ss-0"])
def test_commands_for_a_dead_replica_reach_no_other(
    real: RealCluster, client: Client, command: str
) -> None:
    shell = Shell(client, stdout=io.StringIO())
    shell.onecmd("status")
    real.kill("ss-0")
    move_the_name(client)

    with redirect_stderr(io.StringIO()):
        shell.onecmd(command)

    assert shell.exit_status != 0
    assert answering(real) == ["ss-1", "ss-2"]


def test_a_replica_is_found_after_the_name_has_left_it(real: RealCluster, client: Client) -> None:
    """The listing is large, so the acknowledgements of its parts must reach ss-0 too."""
    for number in range(8):
        client.put(f"key-{number}", bytes(500_000))
    real.pause("ss-0")
    move_the_name(client)
    real.resume("ss-0")

    wait_until(lambda: len(client.store("ss-0").items) == 8)
    client.stop("ss-0")

    assert real.wait_until_ended("ss-0") == 0


def test_a_backup_does_not_continue_at_another_replica(
    real: RealCluster, client: Client, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    fetch = AdminSteps.fetch_backup

    def fetch_after_failure(*arguments: Any, **options: Any) -> object:
        if "ss-0" in real.running():
            real.kill("ss-0")
        return fetch(*arguments, **options)

    monkeypatch.setattr(AdminSteps, "fetch_backup", fetch_after_failure)
    file = tmp_path / "backup"

    with pytest.raises(BackupError):
        back_up_member(client, "ss-0", file, CommandSettings(EXPIRING_S), MachineChoice())
    assert not file.exists()


def test_a_client_leaves_a_replica_that_is_cut_off(real: RealCluster, client: Client) -> None:
    with real.cut_off("ss-0"):
        wait_for_state(real, "ss-0", "no-quorum")
        with Client(f"{SHARED}:6000", key_file=real.key_file, timeout=TIMEOUT_S) as new:
            revision = new.put("a", "1").revision
        assert client.put("a", "2").revision > revision
