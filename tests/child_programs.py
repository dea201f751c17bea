"""Runs a program to its end."""

import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Any


def run_program(
    command: str | Sequence[str | Path], *, check: bool = False, **options: Any
) -> subprocess.CompletedProcess[str]:
    """`subprocess.run`, with both outputs captured as text."""
    return subprocess.run(command, capture_output=True, text=True, check=check, **options)
