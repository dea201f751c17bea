"""The hint about a missing extra fits the installation."""

import json
import sys
from pathlib import Path

import pytest

from raftudp.common.extras import how_to_install

GIT = {"url": "file:///r", "vcs_info": {"vcs": "git", "commit_id": "1"}}
TAG = {"url": "file:///r", "vcs_info": {"vcs": "git", "requested_revision": "v1"}}


@pytest.mark.parametrize(
    ("file", "record", "command"),
    [
        ("pipx_metadata.json", GIT, "pipx install --force 'raftudp[http] @ git+file:///r'"),
        ("uv-receipt.toml", TAG, "uv tool install 'raftudp[http] @ git+file:///r@v1'"),
        ("uv-receipt.toml", {"url": "file:///r"}, "uv tool install 'raftudp[http] @ file:///r'"),
        ("pyvenv.cfg", GIT, "pip install 'raftudp[http] @ git+file:///r'"),
        ("pyvenv.cfg", {"url": "file:///r"}, "pip install '.[http]'"),
        ("pyvenv.cfg", None, "pip install '.[http]'"),
    ],
)
def test_the_command_has_the_installer_and_the_source(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, file: str, record: object, command: str
) -> None:
    (tmp_path / file).touch()
    (tmp_path / "raftudp-1.dist-info").mkdir()
    (tmp_path / "raftudp-1.dist-info/direct_url.json").write_text(json.dumps(record))
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(sys, "prefix", str(tmp_path))
    assert how_to_install("http").splitlines()[1] == command
