"""Variables that look like a misspelt setting."""

import json
import subprocess
import sys
from pathlib import Path

import click
import pytest
from click.testing import CliRunner

from raftudp.cli.main import COMMANDS, main
from raftudp.cli.misspelt_settings import OTHER_OPTIONS, SETTINGS, misspelt_settings
from raftudp.common.program import variable
from raftudp.operations.local.ports import ReservedPorts


def test_the_settings_are_those_of_all_commands() -> None:
    """A new option must be added to a list."""
    context = click.Context(main)
    found = {
        name: {each.envvar for each in command.params if each.envvar}
        for name in COMMANDS
        if (command := main.get_command(context, name))
    }
    of_replicas = found.pop("serve")
    assert {variable(name) for name in SETTINGS} == of_replicas
    assert {variable(name) for name in OTHER_OPTIONS} == set().union(*found.values()) - of_replicas


@pytest.mark.parametrize(
    ("name", "meant"),
    [
        ("DATA_DIR", "DATA_DIRECTORY"),
        ("DATADIR", "DATA_DIRECTORY"),
        ("DATA_PATH", None),
        ("KEYFILE", "KEY_FILE"),
        ("KEY", "KEY_FILE"),
        ("SERVER", "SERVERS"),
        ("MARKER_FILE", "MARKER"),
        ("HEARTBEAT", "HEARTBEAT_MS"),
        ("LOGLEVEL", "LOG_LEVEL"),
        ("LAST_COPY_TIMOUT", "LAST_COPY_TIMEOUT"),
        ("PORT", None),
        ("SERVICE_HOST", None),
        ("PORT_6000_UDP_ADDR", None),
        ("CLIENT_SERVICE_PORT_UDP", None),
        ("NAMESPACE", None),
        ("VERSION", None),
        ("TIMEOUT", None),
    ],
)
def test_a_name_that_resembles_a_setting(name: str, meant: str | None) -> None:
    """Variables of Kubernetes, and of the user's own scripts, are no settings."""
    told = misspelt_settings(["PATH", f"RAFTUDP_{name}"])
    assert [line.rpartition(" ")[2] for line in told] == ([f"RAFTUDP_{meant}?"] if meant else [])


def test_a_setting_that_is_set_is_not_suggested() -> None:
    """The other variable is the user's own, for example of a Compose file."""
    assert misspelt_settings(["RAFTUDP_DATA_DIR", "RAFTUDP_DATA_DIRECTORY"]) == []


def test_commands_warn_of_it() -> None:
    """On standard error, because the output may be data."""
    done = CliRunner().invoke(main, ["keygen"], env={"RAFTUDP_KEYFILE": "key"})
    assert done.stderr == (
        "Warning: RAFTUDP_KEYFILE is no setting, and is ignored; did you mean RAFTUDP_KEY_FILE?\n"
    )
    assert done.exit_code == 0 and "KEYFILE" not in done.stdout


def test_a_replica_logs_it(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Right after the first line, which names the data directory."""
    monkeypatch.setenv("RAFTUDP_KEYFILE", "key")
    ports = ReservedPorts(1)
    address = f"127.0.0.1:{ports.ports[0]}"
    command = [sys.executable, "-m", "raftudp", "serve", "--insecure", "--name", "a"]
    command += ["--listen", address, "--servers", f"a={address}", "--data-directory", str(tmp_path)]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as replica:
        assert replica.stdout is not None
        lines = [replica.stdout.readline(), replica.stdout.readline()]
        replica.kill()
    ports.release()
    started, warning = map(json.loads, lines)
    assert started["data_directory"] == str(tmp_path)
    assert warning["event"] == "doubtful_setting" and "RAFTUDP_KEY_FILE" in warning["message"]


def test_a_variable_of_an_earlier_release_is_ignored(monkeypatch: pytest.MonkeyPatch) -> None:
    """`RAFTUDP_NATIVE` resembles no setting, so there is no warning either."""
    monkeypatch.setenv("RAFTUDP_NATIVE", "0")
    command = [sys.executable, "-m", "raftudp", "keygen"]

    done = subprocess.run(command, capture_output=True, text=True, check=True)
    assert done.stdout and "NATIVE" not in done.stderr


def test_commands_of_the_shell_warn_too(monkeypatch: pytest.MonkeyPatch) -> None:
    """They start in another way than the subcommands."""
    monkeypatch.setenv("RAFTUDP_KEYFILE", "key")
    command = [sys.executable, "-m", "raftudp", "help", "get"]
    done = subprocess.run(command, capture_output=True, text=True, check=True)
    assert done.stderr.endswith("did you mean RAFTUDP_KEY_FILE?\n") and "get KEY" in done.stdout
