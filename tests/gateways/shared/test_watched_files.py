"""A gateway notices new contents of its files, however they got there."""

import json
import os
from collections.abc import Callable, Iterator
from pathlib import Path
from unittest.mock import Mock

import pytest

from raftudp.errors import ConfigurationError
from raftudp.gateways.shared.gateway_log import GatewayLog
from raftudp.gateways.shared.watched_files import WatchedFiles
from raftudp.server.runtime.setting import LogFormat


class Reader:
    """Uses a file as Kubernetes mounts it. Only texts that end with a full stop are valid."""

    def __init__(self, folder: Path, log: GatewayLog) -> None:
        self.path = folder / "file"
        self.path.symlink_to("..data/file")
        swap_link(self.path, "one.")
        self.loaded: list[str] = []
        self.files = WatchedFiles("text", [self.path], self._load, log)

    def _load(self) -> None:
        text = self.path.read_text() if self.path.exists() else "missing"
        if not text.endswith("."):
            raise ConfigurationError(text)
        self.loaded.append(text)

    def check(self, times: int) -> list[str]:
        """Returns the events in the log."""
        for _ in range(times):
            self.files.check()
        lines = self.path.with_name("log").read_text().splitlines()
        return [json.loads(line)["event"] for line in lines]


@pytest.fixture
def reader(tmp_path: Path) -> Iterator[Reader]:
    """It has read `one.`"""
    with (tmp_path / "log").open("wb") as log:
        yield Reader(tmp_path, GatewayLog(LogFormat.JSON, "info", log.fileno()))


def overwrite(path: Path, text: str) -> None:
    """The inode and the time stay the same."""
    before = path.stat()
    path.write_text(text)
    os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))


def rename(path: Path, text: str) -> None:
    """As most programs that renew certificates do."""
    path.with_name("new").write_text(text)
    path.with_name("new").replace(path)


def swap_link(path: Path, text: str) -> None:
    """As the kubelet does."""
    path.with_name(text).mkdir()
    (path.with_name(text) / path.name).write_text(text)
    path.with_name("new").symlink_to(text)
    path.with_name("new").replace(path.with_name("..data"))


@pytest.mark.parametrize("replace", [overwrite, rename, swap_link])
def test_a_change_is_loaded_once(reader: Reader, replace: Callable[[Path, str], None]) -> None:
    """Files that stay the same are not loaded."""
    assert reader.check(3) == []
    replace(reader.path, "two.")
    assert reader.check(4) == ["text_changed"]
    assert reader.loaded == ["one.", "two."]


def test_a_file_that_still_grows_is_not_loaded(reader: Reader) -> None:
    """The first part of a list of authorities is valid too."""
    for text in ("two.", "two.three."):
        reader.path.write_text(text)
        assert reader.check(1) == []
    reader.check(1)
    assert reader.loaded == ["one.", "two.three."]


def test_each_error_is_logged_once(reader: Reader) -> None:
    """The end of the errors is logged too, even if the old contents return."""
    reader.path.write_text("tw")
    assert reader.check(5) == ["text_invalid"]
    reader.path.unlink()
    assert reader.check(5) == ["text_invalid"] * 2
    reader.path.write_text("one.")
    assert reader.check(5)[2:] == ["text_changed"]


def test_a_pipe_is_not_read_again(reader: Reader) -> None:
    """Nobody writes to it, so the gateway would wait for ever."""
    reader.path.unlink()
    os.mkfifo(reader.path)
    reader.check(3)
    assert reader.files.reload()
    assert reader.loaded == ["one."]


def test_a_change_beside_a_pipe_is_refused(tmp_path: Path) -> None:
    """It can't be loaded, so it must not look as if it were in force."""
    pipe = tmp_path / "pipe"
    os.mkfifo(pipe)
    path = tmp_path / "file"
    path.write_text("one")
    files = WatchedFiles("text", [pipe, path], lambda: None, Mock())
    path.write_text("two")
    assert not files.reload() and "restart" in files.error
    path.write_text("one")
    assert files.reload() and not files.error


def test_a_bug_is_a_refusal_too(reader: Reader) -> None:
    """It is logged once, and not at each check."""
    reader.path.write_bytes(b"\xff.")
    assert reader.check(5) == ["http_failed", "text_invalid"]
    assert "UnicodeDecodeError" in reader.files.error
