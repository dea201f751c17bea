"""The version that a replica reports, and the systems on which the package can be imported."""

import runpy
import sys

import pytest

import raftudp
from raftudp.version import plain_version


@pytest.mark.parametrize("reported", ["0.11.13", "0.11.13+native"])
def test_a_release_is_one_version_with_and_without_its_c_module(reported: str) -> None:
    assert plain_version(reported) == "0.11.13"


def test_the_import_on_windows_names_wsl(monkeypatch: pytest.MonkeyPatch) -> None:
    with monkeypatch.context() as patch:
        patch.setattr(sys, "platform", "win32")
        with pytest.raises(ImportError, match=r"WSL.*gateway"):
            runpy.run_path(raftudp.__file__)
