"""The files of this repository."""

from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
TOP_LEVEL = {
    "raftudp",
    "shell",
    "deploy",
    "tests",
    "Dockerfile",
    "tox.ini",
    "README.md",
    "pyproject.toml",
}
"""The names in the top folder, apart from dot files and a licence."""


def text_files() -> list[Path]:
    """The project's text files, without what a user keeps in the top folder, such as a `venv`."""
    tops = [ROOT / name for name in (*TOP_LEVEL, ".ci", ".github")]
    paths = [path for top in tops for path in (top, *top.rglob("*"))]
    # Other workers create and rename files in `__pycache__` meanwhile.
    files = [path for path in paths if path.parent.name != "__pycache__" and path.is_file()]
    return sorted(path for path in files if b"\0" not in path.read_bytes())
