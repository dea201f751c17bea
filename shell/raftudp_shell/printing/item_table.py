"""Formats a three-column table of any length page by page, so that printing can begin early.

The table may have a million rows. A table of `rich` would hold all of them, and would take minutes,
because it measures and formats each cell several times.
"""

from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, islice, zip_longest
from typing import Final, NamedTuple

from raftudp_shell.printing.command_results import TableLayout

ROWS_PER_PAGE: Final = 10_000
_GAP: Final = "  "

type ItemRow = tuple[str, str, str]
"""The three cells of a table row, such as key, value and revision. The last is right-aligned."""


class _Widths(NamedTuple):
    """The widths of the three columns, in terminal cells."""

    first: int
    second: int
    numbers: int


def table_texts(head: ItemRow, rows: Iterable[ItemRow], layout: TableLayout) -> Iterator[str]:
    """Yield the formatted table, as one string for each page of up to `ROWS_PER_PAGE` rows."""
    rows = iter(rows)
    widths = [0, 0, 0]
    first = [head]
    while page := [*first, *islice(rows, ROWS_PER_PAGE)]:
        for column in range(3):
            longest = max(map(_width, (row[column] for row in page)))
            widths[column] = max(widths[column], longest)

        lines = _lines(page, _fitting(widths, layout.width), layout)
        if first:
            lines = chain([layout.head(next(lines))], lines)
            first = []
        yield "".join(f"{line}\n" for line in lines)


def _fitting(widths: Sequence[int], width: int) -> _Widths:
    """Return the three column widths, with the first two reduced if the table exceeds `width`."""
    one, other, numbers = widths
    room = max(2, width - numbers - 2 * len(_GAP))
    if one + other > room:
        one, other = _shared(room, one, other)
    return _Widths(one, other, numbers)


def _shared(room: int, one: int, other: int) -> tuple[int, int]:
    """Divide the width `room` between two columns that together need more. A column that needs at
    most half keeps its width.
    """
    half = room // 2
    if one <= half:
        return one, room - one
    if other <= half:
        return room - other, other
    return half, room - half


def _lines(rows: Iterable[ItemRow], widths: _Widths, layout: TableLayout) -> Iterator[str]:
    first, second, numbers = widths
    for one, other, number in rows:
        is_ascii = one.isascii() and other.isascii()
        if is_ascii and len(one) <= first and len(other) <= second:
            yield f"{one:{first}}  {other:{second}}  {number:>{numbers}}"
        elif layout.is_terminal:
            yield from _folded_lines((one, other, number), widths)
        else:
            yield _GAP.join((_padded(one, first), _padded(other, second), number.rjust(numbers)))


def _folded_lines(row: ItemRow, widths: _Widths) -> Iterator[str]:
    """The lines of a row whose cells may be wrapped."""
    one, other, number = row
    columns = (
        _folded(one, widths.first),
        _folded(other, widths.second),
        [number.rjust(widths.numbers)],
    )
    for cells in zip_longest(*columns, fillvalue=""):
        yield _GAP.join(map(_padded, cells, widths, strict=True)).rstrip()


def _width(text: str) -> int:
    if text.isascii():
        return len(text)
    from rich.cells import cell_len

    return cell_len(text)


def _padded(text: str, width: int) -> str:
    return text + " " * (width - _width(text))


def _folded(text: str, width: int) -> Sequence[str]:
    """Wrap the text to this width, between words if possible."""
    if _width(text) <= width:
        return (text,)
    from rich import get_console
    from rich.text import Text

    return [line.plain for line in Text(text).wrap(get_console(), width, overflow="fold")]
