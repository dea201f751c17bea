"""Lengths of time, as people write them."""

import re
from typing import Final

_UNITS_S: Final = {"ms": 0.001, "s": 1.0, "m": 60.0, "h": 3_600.0, "d": 86_400.0}
_NUMBER: Final = r"[0-9]{1,12}(?:\.[0-9]{1,9})?"
_PART = re.compile(rf"({_NUMBER})(ms|[smhd])", re.ASCII)
_PARTS = re.compile(rf"(?:{_NUMBER}(?:ms|[smhd]))+", re.ASCII)


def parse_duration(text: str) -> float:
    """Parse a duration such as `30`, `0.5`, `500ms`, `30s`, `10m`, `1h30m` or `7d` into seconds.
    Raises ValueError.

    Everything that `float` reads is a number of seconds too, also `inf`. Callers check the range.
    """
    text = text.strip()
    if _PARTS.fullmatch(text):
        parts = _PART.findall(text)
        units = [unit for _, unit in parts]
        if len(set(units)) == len(units):
            seconds = sum(float(number) * _UNITS_S[unit] for number, unit in parts)
            return round(seconds, 9)  # otherwise 1.1h would not be a whole number of seconds

    try:
        return float(text)
    except ValueError:
        raise ValueError(
            f"{text!r} is not a duration, such as 30 (seconds), 10m or 1h30m"
        ) from None


def duration_text(seconds: int) -> str:
    """Format a duration in its two largest units, such as `3h12m`."""
    minutes = seconds // 60
    hours = seconds // 3600
    days = seconds // 86_400

    if days:
        return f"{days}d{hours % 24}h"
    if hours:
        return f"{hours}h{minutes % 60}m"
    if minutes:
        return f"{minutes}m{seconds % 60}s"
    return f"{seconds}s"
