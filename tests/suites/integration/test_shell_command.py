"""`raftudp-shell` and `raftudp init` as programs, on a running cluster."""

import json
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.suites.integration.up_process import DEADLINE_S, environment, started_up


class Place(NamedTuple):
    """The addresses and files of a cluster."""

    addresses: dict[str, str]
    """The addresses by name."""
    directory: Path

    @property
    def named(self) -> str:
        """All servers as NAME=HOST:PORT,..."""
        return ",".join(f"{name}={address}" for name, address in self.addresses.items())

    @property
    def settings(self) -> dict[str, str]:
        """The settings for a client, as environment variables."""
        key_file = str(self.directory / "key")
        return {"RAFTUDP_SERVERS": ",".join(self.addresses.values()), "RAFTUDP_KEY_FILE": key_file}


@pytest.fixture(scope="module")
def place(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Place]:
    """A cluster of three for all tests of this module. None of them changes it for the others."""
    directory = tmp_path_factory.mktemp("up")
    with started_up(directory, "--no-shell") as process:
        assert process.stderr is not None
        founded = process.stderr.readline()
        files = process.stderr.readline()
        replicas = founded.strip().split(": ")[1].split(", ")
        addresses = dict(replica.split(" at ") for replica in replicas)
        yield Place(addresses, Path(files.strip().split(": ")[1]))
        process.terminate()
        process.wait(DEADLINE_S)


def run_program(
    place: Place, *arguments: str, commands: str = "", **settings: str
) -> subprocess.CompletedProcess[str]:
    """Run one of our modules with the settings of the cluster and with `settings` in its
    environment.
    """
    return subprocess.run(
        [sys.executable, "-m", *arguments],
        input=commands,
        env={**environment(place.directory), **place.settings, **settings},
        capture_output=True,
        text=True,
        timeout=DEADLINE_S,
        check=False,
    )


def test_servers_and_key_come_from_the_environment(place: Place) -> None:
    """Only the command is needed. The names are learned from the servers."""
    done = run_program(place, "raftudp_shell", "--json", "-c", "servers", "-c", "status ss-1")
    *servers, status = map(json.loads, done.stdout.splitlines())
    assert done.returncode == 0, done.stderr
    assert [server["name"] for server in servers] == list(place.addresses)
    assert status["name"] == "ss-1"


def test_the_command_line_is_read_first(place: Place) -> None:
    """--servers has priority over RAFTUDP_SERVERS, and may have names."""
    done = run_program(
        place,
        *("raftudp_shell", "--servers", place.named),
        commands="submit write k v\nsubmit read k\n",
        RAFTUDP_SERVERS="127.0.0.1:1",
    )
    assert done.returncode == 0, done.stderr
    assert done.stdout.splitlines()[1].startswith("k = v  (revision ")


def test_a_leader_transfer(place: Place) -> None:
    """The named server becomes the leader."""
    done = run_program(place, "raftudp_shell", "--json", "-c", "leader")
    leader = json.loads(done.stdout)["name"]
    other = next(name for name in place.addresses if name != leader)
    done = run_program(place, "raftudp_shell", "--json", "-c", f"lea tr {other}", "-c", "leader")
    transferred, now = map(json.loads, done.stdout.splitlines())
    assert transferred == {"operation": "leader transfer", "name": other, "outcome": "done"}
    assert now["name"] == other


def test_a_wrong_key_is_told(place: Place, tmp_path: Path) -> None:
    """No server answers, and the error says that the key may be wrong."""
    key_file = tmp_path / "key"
    key_file.write_text("ab" * 32 + "\n")
    done = run_program(
        place,
        "raftudp_shell",
        "--timeout",
        "1",
        "-c",
        "submit read k",
        RAFTUDP_KEY_FILE=str(key_file),
    )
    assert done.returncode == 1
    assert "key" in done.stderr


@pytest.mark.parametrize(
    ("options", "text"),
    [
        (("--servers", "nonsense"), "is not HOST:PORT"),
        (("--servers", ""), "--servers"),
        (("--timeout", "never"), "--timeout"),
        (("--key-file", "/nonexistent"), "/nonexistent"),
        (("--nonsense",), "--nonsense"),
    ],
)
def test_wrong_settings_are_named(place: Place, options: tuple[str, ...], text: str) -> None:
    """The exit status is 2, and one line says what is wrong."""
    done = run_program(place, "raftudp_shell", *options, "-c", "status")
    assert done.returncode == 2
    assert text in done.stderr
    assert "Traceback" not in done.stderr


def test_init_again_says_which_cluster_there_is(place: Place) -> None:
    """The marker file prevents a second cluster.

    The command reports the existing one, with exit status 0.
    """
    marker = place.directory / "marker"
    again = ("raftudp", "init", "--servers", place.named, "--marker", str(marker))
    cluster_id = json.loads(marker.read_text())["cluster_id"]
    done = run_program(place, *again)
    assert (done.returncode, done.stdout) == (0, f"cluster {cluster_id} exists already\n")
    done = run_program(place, *again, "--json")
    assert json.loads(done.stdout) == {"cluster_id": cluster_id, "epoch": 1, "is_new": False}


def test_init_without_the_marker_founds_nothing(place: Place, tmp_path: Path) -> None:
    """Servers that belong to a cluster are never initialised again. The marker is written again."""
    marker = tmp_path / "marker"
    words = ("raftudp", "init", "--servers", place.named, "--marker", str(marker), "--json")
    done = run_program(place, *words)
    assert done.returncode == 0, done.stderr
    fields = json.loads(done.stdout)
    assert fields["is_new"] is False
    assert json.loads(marker.read_text())["cluster_id"] == fields["cluster_id"]
