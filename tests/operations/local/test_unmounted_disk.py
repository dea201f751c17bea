"""A data directory that is a link to a disk that is not mounted."""

from collections.abc import Callable
from functools import partial
from pathlib import Path

import pytest

from raftudp.errors import ConfigurationError
from raftudp.operations.local.kept_directory import KeptDirectory
from raftudp.system.disk.data_directory import DataDirectory

OF_UP = partial(KeptDirectory, replicas=None, base_port=None)
USERS = pytest.mark.parametrize("use", [DataDirectory, OF_UP], ids=["serve", "up"])


@USERS
@pytest.mark.parametrize("name", ["link", "link/data"])
def test_the_error_names_the_missing_target(
    tmp_path: Path, use: Callable[[Path], object], name: str
) -> None:
    """The target is not created, because the data would then be on the wrong disk."""
    target = tmp_path / "disk"
    (tmp_path / "link").symlink_to(target)

    with pytest.raises(ConfigurationError) as refusal:
        use(tmp_path / name)

    assert f"is a link to {target}, which does not exist); mount its disk" in str(refusal.value)
    assert not target.exists()


@USERS
def test_the_error_names_a_file_in_the_way(tmp_path: Path, use: Callable[[Path], object]) -> None:
    (tmp_path / "file").touch()

    with pytest.raises(ConfigurationError, match="file is not a directory"):
        use(tmp_path / "file" / "data")
