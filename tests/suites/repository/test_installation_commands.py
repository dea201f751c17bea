"""The manual's commands for an installation don't rely on the machine's own Python, which may be
too old.
"""

import re
from pathlib import Path

from raftudp.common.sqlite import NO_SQLITE

ROOT = Path(__file__).resolve().parents[3]
PAGES = [ROOT / "README.md", ROOT / ".github/CONTRIBUTING.md", *ROOT.glob("raftudp/docs/**/*.md")]
INSTALLS = re.compile(r"\b(pip3?|pipx|uv tool) install [^`]|-m venv ")
NAMES_PYTHON = re.compile(r"python3\.15(/bin/python3)? -m venv |--python python3\.15 ")


def test_each_line_that_installs_names_its_python() -> None:
    lines = [line for page in PAGES for line in page.read_text().splitlines()]
    commands = list(filter(INSTALLS.search, lines))

    assert commands
    assert [command for command in commands if not NAMES_PYTHON.search(command)] == []


def test_the_advice_for_a_missing_sqlite_names_a_python_that_is_new_enough() -> None:
    assert "Python 3.15" in NO_SQLITE and "distribution" not in NO_SQLITE
