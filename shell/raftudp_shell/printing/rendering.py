"""Renders tables and wrapped text with `rich`. That library is slow to load, so this module is
imported only for tables, and for styled or terminal output.
"""

import os
import re
from collections.abc import Iterable
from typing import IO

from rich.console import Console, RenderableType
from rich.table import Table
from rich.text import Text

from raftudp_shell.parsing.texts import visible

OVERVIEW_WIDTH_MINIMUM = 60
"""Terminal width below which tables of servers have fewer columns."""
_UNLIMITED_WIDTH = 100_000
"""The console width in columns if the output is not a terminal and COLUMNS is unset. It is so large
that lines are not wrapped, and `grep` finds them whole.
"""
_TRAILING_SPACES = re.compile(r" (?: |\x1b\[[\d;]*m)*$", re.MULTILINE)
"""Matches the spaces at the end of a line, and the escape sequences for styles among them."""
_COMMAND = re.compile(
    r"^(kubectl \w+|(\S*/|'.*/)?raftudp'? [\w-]+) .*[^.:]$|"
    r"^\(umask .*\)$|"
    r"(?<![`'])(kubectl exec (-n \S+ )?-ti \S+ -- )?"
    r"\S*(?<![\w`'-])(raftudp (recover|restore|init|serve)|raftudp-shell) --.*$"
)
"""Matches a `raftudp` or `kubectl` command that fills or ends a line of a message. A command in
quotes is part of a sentence, and does not match.
"""


def new_table(*columns: str) -> Table:
    """An empty table in the style of the shell."""
    table = Table(box=None, padding=(0, 2, 0, 0), pad_edge=False, header_style="bold")
    for column in columns:
        table.add_column(column, overflow="fold")
    return table


def labelled(rows: Iterable[tuple[str, str]]) -> Table:
    """A table of labels and their texts."""
    grid = Table.grid(padding=(0, 2))
    grid.add_column(no_wrap=True, style="bold")
    grid.add_column(overflow="fold")
    for label, text in rows:
        grid.add_row(visible(label), Text(visible(text)))
    return grid


def rendered(part: RenderableType, console: Console) -> str:
    """Return a table or text as `console` would print it, without trailing spaces."""
    with console.capture() as captured:
        if isinstance(part, str):
            print_text(part, console)
        else:
            console.print(part)
    return _TRAILING_SPACES.sub(lambda end: end[0].replace(" ", ""), captured.get())


def print_text(text: str, console: Console, head: str = "") -> None:
    """Print a text at a terminal, after a red `head`. Lines are wrapped at spaces. A command has a
    line of its own that is not wrapped, so that it can be copied.
    """
    for line in Text.assemble((head, "bold red"), text).split("\n", allow_blank=True):
        command = _COMMAND.search(line.plain)
        start = len(line) if command is None else command.start()
        if start or command is None:
            console.print(line[:start])
        if command is not None:
            console.print(line[start:], soft_wrap=True)


def console(stream: IO[str]) -> Console:
    """Create a `rich` console without markup. Output that does not go to a terminal is not wrapped,
    unless COLUMNS is set.

    The size that a terminal reports overrides LINES and COLUMNS, which may be stale: programs with
    GNU readline export them, and they do not change when the window does.
    """
    is_terminal = stream.isatty()
    has_width = is_terminal or "COLUMNS" in os.environ
    environment = dict(os.environ)
    if is_terminal and _has_size(stream):
        for name in ("LINES", "COLUMNS"):
            environment.pop(name, None)

    return Console(
        file=stream,
        # With FORCE_COLOR, rich would take a file for a terminal. It only gets the colours.
        force_terminal=is_terminal,
        color_system="standard" if Console(file=stream).color_system else None,
        width=None if has_width else _UNLIMITED_WIDTH,
        markup=False,
        highlight=False,
        emoji=False,
        _environ=environment,
    )


def _has_size(terminal: IO[str]) -> bool:
    """Whether a terminal knows its size. Serial lines and some containers do not."""
    try:
        return all(os.get_terminal_size(terminal.fileno()))
    except OSError:
        return False
