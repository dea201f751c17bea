"""Commands whose working directory was deleted."""

import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from raftudp.common.working_directory import explaining_deleted_directory
from tests.child_programs import run_program
from tests.marks import thorough
from tests.suites.integration.replicas import TIMEOUT_S, RealCluster, clean_environment, free_ports
from tests.suites.manual import block

DELETED = "working directory no longer exists"
UP = "up --base-port {port} --gateway-port 0 --replicas 1"
CLUSTER = "--servers 127.0.0.1:1 --timeout 0.1"


def run_without_directory(tmp_path: Path, words: str) -> subprocess.CompletedProcess[str]:
    """Run `raftudp WORDS`. Only modules in `tmp_path` and installed ones can be imported."""
    directory = tmp_path / "deleted"
    directory.mkdir()
    environment = clean_environment() | {
        "PYTHONPATH": str(tmp_path),
        "TMPDIR": str(tmp_path),
        "XDG_RUNTIME_DIR": str(tmp_path),
    }

    (port,) = free_ports(1)
    command = ["sh", "-c", 'rmdir "$PWD" && exec "$@"', "sh", sys.executable, "-m", "raftudp"]
    return run_program(
        [*command, *shlex.split(words.format(port=port))],
        input="put a 1\n",
        cwd=directory,
        env=environment,
        timeout=4 * TIMEOUT_S,
    )


@pytest.mark.parametrize(
    "words",
    [
        f"{UP} --data-directory data",
        "keygen key",
        f"backup saved {CLUSTER}",
        f"get a {CLUSTER} --key-file key",
        f"shell {CLUSTER} -c 'put a --file value'",
        *thorough(
            f"{UP} --machine bank:Bank",
            "inspect backup",
            "export --from backup",
            "serve --name a --listen 127.0.0.1:{port} --servers a=127.0.0.1:1 --marker marker",
        ),
    ],
)
def test_a_command_that_needs_the_directory_says_so(tmp_path: Path, words: str) -> None:
    done = run_without_directory(tmp_path, words)

    assert done.returncode != 0
    assert DELETED in done.stderr and "Traceback" not in done.stderr


@pytest.mark.parametrize(
    "words",
    [UP, f"{UP} --machine bank:Bank", "simulate --seeds 1 --seconds 1", "keygen ../key"],
)
def test_a_command_that_does_not_need_the_directory_works(tmp_path: Path, words: str) -> None:
    (tmp_path / "bank.py").write_text(block("guides/python/state-machines.md", "class Bank").text)
    done = run_without_directory(tmp_path, words)

    assert done.returncode == 0, done.stderr
    assert DELETED not in done.stderr


@pytest.mark.parametrize("words", ["keygen /absent/key", "get --bogus"])
def test_another_failure_does_not_blame_the_directory(tmp_path: Path, words: str) -> None:
    done = run_without_directory(tmp_path, words)

    assert done.returncode != 0
    assert DELETED not in done.stderr


def test_a_directory_that_exists_is_not_blamed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)

    with pytest.raises(FileNotFoundError), explaining_deleted_directory():
        Path("absent").read_text()


def test_an_export_replaces_a_file_with_an_absolute_path(tmp_path: Path, real: RealCluster) -> None:
    file = tmp_path / "keys"
    file.write_text("earlier")
    connection = ["--servers", real.servers, "--key-file", str(real.key_file)]

    done = run_without_directory(
        tmp_path, shlex.join(["export", "--file", str(file), "--yes", *connection])
    )

    assert done.returncode == 0, done.stderr
    assert file.read_text() != "earlier"
