"""The figures of a diagnosis up to 0.6.0. Clients accept only 16, so two have several values."""

from __future__ import annotations

from typing import Final

from raftudp.diagnosis.level_figure import LOG_LEVEL, SUPPORTED_LEVEL
from raftudp.diagnosis.path_figures import LOSSES
from raftudp.formats.wire.admin_messages import DiagnosisAnswer, Figure

_FIGURES_MAXIMUM: Final = 16
_LEVELS: Final = "levels"
_BASE: Final = 1_000
_LOSSES: Final = "follower_losses"
_BITS: Final = 10
"""The bits per follower in the packed figure. They hold its loss in thousandths, plus 1."""


def packed_figures(answer: DiagnosisAnswer) -> DiagnosisAnswer:
    """The answer for an old client."""
    figures: dict[str, int] = {}
    for name, value in answer.figures:
        if name in (LOG_LEVEL, SUPPORTED_LEVEL):
            figures[_LEVELS] = figures.get(_LEVELS, 0) + value * (1 if name == LOG_LEVEL else _BASE)
        elif name in LOSSES:
            bits = (value + 1) << (_BITS * LOSSES.index(name))
            figures[_LOSSES] = figures.get(_LOSSES, 0) | bits
        else:
            figures[name] = value
    return answer._replace(figures=tuple(map(Figure._make, figures.items()))[:_FIGURES_MAXIMUM])
