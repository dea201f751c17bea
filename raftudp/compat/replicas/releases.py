"""The releases whose replicas are too old for this client, and what to do about them."""

from __future__ import annotations

from typing import Final

PREVIOUS: Final = "0.6.0"
TOO_OLD: Final = "0.5.0 or older"


def is_too_old(version: str) -> bool:
    """Whether this version, from a replica's status, is older than the previous release."""
    return version.startswith(("0.1.", "0.2.", "0.3.", "0.4.", "0.5."))


def too_old_text(name: str, version: str = TOO_OLD) -> str:
    """Why nothing is done at this replica, and what to do."""
    return (
        f"{name} runs {version}, which is too old for this version of raftudp. Install {PREVIOUS}"
        " on all replicas first (see raftudp/docs/upgrading.md#from-an-older-release)"
    )
