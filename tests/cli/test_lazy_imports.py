"""A command that imports lazily still imports the user's code eagerly."""

import subprocess
import sys
from pathlib import Path


def test_a_backup_imports_the_users_code_eagerly(tmp_path: Path) -> None:
    """A state machine may import a module only for its effects."""
    (tmp_path / "bank.py").write_text("import registration")
    (tmp_path / "registration.py").write_text("print('is registered')")
    arguments = ["backup", "--from-directory=.", "--machine=bank:Bank", "saved"]

    done = subprocess.run(
        [sys.executable, "-m", "raftudp", *arguments],
        cwd=tmp_path,
        capture_output=True,
        text=True,
        check=False,
    )

    assert "is registered" in done.stdout, done.stderr
