"""No message gets into a backup on standard output, even if standard error goes there too."""

import json
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from raftudp import LocalCluster
from raftudp.cli.administration import destination
from raftudp.operations.administration.backup_file import items
from raftudp.operations.administration.backup_places import StandardOutput
from tests.suites.integration.backup_commands import backup, where
from tests.suites.integration.replicas import ROOT, clean_environment
from tests.suites.manual import block

pytestmark = [pytest.mark.timeout(180), pytest.mark.local_cluster(replicas=1)]


@pytest.fixture
def local(local: LocalCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> LocalCluster:
    """Its key `colour` is `red`. In the backup `monday` in the working directory, it is `blue`."""
    monkeypatch.chdir(tmp_path)
    with local.client(timeout=60) as client:
        client.put("colour", "blue")
        assert backup("monday", *where(local)).exit_code == 0
        client.put("colour", "red")
    return local


def run(cluster: LocalCluster, script: str) -> subprocess.CompletedProcess[str]:
    """Run a script in which `raftudp` uses this cluster."""
    with cluster.client(timeout=60) as client:
        client.get("colour")
        assert client.cluster_id

    environment = clean_environment() | {
        "PYTHONPATH": f"{ROOT}:{ROOT / 'shell'}",
        "RAFTUDP_SERVERS": ",".join(map("=".join, cluster.addresses.items())),
        "RAFTUDP_KEY_FILE": str(cluster.key_file),
        "RAFTUDP_MARKER": str(cluster.marker_file),
        "id": client.cluster_id.hex(),
    }
    program = f'raftudp() {{ {shlex.quote(sys.executable)} -m raftudp "$@"; }}'
    command = ["bash", "-o", "pipefail", "-c", f"{program}\n{script}"]
    return subprocess.run(command, env=environment, capture_output=True, text=True, check=False)


def saved_colour(name: str) -> bytes:
    """The value of `colour` in a backup, which must be undamaged."""
    return {item.key: item.value for item in items(Path(name))}[b"colour"]


def present_colour(cluster: LocalCluster) -> bytes:
    with cluster.client(timeout=60) as client:
        item = client.get("colour")
    assert item
    return item.value


@pytest.mark.parametrize(
    "script",
    [
        "raftudp backup - > saved 2>&1",
        "raftudp backup - --json > saved 2> saved",
        "raftudp backup - --from ss-0 > saved 2>&1",
        "RAFTUDP_DATA_DIR=misspelt raftudp backup - 2>&1 | cat > saved",
    ],
)
def test_a_backup_leaves_out_its_messages(local: LocalCluster, script: str) -> None:
    assert run(local, script).returncode == 0
    assert saved_colour("saved") == b"red"


def test_a_backup_to_a_named_file_keeps_its_messages(local: LocalCluster) -> None:
    done = run(local, "RAFTUDP_DATA_DIR=misspelt raftudp backup saved 2>&1")

    assert done.stdout.count("Warning: RAFTUDP_DATA_DIR is no setting") == 1
    assert "Saved 1 key" in done.stdout


def test_a_failed_backup_gives_its_messages_and_status(local: LocalCluster) -> None:
    done = run(local, "RAFTUDP_DATA_DIR=misspelt raftudp backup - --json --from-directory . 2>&1")

    warning, result, error, *_ = done.stdout.splitlines()
    assert done.returncode == 1
    assert warning.startswith("Warning: RAFTUDP_DATA_DIR")
    assert json.loads(result)["error"].startswith(error.removeprefix("Error: "))


def test_a_backup_refuses_a_file_that_has_text(local: LocalCluster) -> None:
    done = run(local, "(echo 'nohup: ignoring input' >&2; raftudp backup -) > saved 2>&1")

    assert done.returncode == 2
    assert "already has text" in Path("saved").read_text()


@pytest.mark.parametrize("redirection", ["> saved 2>&1", "2>&1 | cat > saved"])
def test_a_restore_refuses_to_save_among_its_messages(
    local: LocalCluster, redirection: str
) -> None:
    done = run(local, f"raftudp restore monday --yes $id --save-current - {redirection}")

    assert done.returncode == 1
    assert "Nothing was changed. The present data can't be saved" in Path("saved").read_text()
    assert present_colour(local) == b"red"
    assert run(local, "raftudp put colour green").returncode == 0


@pytest.mark.parametrize(
    ("earlier", "ending", "colour"),
    [
        ("true", "--dry-run > saved 2>&1", b"red"),
        ("raftudp restore monday --yes $id", "> saved 2>&1", b"blue"),
        ("true", "> /dev/null 2>&1", b"blue"),
        ("true", "> saved 2> log", b"blue"),
    ],
    ids=["dry run", "nothing to save", "discarded", "separate"],
)
def test_a_restore_works_if_no_saved_data_gets_damaged(
    local: LocalCluster, earlier: str, ending: str, colour: bytes
) -> None:
    done = run(local, f"{earlier} && raftudp restore monday --yes $id --save-current - {ending}")

    assert done.returncode == 0
    assert present_colour(local) == colour


@pytest.mark.usefixtures("capfd")
def test_dev_stdout_is_standard_output() -> None:
    """No backup is written here: after a regression, root's would replace the system's link."""
    assert isinstance(destination(Path("/dev/stdout"), "not done"), StandardOutput)


@pytest.mark.parametrize(
    ("exec_command", "colour"),
    [
        ("false", b"blue"),
        ('"$@" | head -c 150 || true', b"blue"),
        ('"$@"', b"red"),
    ],
    ids=["failed", "cut off", "complete"],
)
def test_the_guide_replaces_a_backup_only_with_a_complete_one(
    local: LocalCluster, exec_command: str, colour: bytes
) -> None:
    kubectl = f"""
        kubectl() {{
          while [ "$1" != -- ]; do shift; done
          shift
          if [ "$2" = backup ]; then {exec_command}; else "$@"; fi
        }}
    """

    run(local, kubectl + block("guides/operate/back-up.md", "> monday").text)

    assert saved_colour("monday") == colour
