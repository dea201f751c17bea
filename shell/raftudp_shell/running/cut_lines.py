"""Finds the lines whose end a terminal has dropped.

A terminal in line mode keeps only the start of a long line, and does not report that. So each line
of the greatest possible length counts as cut.
"""

import termios
import tty
from collections.abc import Iterable, Iterator
from typing import IO, Any

from raftudp.common.user_text import Undecodable
from raftudp_shell.parsing.command_lines import TERMINAL_LINE_BYTES, CutLine, joined_lines
from raftudp_shell.printing.answers import drop_input


def has_cut_line(data: bytes, terminal: IO[Any]) -> bool:
    """Whether `terminal` may have cut a line of `data`, which was just read from it."""
    if all(len(line) < TERMINAL_LINE_BYTES for line in data.split(b"\n")):
        return False

    try:
        settings = termios.tcgetattr(terminal)
    except termios.error:  # the terminal is closed, so its mode is unknown
        return True
    return bool(settings[tty.LFLAG] & termios.ICANON)


def terminal_commands(
    lines: Iterable[str | Undecodable], terminal: IO[str], encoding: str | None
) -> Iterator[str | Undecodable | CutLine]:
    """Join the `lines` of a terminal to commands. A command with a cut line is a `CutLine`."""
    for command in joined_lines(_marked(lines, terminal, encoding or "utf-8")):
        # Nothing tells whether the next lines are commands, or the rest of the quoted value.
        if isinstance(command, CutLine) and command.is_in_quotes:
            yield command._replace(has_dropped_lines=drop_input(terminal))
        else:
            yield command


def _marked(
    lines: Iterable[str | Undecodable], terminal: IO[str], encoding: str
) -> Iterator[str | Undecodable | CutLine]:
    for line in lines:
        text = line.text if isinstance(line, Undecodable) else line
        data = text.encode(encoding, "replace")  # one byte for each that was not decoded
        if has_cut_line(data, terminal):
            yield CutLine(text)
        else:
            yield line
