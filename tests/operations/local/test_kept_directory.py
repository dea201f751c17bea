"""The directory of `raftudp up --data-directory`: creating it, continuing with it, and
refusing it.
"""

import json
import stat
from pathlib import Path

import pytest

from raftudp.errors import ConfigurationError
from raftudp.operations.local.kept_directory import (
    KeptDirectory,
    Layout,
    delete_data,
    set_aside_folders,
)


def opened(path: Path, replicas: int | None = None, base_port: int | None = None) -> KeptDirectory:
    """Open the directory as a new run does."""
    directory = KeptDirectory(path, replicas=replicas, base_port=base_port)
    directory.settle()
    return directory


def refusal(path: Path, replicas: int | None = None) -> str:
    """Why it is refused; nothing in it changes."""
    before = {file.name: file.read_bytes() for file in path.iterdir() if file.is_file()}
    with pytest.raises(ConfigurationError) as refused:
        opened(path, replicas)
    assert {file.name: file.read_bytes() for file in path.iterdir() if file.is_file()} == before
    text = str(refused.value)
    message, _, command = text.partition("\n")
    assert message.startswith(f"--data-directory: {path}: ")
    assert not command or (command.startswith("raftudp-shell ") and "\n" not in command)
    return text


def test_a_new_one_holds_a_key_that_only_its_owner_reads(tmp_path: Path) -> None:
    """Also if its creation was interrupted. The key is created only once."""
    path = tmp_path / "new" / "one"
    directory = opened(path)
    assert directory.layout == Layout(3, 6000)
    key = path / "key"
    assert stat.S_IMODE(key.stat().st_mode) == 0o600
    text = key.read_text()
    directory.remove()
    (path / "cluster").unlink()
    opened(path).remove()
    assert key.read_text() == text
    assert not list(path.glob("*.new"))


def test_what_is_not_said_is_as_it_was(tmp_path: Path) -> None:
    """Replicas and ports; a port that is said counts from then on, and so do more replicas."""
    opened(tmp_path, 4, 7000).remove()
    again = opened(tmp_path)
    assert again.layout == Layout(4, 7000)
    again.remove()
    opened(tmp_path, 5, 8000).remove()
    last = opened(tmp_path)
    assert last.layout == Layout(5, 8000)
    last.remove()


def test_the_state_machine_of_the_last_run_is_used_again(tmp_path: Path) -> None:
    """Unless another one is given. Earlier versions did not store it."""
    opened(tmp_path).remove()
    (tmp_path / "cluster").write_text('{"format": 1, "replicas": 3, "base_port": 6000}\n')
    for given, used in (
        (None, None),
        ("bank:Bank", "bank:Bank"),
        (None, "bank:Bank"),
        ("a:B",) * 2,
    ):
        directory = KeptDirectory(tmp_path, replicas=None, base_port=None, machine=given)
        directory.settle()
        assert directory.layout == Layout(3, 6000, used)
        directory.remove()


def test_fewer_replicas_than_it_holds_are_refused(tmp_path: Path) -> None:
    """They would be no quorum, or would look dead."""
    opened(tmp_path, 5).remove()
    assert "it has 5 replicas: omit --replicas" in refusal(tmp_path, 3)


def test_a_run_that_does_not_begin_changes_nothing(tmp_path: Path) -> None:
    """Its ports were busy: neither replicas, ports nor logs are other ones from then on."""
    opened(tmp_path, 3, 7000).remove()
    (tmp_path / "ss-0.log").write_text("why it ended")
    KeptDirectory(tmp_path, replicas=7, base_port=65_535, machine="bank:Bank").remove()
    assert (tmp_path / "ss-0.log").read_text() == "why it ended"
    again = opened(tmp_path)
    assert again.layout == Layout(3, 7000)
    again.remove()


def test_one_run_at_a_time(tmp_path: Path) -> None:
    """The second run gets the process ID of the first one. After the first has ended, it can use
    the directory.
    """
    first = opened(tmp_path)
    told = refusal(tmp_path)
    assert "in use by another `raftudp up` (process" in told
    command = told.splitlines()[1]
    assert command.startswith("raftudp-shell --servers 127.0.0.1:6000,127.0.0.1:6001,")
    assert f" --key-file {tmp_path}/key " in command
    first.remove()
    opened(tmp_path).remove()


