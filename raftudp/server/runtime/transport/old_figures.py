"""Converts the figures (named measured values) of a diagnosis for clients up to 0.6.0. These
clients accept only 16 figures, so the feature levels are packed into one, and the loss rates into
another.
"""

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
"""The number of bits for each follower in the packed value `follower_losses`. They hold the
follower's message loss in thousandths, plus 1.
"""


def packed_figures(answer: DiagnosisAnswer) -> DiagnosisAnswer:
    """Return a diagnosis with its figures packed, and cut to the number that an old client
    accepts."""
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
