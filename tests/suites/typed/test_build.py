"""One wheel serves all machines and all versions of Python."""

import shutil
import subprocess
import sys
from pathlib import Path
from zipfile import ZipFile

import pytest

pytestmark = pytest.mark.thorough
ROOT = Path(__file__).resolve().parents[3]


def test_the_wheel_is_pure(tmp_path: Path) -> None:
    """It is also pure if an editable installation of 0.11.13 has left its C module in the clone."""
    for name in ("raftudp", "shell"):
        shutil.copytree(ROOT / name, tmp_path / name, ignore=shutil.ignore_patterns("__pycache__"))
    for name in ("pyproject.toml", "README.md", ".gitignore"):
        shutil.copy(ROOT / name, tmp_path)

    stale = tmp_path / "raftudp" / "native" / "_native.abi3.so"
    stale.parent.mkdir(exist_ok=True)
    stale.touch()

    command = [sys.executable, "-m", "hatchling", "build", "-t", "wheel"]
    subprocess.run(command, cwd=tmp_path, check=True, capture_output=True)

    (wheel,) = tmp_path.glob("dist/*.whl")
    assert wheel.name.endswith("-py3-none-any.whl")
    with ZipFile(wheel) as packed:
        suffixes = {Path(name).suffix for name in packed.namelist()}
    assert ".py" in suffixes and not suffixes & {".c", ".h", ".so"}
