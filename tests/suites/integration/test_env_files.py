"""Other programs read the `.env` files that `export` writes."""

import json
import shutil
import subprocess
from collections.abc import Callable, Mapping
from itertools import product
from pathlib import Path
from typing import Any

import pytest

from raftudp.core.store.keys.items import Item
from raftudp_shell.running.key_files.file_warnings import FileWarnings
from raftudp_shell.running.key_files.format_names import FileFormat
from raftudp_shell.running.key_files.formats import lines_in

USUAL = ("line 1\nline 2", "a\tb", r"^\d+$", r"C:\temp\new", "it's", '{"a": "b"}', " $5 #1 ", "")
PARTS = (*"\\\"'$`# \t\nné", "${HOME}", "$(exit)", "B=1")
VALUES = {
    f"V{number}": value
    for number, value in enumerate((*USUAL, *map("".join, product(PARTS, repeat=2))))
}


def in_shell(shell: str, path: Path) -> dict[str, str]:
    out = subprocess.check_output([shell, "-c", 'set -a; . "$0"; env -0', path]).decode()
    return dict(each.split("=", 1) for each in out.split("\0") if each)


def in_python_dotenv(path: Path) -> Any:
    return pytest.importorskip("dotenv").dotenv_values(path)


def in_node(path: Path) -> Any:
    is_current = "process.exit(parseInt(process.versions.node) >= 26 ? 0 : 1)"
    if not shutil.which("node") or subprocess.call(["node", "-e", is_current]):
        pytest.skip("Node.js 26 is not installed")

    command = ["node", f"--env-file={path}", "-p", "JSON.stringify(process.env)"]
    return json.loads(subprocess.check_output(command))


READERS: dict[str, Callable[[Path], Mapping[str, str]]] = {
    "bash": lambda path: in_shell("bash", path),
    "sh": lambda path: in_shell("sh", path),
    "python-dotenv": in_python_dotenv,
    "node": in_node,
}


def exported(values: Mapping[str, str]) -> tuple[str, list[str]]:
    warnings = FileWarnings()
    items = (Item(name.encode(), value.encode(), 1) for name, value in values.items())
    return "".join(lines_in(FileFormat.ENV, items, warnings)), warnings.lines()


@pytest.mark.parametrize("reader", READERS)
def test_a_value_without_a_warning_is_read_exactly(tmp_path: Path, reader: str) -> None:
    """Values with a warning do not spoil their neighbours. Shells read those too."""
    (tmp_path / "file").write_text(exported(VALUES)[0], "utf-8")
    found = READERS[reader](tmp_path / "file")
    for name, value in VALUES.items():
        if reader.endswith("sh") or not exported({name: value})[1]:
            assert found.get(name) == value


def test_usual_values_need_no_warning() -> None:
    """Otherwise the test above would prove nothing."""
    assert not exported({f"V{number}": value for number, value in enumerate(USUAL)})[1]


@pytest.mark.parametrize(
    ("name", "value"),
    [("A", "a\r\n"), ("A", "\0"), ("A", "'\""), ("A", r"\\host"), ("A", "${B}"), ("a.b", "1")],
)
def test_a_warning_names_the_key(name: str, value: str) -> None:
    """No spelling of these works in all programs."""
    (warning,) = exported({name: value})[1]
    assert warning.startswith(f"Warning: '{name}': ")
