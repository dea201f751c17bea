"""Shows sorted lines as aligned text, with or without colours."""

import re
import textwrap
from collections.abc import Callable, Iterator
from typing import Final

from raftudp.server.runtime.log.text_lines import INDENT
from raftudp.timeline.merged_logs.lines import NO_TIME, MergedLine

_BOLD: Final = "1"
_DIM: Final = "2"
_SERVER_COLOURS: Final = ("36", "35", "32", "34", "96", "95", "92", "94")
_LEVEL_COLOURS: Final = {"debug": _DIM, "warning": "33", "error": "31", "critical": "31"}
_UNSORTED: Final = "not sorted: these lines have no time in the log format json or text"
_TEXT_COLUMNS_MINIMUM: Final = 20
_PARAGRAPH: Final = re.compile(f"{INDENT}[A-Z][a-z]*[ :,]")
"""Matches the start of an indented sentence, which may be wrapped. Other indented lines are
commands or tracebacks, and stay whole.
"""


def _text_colour(line: MergedLine) -> str | None:
    if line.level in _LEVEL_COLOURS:
        return _LEVEL_COLOURS[line.level]
    return _BOLD if line.is_note else None


class Rows:
    """Formats log lines as rows, and adds a note if the date changes or the time goes back."""

    def __init__(self, *, has_colours: bool, columns: Callable[[], int]) -> None:
        """Prepare the formatting. `columns` returns the terminal's present width, or 0 if the
        output is not a terminal.
        """
        self._columns = columns
        self._width = 0
        """The width of the column for the server, in characters."""
        self._has_colours = has_colours
        self._colours: dict[str, str] = {}
        self._shown = NO_TIME
        self._has_unsorted = False

    def make_room_for(self, server: str) -> None:
        """Widen the column for the server, if this name does not fit into it."""
        self._width = max(self._width, len(server))

    def of(self, line: MergedLine) -> Iterator[str]:
        """Yield the rows that show `line`, after any notes about its time."""
        clock = ""
        if line.has_own_time:
            if line.at < self._shown:
                yield self._note("back in time: lines arrived late, or clocks differ")
            if line.at.date() != self._shown.date():
                yield self._note(f"{line.at.date()}, times in UTC")
            self._shown = line.at
            clock = line.at.time().isoformat("milliseconds")
        elif line.at == NO_TIME and not self._has_unsorted:
            self._has_unsorted = True
            yield self._note(_UNSORTED)

        start = self._painted(f"{clock:12}", _DIM) + "  "
        start += self._painted(f"{line.server:{self._width}}", self._colour_of(line.server))
        colour = _text_colour(line)

        for text in self._wrapped(line):
            yield f"{start}  {self._painted(text, colour)}"
            start = " " * (14 + self._width)

    def _wrapped(self, line: MergedLine) -> Iterator[str]:
        """Yield the texts of `line`, wrapped between words to the terminal's width. An indented
        command is not wrapped, so that it can be copied.
        """
        room = self._columns() - 16 - self._width
        for text in line.texts:
            indent = INDENT if text.startswith(INDENT) else ""
            needs_wrapping = _TEXT_COLUMNS_MINIMUM <= room < len(text)
            if needs_wrapping and (not indent or _PARAGRAPH.match(text)):
                yield from textwrap.wrap(
                    text,
                    room,
                    subsequent_indent=indent,
                    break_long_words=False,
                    break_on_hyphens=False,
                )
            else:
                yield text

    def _colour_of(self, server: str) -> str | None:
        """Return the colour of a server's name. A new server gets the next colour."""
        if not server:
            return None
        next_colour = _SERVER_COLOURS[len(self._colours) % len(_SERVER_COLOURS)]
        return self._colours.setdefault(server, next_colour)

    def _note(self, text: str) -> str:
        return self._painted(f"-- {text} --", _DIM)

    def _painted(self, text: str, colour: str | None) -> str:
        return f"\x1b[{colour}m{text}\x1b[0m" if self._has_colours and colour else text
