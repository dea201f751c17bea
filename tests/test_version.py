"""A replica reports its version, and whether the native module is active, in one text."""

from __future__ import annotations

import runpy
import sys

import pytest

import raftudp
from raftudp import native, version


@pytest.mark.parametrize(
    ("plain", "reported"),
    [("0.1.0", "0.1.0+native"), ("0+unknown", "0+unknown.native"), ("1+g12.d3", "1+g12.d3.native")],
)
def test_the_reported_version_can_be_parsed(
    plain: str, reported: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """With and without the module, and of a replica that is older than the module."""
    monkeypatch.setattr(version, "__version__", plain)
    monkeypatch.setattr(native, "IS_ACTIVE", True)
    assert version.reported_version() == reported
    assert version.parse_reported_version(reported) == (plain, True)
    monkeypatch.setattr(native, "IS_ACTIVE", False)
    assert version.reported_version() == plain
    assert version.parse_reported_version(plain) == (plain, False)


def test_the_import_on_windows_names_wsl(monkeypatch: pytest.MonkeyPatch) -> None:
    with monkeypatch.context() as patch:
        patch.setattr(sys, "platform", "win32")
        with pytest.raises(ImportError, match=r"WSL.*gateway"):
            runpy.run_path(raftudp.__file__)
