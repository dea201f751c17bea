"""`raftudp setup` without --root, on a stand-in machine. No user or service is created."""

import os
import socket
import sys
from collections.abc import Iterator, Sequence
from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace

import pytest
from click.testing import CliRunner, Result

from raftudp.cli import setup as command
from raftudp.client.results import Reported
from raftudp.common.extras import how_to_install
from raftudp.core.consensus.vocabulary import Cluster
from raftudp.errors import ConfigurationError
from raftudp.operations.systemd import installation
from raftudp.operations.systemd.installation import require_suitable_machine, write_files
from raftudp.operations.systemd.machine_files import KEY, machine_files
from tests.diagnosis.reported_server import Server
from tests.system.disk.written_instance import CLUSTER


class Machine:
    """Its files are below a directory, its programs record their calls, and its replica is a
    stand-in.
    """

    def __init__(self, directory: Path, patch: pytest.MonkeyPatch) -> None:
        self.root = root = directory / "root"
        self.directory = directory
        self.asked: list[str] = []
        self.outcome: object = reported(cluster=None)
        (directory / "calls").touch()
        self.program("systemctl")
        self.program("useradd", f": > '{directory}'/user; : > '{directory}'/group")
        patch.setenv("PATH", str(directory))
        patch.setattr(installation, "require_suitable_machine", lambda _: None)
        patch.setattr(installation, "pwd", SimpleNamespace(getpwnam=lambda _: self._find("user")))
        patch.setattr(installation, "grp", SimpleNamespace(getgrnam=lambda _: self._find("group")))
        patch.setattr(installation, "write_files", lambda _, *rest: write_files(root, *rest))
        patch.setattr(command, "machine_files", lambda _, wanted: machine_files(root, wanted))
        patch.setattr(command, "Client", lambda *_, **__: nullcontext(self))

    def _find(self, kind: str) -> SimpleNamespace:
        if not (self.directory / kind).exists():
            raise KeyError(kind)
        return SimpleNamespace(gr_gid=os.getegid())

    def program(self, name: str, script: str = "") -> None:
        path = self.directory / name
        path.write_text(f'#!/bin/sh\necho "{name} $*" >> "{self.directory}/calls"\n{script}')
        path.chmod(0o755)

    def ask_status(self, addresses: Sequence[str], *, timeout: float) -> dict[str, object]:
        self.asked += addresses
        return dict.fromkeys(addresses, self.outcome)

    def set_up(self, *options: str, address: str = "127.0.0.1:6001") -> Result:
        (self.directory / "calls").write_text("")
        words = ["--name", "ss-0", "--servers", f"ss-0={address}", "--new-key", *options]
        return CliRunner().invoke(command.setup, words, catch_exceptions=False)

    @property
    def calls(self) -> list[str]:
        """Of the latest run."""
        return (self.directory / "calls").read_text().splitlines()


def reported(cluster: Cluster | None) -> Reported:
    return Reported(Server("ss-0", "host:1").status()._replace(cluster=cluster))


@pytest.fixture
def machine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Machine:
    return Machine(tmp_path, monkeypatch)


def test_the_first_run_and_a_later_one(machine: Machine) -> None:
    """The user is created once. The gateway gets new settings, but stays off if it was stopped."""
    first = machine.set_up("--gateway")
    assert (first.exit_code, first.stderr) == (0, "")
    assert machine.calls[0] == "useradd --system --user-group --shell /usr/sbin/nologin raftudp"
    assert first.stdout.splitlines() == [
        "Started raftudp@ss-0.service, raftudp-http.service.",
        "The firewall must admit the other machines and all clients to UDP port 6001.",
        "The administrator's token for the gateway is in /etc/raftudp/token.",
        "When all machines are set up, this shows the next step:",
        "raftudp status",
    ]
    machine.outcome = reported(cluster=CLUSTER)
    later = machine.set_up()
    assert later.exit_code == 0 and "next step" not in later.stdout
    assert machine.calls[0] == "systemctl daemon-reload"
    assert machine.calls[-2:] == [
        "systemctl restart raftudp@ss-0.service",
        "systemctl try-restart raftudp-http.service",
    ]


@pytest.mark.parametrize(
    ("host", "asked"),
    [
        ("[::]", "127.0.0.1"),
        ("0.0.0.0", "127.0.0.1"),  # no bind
        ("[::1]", "[::1]"),
        ("10.0.0.0", "10.0.0.0"),
    ],
)
def test_the_replica_is_asked_where_it_listens(machine: Machine, host: str, asked: str) -> None:
    """The administrator may have chosen one address."""
    (machine.root / "etc/raftudp").mkdir(parents=True)
    (machine.root / "etc/raftudp/ss-0.env").write_text(f"RAFTUDP_LISTEN={host}:6000\n")
    assert machine.set_up().exit_code == 0
    assert machine.asked == [f"{asked}:6001"]


@pytest.fixture
def listener() -> Iterator[socket.socket]:
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield server


def etcd_options(listener: socket.socket) -> tuple[str, ...]:
    return ("--etcd", "--etcd-port", str(listener.getsockname()[1]))


def test_etcds_api_is_started(machine: Machine, listener: socket.socket) -> None:
    """The listener stands for it. There is a warning until it has TLS."""
    first = machine.set_up(*etcd_options(listener))
    assert machine.calls[-1] == "systemctl restart raftudp@ss-0.service raftudp-etcd.service"
    assert f"etcd's API listens at 127.0.0.1:{listener.getsockname()[1]}." in first.stdout
    assert "It has no TLS" in first.stdout and "token for etcd's API is in" in first.stdout
    file = machine.root / "etc/raftudp/etcd-api.env"
    file.write_text(file.read_text().replace("#RAFTUDP_TLS", "RAFTUDP_TLS"))
    later = machine.set_up("--etcd")
    assert later.exit_code == 0 and "TLS" not in later.stdout
    machine.set_up()
    assert machine.calls[-1] == "systemctl try-restart raftudp-etcd.service"


