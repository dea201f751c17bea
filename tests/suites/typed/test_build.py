"""The wheel has the native module if there is a compiler, and can be built without one."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path
from zipfile import ZipFile

import pytest

pytestmark = pytest.mark.thorough
ROOT = Path(__file__).resolve().parents[3]
LIBRARY = "raftudp/native/_native.abi3.so"
REASON = "raftudp/native/not_built.txt"


def build(directory: Path, environment: dict[str, str]) -> tuple[Path, str]:
    """Build a wheel. Returns it, and the output."""
    done = subprocess.run(
        [sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", str(directory)],
        cwd=ROOT,
        env={**os.environ, **environment},
        check=True,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )
    (wheel,) = directory.glob("*.whl")
    return wheel, done.stdout


def test_one_wheel_has_the_module_for_all_versions_of_python(tmp_path: Path) -> None:
    """It contains the compiled module, and none of the files that only a build needs."""
    wheel, _ = build(tmp_path, {})
    assert "-cp311-abi3-linux_" in wheel.name
    with ZipFile(wheel) as packed:
        files = {name for name in packed.namelist() if name.startswith("raftudp/native/")}
    assert files == {
        LIBRARY,
        "raftudp/native/README.md",
        "raftudp/native/__init__.py",
        "raftudp/native/_native.pyi",
    }


@pytest.mark.parametrize(
    ("compiler", "why"),
    [
        ("/missing/cc", "/missing/cc: No such file or directory"),
        ("false", "`false` failed with exit status 1"),
    ],
)
def test_without_a_compiler_the_wheel_works_everywhere(
    compiler: str, why: str, tmp_path: Path
) -> None:
    """The build succeeds, and says once what is missing and what to do.

    pip hides this output, so the wheel has the reason too, for `raftudp --version`.
    """
    wheel, output = build(tmp_path, {"CC": compiler})
    assert wheel.name.endswith("-py3-none-any.whl")
    assert output.count("without its native module") == 1
    assert why in output
    assert "install a C compiler" in output
    with ZipFile(wheel) as packed:
        assert LIBRARY not in packed.namelist()
        assert packed.read(REASON).decode() == why


def test_a_free_threaded_python_gets_no_module_and_no_advice(tmp_path: Path) -> None:
    """A compiler would not help."""
    pretend = "import sys, sysconfig; sysconfig.get_config_vars(); sys.abiflags = 't'"
    (tmp_path / "sitecustomize.py").write_text(pretend)
    wheel, output = build(tmp_path, {"PYTHONPATH": str(tmp_path), "CC": "false"})
    assert wheel.name.endswith("-py3-none-any.whl") and "compiler" not in output


def test_an_old_python_is_refused_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    from raftudp.native.build_hook import NativeModule

    monkeypatch.setattr(sys, "version_info", (3, 10, 12))
    with pytest.raises(SystemExit, match=r"3\.11 or later, but this is Python 3\.10\."):
        NativeModule.initialize(None, "standard", {})
