"""What `raftudp up` prints when it has created a cluster."""

import shlex
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from click.testing import CliRunner

from raftudp.cli import up
from raftudp.common.connection import ConnectionSettings


def test_the_command_for_a_second_terminal(monkeypatch: pytest.MonkeyPatch) -> None:
    """It works in a terminal that does not find the program. It has options only if
    `raftudp shell` would not find this cluster.
    """
    cluster: Any = SimpleNamespace(
        addresses={"ss-0": "127.0.0.1:6000", "ss-1": "127.0.0.1:6001"},
        marker_file=Path("/a b/marker"),
        key_file=Path("/a b/key"),
    )
    monkeypatch.setattr(up, "programs_directory", lambda: "/my venv/bin")
    own = ConnectionSettings("ss-0=127.0.0.1:6000,ss-1=127.0.0.1:6001", "/a b/key", None)
    monkeypatch.setattr(up, "find_connection", lambda: own)
    short = up._second_terminal(cluster, is_recorded=True)
    assert short == "In another terminal: '/my venv/bin'/raftudp shell"
    first, command = up._second_terminal(cluster, is_recorded=False).splitlines()
    monkeypatch.setattr(up, "find_connection", lambda: own._replace(servers="other:6000"))
    assert up._second_terminal(cluster, is_recorded=True).splitlines() == [first, command]
    assert first == "In another terminal:"
    assert shlex.split(command) == [
        *("/my venv/bin/raftudp-shell", "--servers", "127.0.0.1:6000,127.0.0.1:6001"),
        *("--key-file", "/a b/key", "--marker", "/a b/marker"),
    ]


def test_a_temporary_directory_that_cannot_be_created(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The error names the place, and says how to choose another one."""
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path / "missing"))
    done = CliRunner().invoke(up.up, ["-c", "exit"])
    assert done.exit_code == 1
    assert f"(No such file or directory: {tmp_path}/missing" in done.stderr
    assert "set TMPDIR" in done.stderr
