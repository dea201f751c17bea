"""The guide's command for a second token of the administrator."""

from __future__ import annotations

import subprocess
from pathlib import Path

from tests.suites.manual import block


def test_the_token_file_changes_only_when_the_token_is_ready(tmp_path: Path) -> None:
    """Otherwise a gateway can log `token_file_changed`, and still refuse the new token."""
    (tmp_path / "token").write_text("old")
    keygen = "raftudp() { cp token meanwhile; echo '# comment'; echo new; }\n"
    command = block("guides/secure/tokens.md", ">> token").text
    subprocess.run(["sh", "-ec", keygen + command], cwd=tmp_path, check=True)
    assert (tmp_path / "meanwhile").read_text() == "old"
    assert (tmp_path / "token").read_text() == "old\nnew\n"
