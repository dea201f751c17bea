"""`submit read --raw` and `submit write --file`: values are read and written without changes."""

import io
import re
from pathlib import Path

import pytest

from raftudp.limits import VALUE_BYTES_MAXIMUM
from raftudp_shell.printing.command_results import ExitStatus
from raftudp_shell.running.value_files import as_utf8, paths_beginning
from tests.in_memory_cluster import one_replica
from tests.shell.clusters import values_of, with_keys
from tests.shell.running import Captured, as_at_a_terminal, run, run_commands

BINARY = bytes(range(256)) + b"\n"


def test_a_file_is_written_and_read_byte_for_byte(
    capfdbinary: pytest.CaptureFixture[bytes], tmp_path: Path
) -> None:
    """Nothing is added or removed."""
    (tmp_path / "a file").write_bytes(BINARY)
    cluster = one_replica()
    assert run(cluster, f"put k --file '{tmp_path}/a file'") is ExitStatus.DONE
    assert cluster.value(b"k") == BINARY
    capfdbinary.readouterr()
    assert run(cluster, "get k --raw") is ExitStatus.DONE
    assert capfdbinary.readouterr().out == BINARY


def test_an_absent_key_has_no_value(capsys: Captured) -> None:
    """The exit status distinguishes it from an empty value."""
    cluster = with_keys({b"empty": b""})
    assert run(cluster, "get empty --raw") is ExitStatus.DONE
    assert run(cluster, "get k --raw") is ExitStatus.FAILED
    assert capsys.readouterr() == ("", "line 1: k is absent\n")


def test_a_file_that_cannot_be_read_changes_nothing(capsys: Captured, tmp_path: Path) -> None:
    """It is missing, a directory or too large, or it is standard input, which has the commands."""
    (tmp_path / "large").write_bytes(bytes(VALUE_BYTES_MAXIMUM + 1))
    cluster = with_keys({b"k": b"old"})
    for name, why in (
        (tmp_path / "missing", "No such file or directory"),
        (tmp_path, "Is a directory"),
        (tmp_path / "large", "larger than a value may be (1.5 MiB)"),
        ("-", "standard input has the commands"),
    ):
        assert run(cluster, f"submit write k --file {name}") is ExitStatus.FAILED
        assert why in capsys.readouterr().err
    assert values_of(cluster) == {b"k": b"old"}


def test_paths_are_completed(tmp_path: Path) -> None:
    """A directory ends in a slash. Hidden files are offered after a dot."""
    (tmp_path / "data").mkdir()
    (tmp_path / "date").touch()
    (tmp_path / ".hidden").touch()
    assert paths_beginning(f"{tmp_path}/dat") == [f"{tmp_path}/data/", f"{tmp_path}/date"]
    assert paths_beginning(f"{tmp_path}/.h") == [f"{tmp_path}/.hidden"]
    assert f"{tmp_path}/.hidden" not in paths_beginning(f"{tmp_path}/")
    assert paths_beginning(f"{tmp_path}/none/") == []


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_text_of_windows_editors_is_stored_as_utf_8(
    capsys: Captured, tmp_path: Path, encoding: str
) -> None:
    """Without the byte-order mark, and with a note.

    Binary data that begins with the same bytes is not changed.
    """
    (tmp_path / "text").write_text("año\n", encoding=encoding)
    cluster = one_replica()
    run(cluster, f"put k --file {tmp_path}/text")
    assert cluster.value(b"k") == "año\n".encode()
    assert "stored as UTF-8" in capsys.readouterr().err
    for binary in (b"\xff\xfe\x00\xd8", b"\xef\xbb\xbf\x00\x01", b"\xff\xfe\x01"):
        assert as_utf8(binary) == binary


def test_the_exact_bytes_of_a_file_can_be_stored(
    capsys: Captured, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """With the byte-order mark. The path can begin with `~`, also after `=`."""
    monkeypatch.setenv("HOME", str(tmp_path))
    data = "año\n".encode("utf-16")
    (tmp_path / "text").write_bytes(data)
    cluster = one_replica()
    assert run(cluster, "put k --file=~/text --exact") is ExitStatus.DONE
    assert cluster.value(b"k") == data
    assert capsys.readouterr().err == ""
    assert run(cluster, "put k v --exact") is ExitStatus.WRONG_USAGE


def test_standard_input_is_read_once(capsys: Captured, monkeypatch: pytest.MonkeyPatch) -> None:
    """A second command would get nothing from it, and would empty its key."""
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(b"new")))
    cluster = with_keys({b"b": b"old"})
    lines = ("put a --file -", "put b --file -")
    assert run_commands(cluster, *lines) is ExitStatus.FAILED
    assert "was read by an earlier command" in capsys.readouterr().err
    assert (cluster.value(b"a"), cluster.value(b"b")) == (b"new", b"old")


@pytest.mark.parametrize("line", ["get k --raw", "export --format env"])
def test_no_control_character_reaches_a_terminal(
    capsys: Captured, monkeypatch: pytest.MonkeyPatch, line: str
) -> None:
    """Another user's value could otherwise control it."""
    as_at_a_terminal(monkeypatch)
    run(with_keys({b"k": b"a\x1b[2Jb"}), line)
    out = capsys.readouterr().out
    assert "a\\x1b[2Jb" in out and "\x1b" not in out


@pytest.mark.parametrize("variable", ["FORCE_COLOR", "TTY_COMPATIBLE"])
@pytest.mark.parametrize(
    "line",
    ["get k --raw", "ls --values", "export", "get k", "ls", "status", "members", "help", "x"],
)
def test_a_variable_for_colours_changes_only_colours(
    capsysbinary: pytest.CaptureFixture[bytes],
    monkeypatch: pytest.MonkeyPatch,
    variable: str,
    line: str,
) -> None:
    cluster = with_keys({b"k": bytes(range(256))})
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.delenv(variable, raising=False)
    run(cluster, line)
    plain = capsysbinary.readouterr()
    monkeypatch.setenv(variable, "1")
    run(cluster, line)
    coloured = capsysbinary.readouterr()
    assert [re.sub(rb"\x1b\[[\d;]*m", b"", text) for text in coloured] == list(plain)
    if line in ("get k --raw", "ls --values", "export"):
        assert coloured.out == plain.out
    if line in ("ls", "status", "x") and variable == "FORCE_COLOR":
        assert coloured != plain


def test_a_line_end_is_not_empty_input(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(b"\n")))
    cluster = one_replica()
    assert run_commands(cluster, "put a --file -") == 0
    assert cluster.value(b"a") == b"\n"
