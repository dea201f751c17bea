"""The module is loaded if it is there and not disabled. Otherwise raftudp says why not."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
import sysconfig
from pathlib import Path
from unittest.mock import Mock

import pytest

from raftudp import limits, native
from raftudp.common.old_data.limits import KEY_BYTES_OLD
from raftudp.core.congestion import runs
from raftudp.core.store import sessions
from raftudp.core.store.keys import records

FOLDER = Path(native.__file__).parent


@pytest.mark.parametrize("value", ["0", "false", " OFF "])
def test_a_variable_disables_the_module(value: str) -> None:
    """`--version` says so."""
    done = subprocess.run(
        [sys.executable, "-m", "raftudp", "--version"],
        env={native.VARIABLE: value},
        capture_output=True,
        text=True,
        check=True,
    )
    assert done.stdout.endswith("(native module not active: disabled by RAFTUDP_NATIVE)\n")


def test_the_module_is_active_where_it_can_be_built() -> None:
    """Otherwise the tests of the module would be skipped without notice."""
    if native.VARIABLE in os.environ:
        pytest.skip(f"{native.VARIABLE} is set")
    if not (shutil.which("cc") and Path(sysconfig.get_path("include"), "Python.h").exists()):
        pytest.skip("a C compiler with Python's headers is not installed")
    assert native.describe() == "active"


def test_a_module_from_older_source_is_not_used(monkeypatch: pytest.MonkeyPatch) -> None:
    """An editable installation keeps the old module when the source changes."""
    monkeypatch.delenv(native.VARIABLE, raising=False)
    old = type("Old", (), {"INTERFACE": native.INTERFACE - 1})
    monkeypatch.setattr(native, "import_module", lambda _: old)
    assert native._load() == (None, "built from older source; reinstall raftudp")


@pytest.mark.parametrize(
    ("error", "of_the_build", "reason"),
    [
        (ModuleNotFoundError, "", f"not built; {native.REBUILD}"),
        (ModuleNotFoundError, "no Python.h", f"not built (no Python.h); {native.REBUILD}"),
        (ImportError("wrong ELF class"), "", "can't be loaded: wrong ELF class"),
    ],
)
def test_a_missing_module_is_explained(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, error: object, of_the_build: str, reason: str
) -> None:
    """The reason says what to do, if it was not built, or cannot be loaded.

    pip hides what the build says, so the build leaves the reason beside the module.
    """
    monkeypatch.delenv(native.VARIABLE, raising=False)
    monkeypatch.setattr(native, "import_module", Mock(side_effect=error))
    monkeypatch.setattr(native, "_REASON_FILE", tmp_path / "not_built.txt")
    if of_the_build:
        (tmp_path / "not_built.txt").write_text(of_the_build)
    assert native._load() == (None, reason)


@pytest.mark.parametrize(
    ("file", "name", "expected"),
    [
        ("native.h", "INTERFACE", native.INTERFACE),
        ("native.h", "SHORT_HEAD_BYTES", limits.REVISION_BYTES),
        ("native.h", "LONG_HEAD_BYTES", records.LONG_HEAD_BYTES),
        ("native.h", "LONG_FLAG", records.LONG_FLAG),
        ("encryption.c", "WINDOW_BITS", limits.REPLAY_WINDOW_BITS),
        ("commands.c", "SMALL_KEY_BYTES", KEY_BYTES_OLD),
        ("native.h", "SMALL_WRITE_PARTS", limits.SMALL_WRITE_PARTS_MAXIMUM),
        ("store.c", "REVISION_BYTES", limits.REVISION_BYTES),
        ("store.c", "OUTCOME_BITS", sessions.OUTCOME_BITS),
        ("native.h", "GSO_DATAGRAMS", limits.GSO_DATAGRAMS_MAXIMUM),
        ("native.h", "GSO_BYTES", limits.GSO_BYTES_MAXIMUM),
        ("native.h", "RUN_PIECES", runs.RUN_PIECES_MAXIMUM),
        ("native.h", "RUN_BYTES", runs.RUN_BYTES_MAXIMUM),
    ],
)
def test_constants_are_equal_on_both_sides(file: str, name: str, expected: int) -> None:
    """The C code has a copy of some constants."""
    source = FOLDER / file
    if not source.exists():
        pytest.skip("installed without the source")
    found = re.search(rf"\b{name} (?:= )?(\d+)", source.read_text())
    assert found and int(found[1]) == expected


def test_a_module_of_one_python_works_in_the_others() -> None:
    """Formats with `#` fail in Python 3.11 and 3.12 if the headers were those of Python 3.13."""
    for path in FOLDER.glob("*.c"):
        assert not re.search(r'"[A-Za-z!()|]*#[A-Za-z!()|]*"', path.read_text()), path.name


def test_a_free_threaded_python_needs_no_compiler(monkeypatch: pytest.MonkeyPatch) -> None:
    """It would not help. A module that another Python has built must not be loaded."""
    monkeypatch.delenv(native.VARIABLE, raising=False)
    monkeypatch.setattr(sys, "abiflags", "t")
    module, why_not = native._load()
    assert (module, why_not) == (None, "it does not support free-threaded Python")
    monkeypatch.setattr(native, "_why_not", why_not)
    assert not native.is_missing()
