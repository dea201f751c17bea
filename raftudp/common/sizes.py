"""Sizes of data in bytes, as people write and read them."""

import re
from typing import Final

_PREFIXES: Final = ("", "K", "M", "G", "T", "P")
_SIZE = re.compile(
    r"(?P<number>[0-9]{1,18}(?:\.[0-9]{1,9})?)\s*(?P<prefix>[KMGTP]?)(?P<binary>I?)B?",
    re.IGNORECASE | re.ASCII,
)


def parse_size(text: str) -> int:
    """Parse a size into bytes: `400000000`, `400M`, `400 MB` (powers of 1000), `400Mi`, `400 MiB`
    (powers of 1024). Raises ValueError.
    """
    match = _SIZE.fullmatch(text.strip())
    if match is None or (match["binary"] and not match["prefix"]):
        raise ValueError(f"{text!r} is not a size, such as 400M or 2GiB")

    base = 1_024 if match["binary"] else 1_000
    power = _PREFIXES.index(match["prefix"].upper())
    return int(float(match["number"]) * base**power)


def size_text(size_bytes: int) -> str:
    """Format a size in binary units, with about three significant digits: `812 bytes`, `3.25 MiB`,
    `391 MiB`.
    """
    if size_bytes < 1_024:
        unit = "byte" if size_bytes == 1 else "bytes"
        return f"{size_bytes} {unit}"

    size = float(size_bytes)
    power = 0
    while size >= 1_023.5 and power < len(_PREFIXES) - 1:
        size /= 1_024
        power += 1

    if size < 9.995:
        digits = 2
    elif size < 99.95:
        digits = 1
    else:
        digits = 0
    return f"{size:.{digits}f} {_PREFIXES[power]}iB"
