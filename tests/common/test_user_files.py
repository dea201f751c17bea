"""Paths that a user can't have meant, and files that are larger than they may be."""

from pathlib import Path

import pytest
from click.testing import CliRunner

from raftudp.cli.main import main
from raftudp.common.user_files import read_limited, why_not_new, why_odd

ODD = [
    '"/data"',
    "'/data'",
    "/data # the volume",
    "/data #the volume",
    "~/data",
    "~",
    "$HOME/data",
    "${HOME}/data",
    "/data/$(NAME)",
    "/data ",
    " /data",
    "“/data”",
]


@pytest.mark.parametrize("path", ODD)
def test_a_path_that_is_not_meant_as_written(
    path: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Nothing is created there, but what an earlier version created is still used."""
    monkeypatch.chdir(tmp_path)
    assert why_not_new(path).startswith(repr(path))
    inside = str(tmp_path) + path if path.startswith("/") else path
    Path(inside).mkdir(parents=True)
    assert why_odd(inside)
    assert why_not_new(inside) is None
    is_absolute = inside.startswith("/")
    assert (why_not_new(f"{inside}/ss-0") is None) == is_absolute, "such as /mnt/Disk #1/ss-0"


@pytest.mark.parametrize("path", ["/data", "data/ss-0", "/srv/~a", "a#1", "It's", "a b", "c$/d"])
def test_an_ordinary_path(path: str) -> None:
    """Only what a shell would have changed is odd."""
    assert why_odd(path) is None
    assert why_not_new(path) is None


def test_a_file_of_the_maximum_size_is_read(tmp_path: Path) -> None:
    """One byte more is refused, and so is a file without an end."""
    file = tmp_path / "file"
    file.write_bytes(bytes(2048))
    assert read_limited(file, 2048) == bytes(2048)
    for path, maximum in ((file, 2047), (Path("/dev/zero"), 2048)):
        with pytest.raises(OSError, match=r"more than 2.00 KiB"):
            read_limited(path, maximum)


def test_a_command_creates_nothing_at_such_a_path(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The user would not find the key."""
    monkeypatch.chdir(tmp_path)
    done = CliRunner().invoke(main, ["keygen", "$KEY"])
    assert done.exit_code == 2 and "contains a variable" in done.stderr
    assert not any(tmp_path.iterdir())
