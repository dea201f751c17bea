"""The guide's commands that replace the administrator's token."""

import subprocess
from pathlib import Path

from tests.suites.manual import block, blocks


def test_the_token_file_changes_only_when_the_token_is_ready(tmp_path: Path) -> None:
    """Otherwise a gateway can log `token_file_changed`, and still refuse the new token."""
    (tmp_path / "token").write_text("old")
    keygen = "raftudp() { cp token meanwhile; echo '# comment'; echo new; }\n"
    command = block("guides/secure/tokens.md", ">> token").text
    subprocess.run(["sh", "-ec", keygen + command], cwd=tmp_path, check=True)
    assert (tmp_path / "meanwhile").read_text() == "old"
    assert (tmp_path / "token").read_text() == "old\nnew\n"


def test_only_the_new_token_is_left_after_each_change(tmp_path: Path) -> None:
    token = tmp_path / "token"
    token.write_text("first\n")
    token.chmod(0o600)
    steps = blocks("guides/secure/tokens.md", section="The administrator's token")
    for new in ("second", "third"):
        script = f"raftudp() {{ echo {new}; }}\n" + "".join(step.text for step in steps)
        subprocess.run(["sh", "-ec", script], cwd=tmp_path, check=True)
        assert token.read_text() == f"{new}\n"
    assert token.stat().st_mode & 0o777 == 0o600
