"""One wheel serves all machines, and a build ends at once where raftudp can't run."""

import ast
import shutil
import subprocess
import sys
import tarfile
from pathlib import Path
from zipfile import ZipFile

import pytest

pytestmark = pytest.mark.thorough
ROOT = Path(__file__).resolve().parents[3]
HOOK = "raftudp/build_hook.py"


@pytest.fixture
def source(tmp_path: Path) -> Path:
    for name in ("raftudp", "shell"):
        shutil.copytree(ROOT / name, tmp_path / name, ignore=shutil.ignore_patterns("__pycache__"))
    for name in ("pyproject.toml", "README.md", ".gitignore"):
        shutil.copy(ROOT / name, tmp_path)
    return tmp_path


def test_the_wheel_is_pure(source: Path) -> None:
    """It is also pure if an editable installation of 0.11.13 has left its C module in the clone."""
    stale = source / "raftudp" / "native" / "_native.abi3.so"
    stale.parent.mkdir(exist_ok=True)
    stale.touch()

    command = [sys.executable, "-m", "hatchling", "build", "-t", "wheel"]
    subprocess.run(command, cwd=source, check=True, capture_output=True)

    (wheel,) = source.glob("dist/*.whl")
    assert wheel.name.endswith("-py3-none-any.whl")
    with ZipFile(wheel) as packed:
        names = packed.namelist()
    suffixes = {Path(name).suffix for name in names}
    assert ".py" in suffixes and not suffixes & {".c", ".h", ".so"}
    assert HOOK not in names


def test_the_source_archive_has_the_hook(source: Path) -> None:
    command = [sys.executable, "-m", "hatchling", "build", "-t", "sdist"]
    subprocess.run(command, cwd=source, check=True, capture_output=True)

    (archive,) = source.glob("dist/*.tar.gz")
    with tarfile.open(archive) as packed:
        assert HOOK in [name.partition("/")[2] for name in packed.getnames()]


@pytest.mark.parametrize("function", ["build_wheel", "build_editable"])
@pytest.mark.parametrize(
    ("pretence", "message"),
    [
        ("sys.version_info = (3, 13, 9)", "needs Python 3.14 or later, but this is Python 3.13."),
        ("sys.platform = 'win32'", "does not run on Windows"),
    ],
)
def test_a_build_is_refused(function: str, pretence: str, message: str, tmp_path: Path) -> None:
    program = (
        "import sys, hatchling.build, hatchling.builders.wheel\n"
        f"{pretence}\n"
        f"hatchling.build.{function}(sys.argv[1])"
    )
    command = [sys.executable, "-c", program, tmp_path]
    done = subprocess.run(command, cwd=ROOT, check=False, capture_output=True, text=True)

    assert done.returncode == 1 and message in done.stderr
    assert "Traceback" not in done.stderr
    assert not list(tmp_path.iterdir())


def test_old_pythons_can_parse_the_hook() -> None:
    ast.parse((ROOT / HOOK).read_text(), feature_version=(3, 8))
