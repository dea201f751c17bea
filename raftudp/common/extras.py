"""Builds the command that installs an extra (a group of optional dependencies). raftudp is not on
PyPI, so the command must name the installation's source. It also names its Python, because the
machine's own may be too old, and the virtual environment may not be active.
"""

import json
import shlex
import sys
from pathlib import Path


def how_to_install(extra: str) -> str:
    """Return the advice for installing the packages of `extra`: a sentence, and then the command on
    a line of its own.
    """
    from importlib.metadata import distributions  # noqa: PLC0415  # slow, and only errors need it

    installed = next(iter(distributions(name="raftudp")), None)
    source = _source(installed.read_text("direct_url.json")) if installed else None

    # pipx and `uv tool` may create the environment again, so they get the Python outside of it.
    base_python = str(Path(sys.executable).resolve())
    if Path(sys.prefix, "pipx_metadata.json").exists():
        command = ["pipx", "install", "--force", "--python", base_python]
    elif Path(sys.prefix, "uv-receipt.toml").exists():
        command = ["uv", "tool", "install", "--python", base_python]
    else:
        installer = installed.read_text("INSTALLER") if installed else None
        if installer and installer.strip() == "uv":
            command = ["uv", "pip", "install", "--python", sys.executable]
        else:
            command = [sys.executable, "-m", "pip", "install"]
        if source and source.startswith("file:") and not source.endswith((".whl", ".tar.gz")):
            source = None  # a clone, which may have moved

    if source:
        sentence = "To install them, run:"
        command.append(f"raftudp[{extra}] @ {source}")
    else:
        sentence = "To install them, run this in the folder of raftudp's source:"
        command.append(f".[{extra}]")
    return f"{sentence}\n{shlex.join(command)}"


def _source(record: str | None) -> str | None:
    """The source URL in the text of `direct_url.json` (PEP 610). None if there is none."""
    if record is None:
        return None

    try:
        match json.loads(record):
            case {"url": url, "vcs_info": {"vcs": system, "requested_revision": revision}}:
                return f"{system}+{url}@{revision}"
            case {"url": url, "vcs_info": {"vcs": system}}:
                return f"{system}+{url}"
            case {"url": str(url)}:
                return url
            case _:
                return None
    except ValueError:
        return None
