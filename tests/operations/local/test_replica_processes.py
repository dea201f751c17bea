"""The processes of the cluster on this machine: how they are started."""

import sys
from pathlib import Path

import pytest

from raftudp.operations.local.replica_processes import import_path_options
from tests.child_programs import run_program


def test_a_file_in_the_working_directory_is_not_imported(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A user's `queue.py` does not take the place of Python's own module in a replica."""
    (tmp_path / "queue.py").write_text("raise SystemExit('the file of the user was imported')\n")
    monkeypatch.chdir(tmp_path)
    command = [sys.executable, *import_path_options(), "-m", "raftudp", "serve", "--help"]
    done = run_program(command)
    assert done.returncode == 0, done.stderr
    assert "Usage: " in done.stdout
