"""A backup is written neither among messages nor over a link of the system."""

from __future__ import annotations

from contextlib import redirect_stderr, redirect_stdout
from pathlib import Path
from types import ModuleType
from unittest.mock import MagicMock

import pytest

from raftudp.cli import backup, restore
from raftudp.errors import BackupError
from raftudp.operations.administration import backup_places
from raftudp.operations.administration.backup_file import verify
from raftudp.operations.administration.replacement import Replacement
from tests.operations.administration.backup_source import CLUSTER, ITEMS, Source, backed_up

SERVERS = "--servers=ss-0=127.0.0.1:9"
"""No test sends a request to this address."""


def run_with_joined_outputs(module: ModuleType, path: Path, *arguments: str) -> None:
    """Run the command of a module, as with `> path 2>&1`."""
    name = module.__name__.rpartition(".")[2]
    with path.open("w") as file, redirect_stdout(file), redirect_stderr(file):
        getattr(module, f"{name}_command").main([SERVERS, *arguments], standalone_mode=False)


def test_a_backup_leaves_out_its_messages(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(backup, "Client", MagicMock())
    monkeypatch.setattr(backup, "_back_up_cluster", lambda _, place, __: backed_up(Source(), place))

    run_with_joined_outputs(backup, tmp_path / "saved", "-")

    assert verify(tmp_path / "saved").keys == len(ITEMS)
    assert b"Saved" not in (tmp_path / "saved").read_bytes()


def test_a_restore_refuses_to_save_among_its_messages(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def replace_data(*_: object, replacement: Replacement, **__: object) -> None:
        replacement.confirm(CLUSTER.cluster_id, ["The data is replaced."])
        pytest.fail("the restore went on")

    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(restore, "client_of", MagicMock())
    monkeypatch.setattr(restore, "restore", replace_data)
    backed_up(Source(), Path("monday"))
    options = ["--marker=marker", f"--yes={CLUSTER.cluster_id.hex()}", "--save-current=-"]

    with pytest.raises(Exception, match="The present data can't be saved"):
        run_with_joined_outputs(restore, tmp_path / "saved", "monday", *options)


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
