"""Programs that delete old temporary files skip directories that are in use."""

import fcntl
import os
import tempfile
from collections.abc import Callable
from pathlib import Path

import pytest

from raftudp.operations.local.kept_directory import KeptDirectory
from raftudp.operations.local.temporary_directory import TemporaryDirectory
from raftudp.system.disk.data_directory import DataDirectory


def is_locked(path: Path) -> bool:
    """Whether systemd-tmpfiles would skip this directory."""
    descriptor = os.open(path, os.O_RDONLY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return True
    finally:
        os.close(descriptor)
    return False


def temporary(_path: Path) -> tuple[Path, Callable[[], None]]:
    directory = TemporaryDirectory()
    return directory.path, directory.leave


def kept(path: Path) -> tuple[Path, Callable[[], None]]:
    directory = KeptDirectory(path, replicas=None, base_port=None)
    return path, directory.remove


def data(path: Path) -> tuple[Path, Callable[[], None]]:
    return path, DataDirectory(path).close


@pytest.mark.parametrize("use", [temporary, kept, data])
def test_a_directory_in_use_is_locked(
    use: Callable[[Path], tuple[Path, Callable[[], None]]],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Otherwise its key and its marker file would be deleted after ten days."""
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    path, end = use(tmp_path)
    assert is_locked(path)
    end()
    assert not is_locked(path)


def test_a_directory_that_the_user_has_locked_is_used(tmp_path: Path) -> None:
    """For example with `flock DIR raftudp serve`."""
    descriptor = os.open(tmp_path, os.O_RDONLY)
    fcntl.flock(descriptor, fcntl.LOCK_EX)
    DataDirectory(tmp_path).close()
    os.close(descriptor)
