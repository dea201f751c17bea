"""The advice for a data directory that can't be opened."""

import errno
import os
from pathlib import Path
from unittest.mock import patch

import pytest

from raftudp.errors import ConfigurationError
from raftudp.system.disk.data_directory import DataDirectory


def test_a_directory_of_another_user_needs_a_new_owner(tmp_path: Path) -> None:
    """With another directory, the replica would start without its data."""
    with (
        patch("os.open", side_effect=PermissionError(errno.EACCES, "Permission denied")),
        pytest.raises(ConfigurationError, match=rf"\(ID {os.geteuid()}\) the owner of this"),
    ):
        DataDirectory(tmp_path)
