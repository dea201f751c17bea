"""A set of integers that is kept as ranges, such as the pieces that have arrived or are lost."""

from bisect import bisect_left, bisect_right
from collections.abc import Iterator


class Ranges:
    """A set of integers, stored as ranges. Its size and its work depend on the number of gaps, not
    on the number of integers.
    """

    __slots__ = ("_bounds", "count")

    def __init__(self) -> None:
        self._bounds: list[int] = []
        """The bounds in rising order: the start of the first range, its end, the start of the
        second, and so on.
        """
        self.count = 0
        """The number of integers in the set."""

    def __bool__(self) -> bool:
        return bool(self._bounds)

    def __contains__(self, number: int) -> bool:
        return bisect_right(self._bounds, number) % 2 == 1

    def __iter__(self) -> Iterator[range]:
        """Iterate over the ranges in order. They don't touch each other."""
        return map(range, self._bounds[::2], self._bounds[1::2], strict=True)

    @property
    def first(self) -> range:
        """The lowest range. It is empty if the set is."""
        return range(*self._bounds[:2]) if self._bounds else range(0)

    def add(self, numbers: range) -> list[range]:
        """Add integers, and return those that are new."""
        added = self._set(numbers, is_member=True)
        self.count += sum(map(len, added))
        return added

    def remove(self, numbers: range) -> list[range]:
        """Remove integers, and return those that were in the set."""
        removed = self._set(numbers, is_member=False)
        self.count -= sum(map(len, removed))
        return removed

    def clear(self) -> None:
        self._bounds.clear()
        self.count = 0

    def _set(self, numbers: range, *, is_member: bool) -> list[range]:
        """Add or remove integers, and return the ranges that have changed."""
        if not numbers:
            return []
        bounds = self._bounds
        begin = bisect_left(bounds, numbers.start)
        end = bisect_right(bounds, numbers.stop)
        # A position in `bounds` is odd if the integers just before it are members.
        start = [numbers.start] if begin % 2 != is_member else []
        stop = [numbers.stop] if end % 2 != is_member else []
        changed = [*start, *bounds[begin:end], *stop]
        bounds[begin:end] = start + stop
        return [one for one in map(range, changed[::2], changed[1::2], strict=True) if one]
