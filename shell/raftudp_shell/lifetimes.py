"""How long keys and locks stay, if nobody renews them."""

from __future__ import annotations

from math import ceil
from typing import Final

_UNITS_S: Final = (("d", 86_400), ("h", 3_600), ("m", 60), ("s", 1))
MARGIN_NOTE: Final = "the cluster adds 20% to a time to live, because clocks differ"
"""Without it, 1h12m after `--ttl 1h` looks wrong."""


def time_left_text(seconds: float) -> str:
    """In at most two units, as `--ttl` reads them: `45s`, `1h12m`. It is rounded up."""
    smallest_s = 3_600 if seconds > 86_400 else 60 if seconds > 3_600 else 1
    rest = ceil(seconds / smallest_s) * smallest_s
    text = ""
    for unit, unit_s in _UNITS_S:
        count, rest = divmod(rest, unit_s)
        text += f"{count}{unit}" if count else ""
    return text or "0s"
