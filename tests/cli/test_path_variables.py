"""A path from a variable that no shell has expanded gets a hint."""

from pathlib import Path

import pytest
from click import Command
from click.testing import CliRunner

from raftudp import AsyncClient, Client, ConfigurationError
from raftudp.cli.access import sign_in
from raftudp.cli.etcd import etcd
from raftudp.cli.http import http
from raftudp.cli.simulate import simulate

HINT = "'~/file' begins with ~, which is not replaced here"
GATEWAY_FILES = ("KEY_FILE", "TOKEN_FILE", "USERS_FILE", "TLS_CERTIFICATE_FILE", "TLS_KEY_FILE")


@pytest.mark.parametrize(
    ("command", "name"),
    [
        *((http, name) for name in GATEWAY_FILES),
        *((etcd, name) for name in (*GATEWAY_FILES, "TLS_CLIENT_CA_FILE", "CLIENT_CRL_FILE")),
        (sign_in, "TOKEN_FILE"),
        (simulate, "TRACE"),
        (simulate, "TIMELINE"),
    ],
)
def test_a_command_names_the_variable_and_the_mistake(command: Command, name: str) -> None:
    variable = f"RAFTUDP_{name}"
    result = CliRunner().invoke(command, env={"RAFTUDP_SERVERS": "127.0.0.1:1", variable: "~/file"})

    assert result.exit_code == 2
    assert variable in result.output
    assert HINT in result.output


@pytest.mark.parametrize("kind", [Client, AsyncClient])
@pytest.mark.parametrize("is_service", [False, True])
def test_a_client_names_the_mistake(
    monkeypatch: pytest.MonkeyPatch,
    tmp_path: Path,
    kind: type[Client | AsyncClient],
    is_service: bool,
) -> None:
    """The working directory of a service of systemd is the root."""
    monkeypatch.chdir("/" if is_service else tmp_path)
    monkeypatch.setenv("RAFTUDP_SERVERS", "127.0.0.1:1")
    monkeypatch.setenv("RAFTUDP_KEY_FILE", "~/file")

    with pytest.raises(ConfigurationError, match=HINT):
        kind()