@pytest.mark.parametrize("name", ["manifest", "notes.txt", "ss-0"])
def test_a_directory_of_others_is_refused(tmp_path: Path, name: str) -> None:
    """Of a single replica, for one; not even a lock is left in it."""
    (tmp_path / name).mkdir()
    assert f"it has other files ({name})" in refusal(tmp_path)
    assert [file.name for file in tmp_path.iterdir()] == [name]


def test_the_root_of_a_new_volume_is_taken(tmp_path: Path) -> None:
    """Its file system put a directory there."""
    (tmp_path / "lost+found").mkdir(mode=0)
    opened(tmp_path).remove()
    again = opened(tmp_path)
    assert again.layout == Layout(3, 6000)
    again.remove()


def test_what_is_no_directory_is_refused(tmp_path: Path) -> None:
    """A file, and a place where no directory can be created."""
    (tmp_path / "file").touch()
    for path in (tmp_path / "file", Path("/proc/raftudp")):
        with pytest.raises(ConfigurationError, match="can't be used"):
            opened(path)


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("nonsense", "is damaged"),
        ("[1]", "is damaged"),
        (json.dumps({"format": 2, "replicas": 3, "base_port": 1}), "has format 2"),
        (json.dumps({"format": 1, "replicas": "3", "base_port": 1}), "no valid number of replicas"),
        (json.dumps({"format": 1, "replicas": 3, "base_port": 0}), "no valid port"),
        (
            json.dumps({"format": 1, "replicas": 3, "base_port": 1, "machine": 7}),
            "no valid name of a state machine",
        ),
    ],
)
def test_what_it_can_not_read_is_refused(tmp_path: Path, text: str, why: str) -> None:
    """A damaged file, and one of a later version."""
    opened(tmp_path).remove()
    (tmp_path / "cluster").write_text(text)
    assert why in refusal(tmp_path)


def test_a_key_that_is_missing_is_not_replaced(tmp_path: Path) -> None:
    """Clients may have the old one. The message says how to create a new key if no client has
    it.
    """
    opened(tmp_path).remove()
    (tmp_path / "key").unlink()
    assert f"`raftudp keygen {tmp_path / 'key'}`" in refusal(tmp_path)


def test_logs_are_kept_for_one_more_run(tmp_path: Path) -> None:
    """The logs of earlier runs do not accumulate."""
    for run in range(3):
        opened(tmp_path).remove()
        assert not (tmp_path / "ss-0.log").exists()
        (tmp_path / "ss-0.log").write_text(f"run {run}")
    opened(tmp_path).remove()
    assert [file.name for file in tmp_path.glob("ss-0.log*")] == ["ss-0.log.before"]
    assert (tmp_path / "ss-0.log.before").read_text() == "run 2"


def test_a_forgotten_disk_is_gone_whole(tmp_path: Path) -> None:
    """Also if an earlier deletion was interrupted, or there was no data."""
    data = tmp_path / "ss-0"
    for _ in range(2):
        data.mkdir()
        (data / "manifest").touch()
        (tmp_path / "ss-0.forgotten").mkdir()
        delete_data(data)
        delete_data(data)
        assert not any(tmp_path.iterdir())


def test_what_was_set_aside_is_never_forgotten(tmp_path: Path) -> None:
    """Also when the creation of a cluster starts again, and when a deletion was interrupted and the
    replica has set aside more files under the same name since then.
    """
    directory = opened(tmp_path)
    for name in ("ss-0", "ss-0.forgotten"):
        (tmp_path / name / "set-aside-000001").mkdir(parents=True)
        (tmp_path / name / "set-aside-000001" / "log-1").write_text(name)
        (tmp_path / name / "manifest").touch()
    directory.delete_all_data()
    directory.remove()
    folders = set_aside_folders(tmp_path / "ss-0")
    assert sorted((tmp_path / "ss-0").iterdir()) == folders
    kept = sorted((folder / "log-1").read_text() for folder in folders)
    assert kept == ["ss-0", "ss-0.forgotten"]
    assert not (tmp_path / "ss-0.forgotten").exists()
