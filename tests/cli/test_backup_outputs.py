"""A backup is written neither among messages nor over a link of the system."""

import io
from contextlib import redirect_stderr, redirect_stdout
from pathlib import Path
from unittest.mock import MagicMock

import pytest

from raftudp.cli import backup, restore
from raftudp.cli.main import main
from raftudp.errors import BackupError
from raftudp.operations.administration import backup_places
from raftudp.operations.administration.backup_file import verify
from raftudp.operations.administration.replacement import Replacement
from tests.operations.administration.backup_source import CLUSTER, ITEMS, Source, backed_up

SERVERS = "--servers=ss-0=127.0.0.1:9"
"""No test sends a request to this address."""
BACKUP = ["backup", "-"]
RESTORE = [
    "restore",
    "monday",
    "--marker=marker",
    f"--yes={CLUSTER.cluster_id.hex()}",
    "--save-current=-",
]


class Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True


@pytest.fixture
def saved(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The file for standard output. The commands get their data from `Source`, and warn."""

    def replace_data(*_: object, replacement: Replacement, is_dry: bool, **__: object) -> MagicMock:
        replacement.confirm(CLUSTER.cluster_id, ["The data is replaced."])
        if not is_dry:
            backed_up(Source(), replacement.save_to)
        return MagicMock(keys=1, left_out=[], preview=["1 key changes"], next_steps=["Go on."])

    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("RAFTUDP_DATA_DIR", "misspelt")
    monkeypatch.setattr(backup, "Client", MagicMock())
    monkeypatch.setattr(backup, "_back_up_cluster", lambda _, place, __: backed_up(Source(), place))
    monkeypatch.setattr(restore, "client_of", MagicMock())
    monkeypatch.setattr(restore, "restore", replace_data)
    backed_up(Source(), Path("monday"))
    return tmp_path / "saved"


def run(arguments: list[str], saved: Path, errors: io.StringIO | None) -> None:
    """Run a command with `>> saved`. Without `errors`, its standard error goes there too."""
    with saved.open("a") as file, redirect_stdout(file), redirect_stderr(errors or file):
        main.main([*arguments, SERVERS], standalone_mode=False)


@pytest.mark.parametrize(
    ("arguments", "is_joined"),
    [(BACKUP, False), (BACKUP, True), ([*BACKUP, "--json"], True)],
    ids=["as under ssh", "2>&1", "--json 2>&1"],
)
def test_a_success_prints_no_message(saved: Path, arguments: list[str], is_joined: bool) -> None:
    errors = io.StringIO()

    run(arguments, saved, None if is_joined else errors)

    assert errors.getvalue() == ""
    assert verify(saved).keys == len(ITEMS)


@pytest.mark.parametrize(("arguments", "result"), [(BACKUP, "Saved"), (RESTORE, "Restored")])
def test_a_terminal_gets_the_messages(saved: Path, arguments: list[str], result: str) -> None:
    errors = Terminal()

    run(arguments, saved, errors)

    assert errors.getvalue().count("RAFTUDP_DATA_DIR is no setting") == 1
    assert result in errors.getvalue()
    assert verify(saved).keys == len(ITEMS)


@pytest.mark.parametrize(
    ("arguments", "wanted"), [([*BACKUP, "--json"], '"cluster_id"'), (RESTORE, "Go on.")]
)
def test_a_script_gets_what_it_needs(saved: Path, arguments: list[str], wanted: str) -> None:
    errors = io.StringIO()

    run(arguments, saved, errors)

    assert wanted in errors.getvalue()
    assert verify(saved).keys == len(ITEMS)


def test_a_restore_refuses_to_save_among_its_messages(saved: Path) -> None:
    with pytest.raises(Exception, match="The present data can't be saved"):
        run(RESTORE, saved, None)


def test_a_file_with_the_notice_of_nohup_is_refused(saved: Path) -> None:
    saved.write_text("nohup: ignoring input\n")

    with pytest.raises(Exception, match="already has text"):
        run(BACKUP, saved, None)


@pytest.fixture
def devices(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A stand-in for /dev, so that a regression can't replace a link of the machine."""
    devices = tmp_path / "dev"
    (devices / "shm").mkdir(parents=True)
    (tmp_path / "log").touch()
    for name in ("stderr", "shm/link"):
        (devices / name).symlink_to(tmp_path / "log")

    monkeypatch.setattr(backup_places, "DEVICE_DIRECTORIES", (devices,))
    return devices


@pytest.mark.parametrize("name", ["stderr", "shm/../stderr"])
def test_a_link_among_the_devices_is_refused(devices: Path, name: str) -> None:
    with pytest.raises(BackupError, match="is not a regular file"):
        backed_up(Source(), devices / name)

    assert (devices / name).is_symlink()


@pytest.mark.parametrize("name", ["new", "shm/new", "shm/link"])
def test_other_names_below_the_devices_are_written(devices: Path, name: str) -> None:
    backed_up(Source(), devices / name)

    assert verify(devices / name).keys == len(ITEMS)


def test_the_advice_for_a_failed_write_asks_for_a_new_name(tmp_path: Path) -> None:
    """The shell would empty an earlier backup of that name."""
    with pytest.raises(BackupError, match="FILE must be a new name"):
        backed_up(Source(), tmp_path / "missing" / "saved")
