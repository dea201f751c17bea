"""The hint about a missing extra fits the installation."""

import json
import sys
from pathlib import Path

import pytest

from raftudp.common.extras import how_to_install

GIT = {"url": "file:///r", "vcs_info": {"vcs": "git", "commit_id": "1"}}
TAG = {"url": "file:///r", "vcs_info": {"vcs": "git", "requested_revision": "v1"}}
CLONE = {"url": "file:///r"}
PIPX = "pipx install --force --python {base}"
UV_TOOL = "uv tool install --python {base}"


@pytest.mark.parametrize(
    ("file", "installer", "record", "command"),
    [
        ("pipx_metadata.json", "pip", GIT, PIPX + " 'raftudp[http] @ git+file:///r'"),
        ("pipx_metadata.json", "uv", GIT, PIPX + " 'raftudp[http] @ git+file:///r'"),
        ("uv-receipt.toml", "uv", TAG, UV_TOOL + " 'raftudp[http] @ git+file:///r@v1'"),
        ("uv-receipt.toml", "uv", CLONE, UV_TOOL + " 'raftudp[http] @ file:///r'"),
        ("pyvenv.cfg", "uv", CLONE, "uv pip install --python {own} '.[http]'"),
        ("pyvenv.cfg", "pip", GIT, "{own} -m pip install 'raftudp[http] @ git+file:///r'"),
        ("pyvenv.cfg", "pip", CLONE, "{own} -m pip install '.[http]'"),
        ("pyvenv.cfg", "pip", None, "{own} -m pip install '.[http]'"),
    ],
)
def test_the_command_has_the_installer_the_python_and_the_source(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    file: str,
    installer: str,
    record: object,
    command: str,
) -> None:
    """The Python on the PATH may be too old, and the environment may not be active."""
    (tmp_path / file).touch()
    (tmp_path / "raftudp-1.dist-info").mkdir()
    (tmp_path / "raftudp-1.dist-info/direct_url.json").write_text(json.dumps(record))
    (tmp_path / "raftudp-1.dist-info/INSTALLER").write_text(f"{installer}\n")

    base = tmp_path / "My Python/python3.15"
    own = tmp_path / "python"
    own.symlink_to(base)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(sys, "prefix", str(tmp_path))
    monkeypatch.setattr(sys, "executable", str(own))

    assert how_to_install("http").splitlines()[1] == command.format(base=f"'{base}'", own=own)
