"""Which version of raftudp this is, and whether the native module is active."""

from __future__ import annotations

from typing import Final

from raftudp import native

__version__ = "0.12.0"
"""The version of raftudp, which the build reads here. `importlib.metadata` would slow down the
start of each program.
"""

VERSION_MESSAGE: Final = f"%(prog)s, version %(version)s (native module {native.describe()})"
"""What `--version` prints."""
_NATIVE: Final = "native"


def reported_version() -> str:
    """The version that a replica reports. It ends in `+native` if the native module is active."""
    separator = "." if "+" in __version__ else "+"
    return f"{__version__}{separator}{_NATIVE}" if native.IS_ACTIVE else __version__


def parse_reported_version(reported: str) -> tuple[str, bool]:
    """Split a reported version into the version and whether the native module is active."""
    plain = reported.removesuffix(_NATIVE)
    is_native = plain != reported and plain.endswith(("+", "."))
    return (plain[:-1], True) if is_native else (reported, False)
