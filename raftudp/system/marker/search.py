"""Finds marker files that the user did not name."""

import os
from pathlib import Path
from typing import Final

USUAL_NAME: Final = "marker"


def markers_nearby(key_file: str | Path | None, *, also_here: bool = True) -> list[Path]:
    """Return the existing files named `marker` beside the key file and, if `also_here` is set, in
    the working directory.
    """
    folders = [Path()] if also_here else []
    folders += [] if key_file is None else [Path(key_file).parent]
    # Unlike `Path.is_file`, this raises no error if the folder can't be read.
    found = (folder / USUAL_NAME for folder in folders)
    return [path.absolute() for path in found if os.path.isfile(path)]  # noqa: PTH113  # see above


def unused_marker(
    named: str | None, key_file: str | Path | None, *, also_here: bool = True
) -> str | None:
    """The path of the first file from `markers_nearby` that is not `named`, or None."""
    used = None if named is None else Path(named).absolute()
    nearby = markers_nearby(key_file, also_here=also_here)
    return next((str(path) for path in nearby if path != used), None)
