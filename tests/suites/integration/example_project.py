"""Writes the project of the manual's guide to testing."""

from pathlib import Path

from tests.suites.manual import block

PAGE = "guides/python/testing.md"


def write_project(folder: Path, *names: str) -> None:
    for name in names:
        (folder / name).write_text(block(PAGE, f"# {name}\n").text)
    if "conftest.py" in names:
        (folder / "pytest.ini").write_text(block(PAGE, "# pytest.ini").text)
