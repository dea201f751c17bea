"""`tox -e quick` finds the tests of what was changed."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from tests.changed_folders import changed_files, folders_for


@pytest.mark.parametrize(
    ("file", "folder"),
    [
        ("shell/raftudp_shell/entry.py", "shell"),
        ("raftudp/client/session/roster.py", "client"),
        ("tests/gateways/http/world.py", "gateways/http"),
        ("raftudp/core/store/keys/leases.py", "core/store"),
        ("tests/suites/fuzz/targets.py", "suites/fuzz"),
        ("tests/suites/kubernetes/conftest.py", "suites/repository"),
        ("raftudp/core/store/README.md", "suites/repository"),
    ],
)
def test_a_file_selects_its_tests(file: str, folder: str) -> None:
    is_source = not file.startswith("tests/") and file.endswith(".py")
    features = ["tests/suites/features"] if is_source else []
    assert folders_for([file]) == sorted([f"tests/{folder}", *features])


def test_a_shared_module_selects_the_main_parts() -> None:
    assert "tests/shell" in folders_for(["raftudp/limits.py"]) == folders_for([])


def test_committed_edited_and_new_files_count(tmp_path: Path) -> None:
    script = """
        commit() { git add . && git -c user.name=a -c user.email=a@a commit --no-gpg-sign -m a; }
        git init -b main; touch same edited; commit
        git switch -c work; touch committed; commit
        echo 1 >edited; touch new
    """
    subprocess.run(["sh", "-ec", script], cwd=tmp_path, check=True)
    assert changed_files(tmp_path) == ["committed", "edited", "new"]
