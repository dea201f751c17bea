"""Sizes of data in bytes, as people write and read them."""

import re
from typing import Final

_PREFIXES: Final = ("", "K", "M", "G", "T", "P")
_SIZE = re.compile(r"([0-9]{1,18}(?:\.[0-9]{1,9})?)\s*([KMGTP]?)(I?)B?", re.IGNORECASE | re.ASCII)


def parse_size(text: str) -> int:
    """Parse a size into bytes: `400000000`, `400M`, `400 MB` (powers of 1000), `400Mi`, `400 MiB`
    (powers of 1024). Raises ValueError.
    """
    match = _SIZE.fullmatch(text.strip())
    if match is None or (match[3] and not match[2]):
        raise ValueError(f"{text!r} is not a size, such as 400M or 2GiB")
    base = 1_024 if match[3] else 1_000
    return int(float(match[1]) * base ** _PREFIXES.index(match[2].upper()))


def size_text(size_bytes: int) -> str:
    """Format a size in binary units, with about three significant digits: `812 bytes`, `3.25 MiB`,
    `391 MiB`.
    """
    if size_bytes < 1_024:
        return f"{size_bytes} byte{'' if size_bytes == 1 else 's'}"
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
