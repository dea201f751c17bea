"""Finding a user's class by its name, with clear errors."""

import sys
from pathlib import Path

import pytest

from raftudp.core.state_machines.loading import find_machine
from raftudp.errors import ConfigurationError

GOOD = """
class Good:
    version = 1
    def apply(self, command): return b""
    def read(self, query): return b""
    def save(self): return b""
    def load(self, data): pass
"""


@pytest.fixture(autouse=True)
def own_path(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Changes of the import path and the imported modules end with the test."""
    monkeypatch.setattr(sys, "path", list(sys.path))
    monkeypatch.setattr(sys, "modules", {**sys.modules})
    monkeypatch.chdir(tmp_path)


def test_a_class_in_the_working_directory(tmp_path: Path) -> None:
    """The directory comes last, so that its files replace no module of Python."""
    (tmp_path / "own_machine.py").write_text(GOOD)
    assert find_machine("own_machine:Good").__name__ == "Good"
    assert sys.path[-1] == str(tmp_path)


@pytest.mark.parametrize(
    ("name", "text", "reason"),
    [
        ("broken", GOOD, "'broken' names no class; give MODULE:CLASS, for example bank:Bank"),
        ("broken:", GOOD, "'broken:' names no class"),
        ("../broken:Good", GOOD, "names no class"),
        ("absent:Good", GOOD, "there is no module absent in "),
        ("absent.part:Good", GOOD, "ModuleNotFoundError"),
        ("broken:Bad", GOOD, r"broken\.py has no class Bad"),
        ("broken:Good", "Good = 5", "has no class Good"),
        ("broken:Good", "\nimport absent", r"ModuleNotFoundError: .* \(.*broken\.py, line 2\)"),
        ("broken:Good", "\n\ndef (", r"SyntaxError: .* \(broken\.py, line 3\)$"),
        ("broken:Good", "raise SystemExit(3)", "broken can't be imported: SystemExit: 3"),
        ("broken:Good", "class Good: pass", "lacks version, apply, read, save, load"),
        ("broken:Good", f"{GOOD}    def __init__(self, name): pass", "missing 1 required"),
        ("broken:Good", GOOD.replace("pass", "1/0"), r"ZeroDivisionError: .*broken\.py, line 7"),
    ],
)
def test_errors_say_what_is_wrong(name: str, text: str, reason: str, tmp_path: Path) -> None:
    """With the place in the user's code, and on one line."""
    (tmp_path / "broken.py").write_text(text)
    with pytest.raises(ConfigurationError, match=reason) as caught:
        find_machine(name)
    assert "\n" not in str(caught.value)
