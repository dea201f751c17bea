"""The arithmetic of the `Increment` command, and the encoding of its result in a `Receipt`.

The command handles only plain decimal numbers of up to 18 digits. So its cost is bounded, and its
result fits into a receipt and depends on no setting of Python. For any other value the command
fails, and the client falls back to a read and a conditional write.
"""

from typing import Final

from raftudp.core.store.keys.records import head_bytes
from raftudp.limits import COUNTER_MAXIMUM

NEEDS_TTL: Final = 1
"""The number in the receipt of an `Increment` that failed as `DIFFERENT`, because it has no time
and the key has its own time to live. Released clients expect this `Failure` for it.
"""
_DIGITS_MAXIMUM: Final = len(str(COUNTER_MAXIMUM))


def sum_of(record: bytes | None, by: int) -> int | None:
    """Return the counter in `record` plus `by`. A missing record counts as 0. Returns None if the
    value is not a decimal integer, or if the value or the sum is out of range.
    """
    if record is not None:
        start = head_bytes(record)
        value = record[start : start + _DIGITS_MAXIMUM + 2]  # enough to see that it is too long
        digits = value.removeprefix(b"-")
        if not digits.isdigit() or len(digits) > _DIGITS_MAXIMUM:
            return None
        by += int(value)
    return by if abs(by) <= COUNTER_MAXIMUM else None


def to_receipt(number: int) -> int:
    """Add a fixed offset to a counter's value, because a `Receipt` can't hold negative numbers."""
    return number + COUNTER_MAXIMUM


def from_receipt(number: int) -> int:
    """The reverse of `to_receipt`."""
    return number - COUNTER_MAXIMUM
