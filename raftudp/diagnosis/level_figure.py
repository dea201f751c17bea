"""What a replica tells about feature levels, as a figure of a diagnosis."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Final

from raftudp.feature_level import LEVEL_SUPPORTED

if TYPE_CHECKING:
    from raftudp.wire.client_messages import DiagnosisAnswer

_LEVELS: Final = "levels"
"""A diagnosis has few figures, so one has both the supported level and that of the log."""
_BASE: Final = 1_000


def level_figure(level: int) -> dict[str, int]:
    """The figure of a replica whose log has this level."""
    return {_LEVELS: LEVEL_SUPPORTED * _BASE + level}


def log_level(diagnosis: DiagnosisAnswer) -> int | None:
    """The level of a replica's log. None if it is not told."""
    told = dict(diagnosis.figures).get(_LEVELS)
    return None if told is None else told % _BASE


def outdated(diagnoses: Mapping[str, DiagnosisAnswer]) -> list[str]:
    """The servers that don't support the newest level of this version."""
    figures = {server: dict(diagnosis.figures) for server, diagnosis in diagnoses.items()}
    # A replica that has just started has no figures of its own yet.
    return [
        server
        for server, told in figures.items()
        if "pause_us" in told and told.get(_LEVELS, 0) // _BASE < LEVEL_SUPPORTED
    ]