def test_all_rights_for_certificates_get_a_warning(
    machine: Machine, listener: socket.socket
) -> None:
    machine.set_up(*etcd_options(listener))
    file = machine.root / "etc/raftudp/etcd-api.env"
    safe = file.read_text().replace("#RAFTUDP_", "RAFTUDP_")
    for more in ("", 'RAFTUDP_ANONYMOUS_TOKEN="administrator"'):
        file.write_text(f"{safe}{more}\n")
        assert ("all rights" in machine.set_up("--etcd").stderr) == bool(more)


def test_certificates_without_rights_are_refused_before_a_restart(
    machine: Machine, listener: socket.socket
) -> None:
    """An empty variable names no users file."""
    machine.set_up(*etcd_options(listener))
    file = machine.root / "etc/raftudp/etcd-api.env"
    file.write_text(file.read_text().replace("#RAFTUDP_", "RAFTUDP_") + "RAFTUDP_USERS_FILE=\n")

    result = machine.set_up()

    assert result.exit_code == 2 and "RAFTUDP_USERS_FILE" in result.stderr
    assert not any("restart" in call for call in machine.calls)


def test_the_port_of_a_running_etcd_is_refused(machine: Machine, listener: socket.socket) -> None:
    """Otherwise its answer would be taken for that of the new server."""
    machine.program("systemctl", "exit 3")
    result = machine.set_up(*etcd_options(listener))
    assert result.exit_code == 2 and "--etcd-port" in result.stderr
    assert not machine.root.exists()


def test_etcds_api_needs_its_packages(machine: Machine, monkeypatch: pytest.MonkeyPatch) -> None:
    """An earlier installation may have only those of the gateway."""
    monkeypatch.setitem(sys.modules, "raftudp.gateways.etcd.etcd_connection", None)
    result = machine.set_up("--etcd")
    assert result.exit_code == 2 and how_to_install("etcd") in result.stderr
    assert not machine.root.exists()


def test_a_server_that_does_not_listen_is_an_error(
    machine: Machine, monkeypatch: pytest.MonkeyPatch
) -> None:
    """For example, it can't read its certificate. systemd has reported success."""
    monkeypatch.setattr(command, "ANSWER_TIMEOUT_S", 0.0)
    with socket.socket() as silent:
        silent.bind(("127.0.0.1", 0))
        result = machine.set_up(*etcd_options(silent))
    assert result.exit_code == 1 and "journalctl -u raftudp-etcd" in result.stderr


def test_a_replica_that_does_not_answer_is_an_error(machine: Machine) -> None:
    """systemd has reported success."""
    machine.outcome = None
    result = machine.set_up()
    assert (result.exit_code, result.stdout) == (1, "")
    assert "the setup is not complete: ss-0 does not answer yet" in result.stderr
    assert "journalctl -u raftudp@ss-0" in result.stderr


def test_the_address_of_another_machine_is_a_warning(
    machine: Machine, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It may be that of a NAT router."""

    def refuse(*_: object) -> None:
        raise OSError("Cannot assign requested address")

    monkeypatch.setattr("socket.socket.bind", refuse)
    result = machine.set_up()
    assert result.exit_code == 0
    assert "127.0.0.1:6001 is no address of this machine" in result.stderr


def test_without_the_wrapper_the_settings_are_shown(machine: Machine) -> None:
    """The program itself is installed at the place of the wrapper."""
    (machine.root / "usr/local/bin").mkdir(parents=True)
    (machine.root / "usr/local/bin/raftudp").write_text("the program")
    settings = f"export RAFTUDP_SERVERS=ss-0=127.0.0.1:6001 RAFTUDP_KEY_FILE=/{KEY} "
    assert settings in machine.set_up().stdout


@pytest.mark.parametrize(
    ("useradd", "error"),
    [("echo locked >&2; exit 1", "raftudp` failed: locked"), ("", "groupadd --system raftudp")],
)
def test_no_secret_is_written_without_the_group(machine: Machine, useradd: str, error: str) -> None:
    """The services could not read it."""
    machine.program("useradd", useradd)
    result = machine.set_up()
    assert result.exit_code == 1 and error in result.stderr
    assert not machine.root.exists() and len(machine.calls) == 1


@pytest.mark.parametrize(
    ("has_systemd", "user", "programs", "error"),
    [
        (True, 0, "/opt/raftudp/bin", None),
        (False, 0, "/opt/raftudp/bin", "does not run systemd"),
        (True, 1000, "/opt/raftudp/bin", "Run this command with sudo"),
        (True, 0, "/home/me/bin", "can't run a program in /home/me/bin"),
        (True, 0, "/opt/my programs", "can't run a program in /opt/my programs"),
    ],
)
def test_a_machine_on_which_the_services_could_not_start_is_refused(
    has_systemd: bool, user: int, programs: str, error: str | None
) -> None:
    """The units hide home directories."""
    expected = nullcontext() if error is None else pytest.raises(ConfigurationError, match=error)
    with expected, pytest.MonkeyPatch.context() as patch:
        patch.setattr(Path, "is_dir", lambda _: has_systemd)
        patch.setattr(installation, "require_readable_packages", lambda _: None)
        patch.setattr(installation, "_try_as_service", lambda *_: None)
        patch.setattr(os, "geteuid", lambda: user)
        patch.setattr(sys, "executable", "/usr/bin/no-link")
        require_suitable_machine(Path(programs))
