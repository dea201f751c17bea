"""Refuses to build raftudp where it can't run. This file is not in the wheel.

`requires-python` is not enough: with an extra, an old pip first tries version after version of
the dependencies, for minutes. Old Pythons run this file, so it must keep the syntax of 3.8.
"""

import sys

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

PYTHON_MINIMUM = (3, 14)


class PlatformCheck(BuildHookInterface):
    """The hook that hatchling runs before it builds a wheel or an editable installation."""

    def initialize(self, _version: str, _build_data: dict) -> None:
        """End the build on Windows, and on a Python that is too old."""
        if sys.platform == "win32":
            sys.exit(
                "raftudp does not run on Windows: install it in WSL, or use a gateway that runs on"
                " Linux."
            )

        if sys.version_info < PYTHON_MINIMUM:
            major, minor = sys.version_info[:2]
            sys.exit(
                f"raftudp needs Python 3.14 or later, but this is Python {major}.{minor}.\n"
                "Install Python 3.15 as README.md says, and create the virtual environment with it,"
                " for example:\npython3.15 -m venv --clear .venv"
            )
