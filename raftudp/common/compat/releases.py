"""Which release is the previous one, and what to do about older replicas."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

PREVIOUS: Final = "0.10.0"
RECENT_PROTOCOL: Final = 4
"""The lowest protocol number that only the previous release and later ones report. A replica that
reports a lower one is asked for its version.
"""


def _release(version: str) -> tuple[int, ...]:
    return tuple(map(int, re.findall(r"[0-9]+", version)[:2]))


def is_previous(version: str) -> bool:
    """Whether this version, from a replica's status, is the previous release."""
    return _release(version) == _release(PREVIOUS)


def is_later(version: str, other: str) -> bool:
    """Whether the first version belongs to a later release than the other. The third number does
    not count, because a patch release changes no format.
    """
    return _release(version) > _release(other)


def is_too_old(version: str) -> bool:
    """Whether this version, from a replica's status, is older than the previous release. Up to
    0.3.0, a replica that was not installed reports `0+unknown`.
    """
    return (0,) <= _release(version) < _release(PREVIOUS)


def too_old_text(name: str, version: str) -> str:
    """Return the error message for a replica whose version is too old, with upgrade advice."""
    return (
        f"{name} runs {version}, which is too old for this version of raftudp. Install {PREVIOUS}"
        " on all replicas first (see raftudp/docs/guides/operate/upgrade.md#from-an-older-release)"
    )


def refusal_text(names: Sequence[str]) -> str:
    """Return the error message of a replica that refuses to run because the members `names` are too
    old, with upgrade advice.
    """
    return (
        f"The version of {', '.join(names)} is older than {PREVIOUS}, and an upgrade of a"
        f" running cluster can't skip a release. Install version {PREVIOUS} on all replicas"
        " first, and begin with this one. Don't stop another replica before this one is ready. See"
        " raftudp/docs/guides/operate/upgrade.md#from-an-older-release"
    )
