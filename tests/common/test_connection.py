"""Options come first, then the environment, then a running `raftudp up` of the same user."""

import os
from pathlib import Path
from unittest.mock import Mock

import pytest

from raftudp.common.connection import find_connection, recorded, state_directory
from raftudp.errors import ConfigurationError


@pytest.fixture
def key(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A key file with an unusual name, and an empty state directory."""
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    path = tmp_path / "the kéy"
    path.touch()
    return path


def assert_nothing_is_found() -> None:
    """The error says how to get a cluster."""
    with pytest.raises(ConfigurationError, match=r"RAFTUDP_SERVERS=.*\nraftudp up$"):
        find_connection()


def test_the_order_of_the_sources(key: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The key of `raftudp up` is never used for other servers."""
    with recorded("up:1", key, Path("/marker")):
        assert find_connection() == ("up:1", str(key), "/marker")
        assert find_connection(key_file="mine") == ("up:1", "mine", "/marker")
        monkeypatch.setenv("RAFTUDP_SERVERS", "variable:1\r")
        assert find_connection() == ("variable:1", None, None)
        monkeypatch.setenv("RAFTUDP_KEY_FILE", "variable")
        assert find_connection("option:1") == ("option:1", "variable", None)
        assert find_connection(key_file="option") == ("variable:1", "option", None)


def test_the_user_chooses_between_two_runs(key: Path) -> None:
    """A guess could write to the wrong cluster."""
    with recorded("one:1", key, key):
        with recorded("two:1", key, key), pytest.raises(ConfigurationError) as raised:
            find_connection()
        assert f"\nexport RAFTUDP_SERVERS=two:1 RAFTUDP_KEY_FILE='{key}'" in str(raised.value)
        assert find_connection().servers == "one:1"
    assert_nothing_is_found()


def test_records_that_another_user_could_write_are_not_used(
    key: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """They could lead a program to that user's servers."""
    with recorded("up:1", key, key):
        with monkeypatch.context() as patch:
            patch.setattr(os, "geteuid", lambda: os.getuid() + 1)
            assert_nothing_is_found()
        (state_directory() / "up").chmod(0o777)
        assert_nothing_is_found()
        with pytest.raises(OSError, match="other users can write"), recorded("up:2", key, key):
            pass


def test_a_damaged_record_is_ignored(key: Path) -> None:
    """Only its owner can read it."""
    with recorded("up:1", key, key):
        (record,) = (state_directory() / "up").iterdir()
        assert record.stat().st_mode & 0o777 == 0o600
        record.write_bytes(b"\xff")
        assert_nothing_is_found()


def test_a_user_without_a_home_directory(monkeypatch: pytest.MonkeyPatch) -> None:
    """A container may run with an ID that has no entry in /etc/passwd."""
    monkeypatch.delenv("XDG_STATE_HOME", raising=False)
    monkeypatch.setattr(Path, "home", Mock(side_effect=RuntimeError))
    assert_nothing_is_found()
    with pytest.raises(OSError, match="set XDG_STATE_HOME"):
        state_directory()
