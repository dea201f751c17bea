"""Draws the prompt, the line, its hint and the menu.

Scripts read this output too. If they send a whole line, they get the prompt once, the line and a
line end, without escape sequences. The renderer of prompt_toolkit can't do that: it prints the
prompt again after Enter, breaks long lines, and needs seconds for each key in a large value.
"""

import os
import re
from collections.abc import Sequence
from typing import Final, NamedTuple

from prompt_toolkit.buffer import CompletionState
from prompt_toolkit.document import Document
from prompt_toolkit.utils import get_cwidth

from raftudp_shell.parsing.texts import visible
from raftudp_shell.reading.prompt.terminal import PromptTerminal

CONTINUATION_PROMPT: Final = "    ...> "
"""The prompt for the further lines of a command, while a quote is open."""
_NEXT_LINE: Final = f"\n{CONTINUATION_PROMPT}"
_ECHO_MAXIMUM: Final = 65_536
"""Maximum length in characters of a pasted line that is echoed whole. A longer one shows only its
end.
"""
_MENU_ROWS: Final = 12
_ERASE_BELOW = "\x1b[J"
_CLEAR = "\x1b[H\x1b[2J"
_SAVE_CURSOR = "\x1b7"
_RESTORE_CURSOR = "\x1b8"
_BOLD = "1"
_FAINT = "2"
_REVERSE = "7"
_CYAN = "36"
_GREY = "90"


class PromptView(NamedTuple):
    """What the line editor draws: the prompt, the edited line, a hint and a completion menu."""

    prompt: str
    document: Document
    hint: str | None = None
    menu: CompletionState | None = None
    page: int = 0
    """The page of the completion menu to show while no entry is selected. It counts from 0, and
    wraps around after the last page.
    """


class PromptDisplay:
    """Draws and updates the part of the screen that begins at the current prompt."""

    def __init__(self, terminal: PromptTerminal) -> None:
        self._terminal = terminal
        has_colour = not os.environ.get("NO_COLOR")
        self._name_style, self._help_style = (_CYAN, _GREY) if has_colour else (_BOLD, _FAINT)
        self._forget()

    def _forget(self) -> None:
        self._shown = ""
        """The prompt and the edited line as they are on the screen now, without hint and menu."""
        self._cursor = 0
        """The position of the cursor, as an index into `_shown`."""
        self._columns = 0
        """The terminal's width in columns when the prompt was last printed, or 0 before that. It is
        used to detect a resize.
        """
        self._is_decorated = False
        """Whether the screen shows more than the edited line, such as a hint or a completion menu,
        which the next update must erase.
        """
        self._menu: CompletionState | None = None

    def clear(self) -> None:
        self._terminal.write("\n" if self._terminal.is_dumb else _CLEAR)
        self._forget()

    def finish(self, prompt: str, text: str, *, is_entered: bool = False) -> None:
        """Leave the line on the screen, without hint and menu, and go to the next row."""
        view = PromptView(prompt, Document(text))
        try:
            if self._terminal.has_echo:
                line, _ = self._visible_part(view)
                self._terminal.write(self._change_to(prompt, line))
            else:
                self.draw(view)
            if self._terminal.has_echo or not is_entered:
                self._terminal.write("\n")
        finally:
            self._forget()

    def draw(self, view: PromptView) -> None:
        """Update the screen."""
        terminal = self._terminal
        if not terminal.has_echo:
            prompts = view.prompt + CONTINUATION_PROMPT * view.document.text.count("\n")
            terminal.write(prompts[len(self._shown) :])
            self._shown = prompts
            return

        before, after = self._visible_part(view)
        line = before + after
        out = self._change_to(view.prompt, line)
        is_new_menu = view.menu is not None and view.menu is not self._menu

        if terminal.is_dumb:
            if is_new_menu:
                out += "\n".join(["", *self._menu_rows(view, None), line])
            out += "\b" * get_cwidth(after)
        elif self._fits(line):
            end = self._position(line)
            row, column = end
            if column == 0:
                out += " \b"  # a terminal wraps only at the next character

            menu_height = min(_MENU_ROWS, terminal.size.lines - row - 2)
            menu = self._menu_rows(view, menu_height)
            hint = _cut(view.hint or "", terminal.size.columns - column - 1)
            out += self._styled(hint, self._help_style)
            out += "".join(f"\n{text}" for text in menu)

            place = row, column + get_cwidth(hint)
            if menu:
                out = f"{out}\r"
                place = (row + len(menu), 0)
                if is_new_menu:  # scripts expect the prompt after a list, as readline prints it
                    out += _move(place, end=(0, 0)) + line
                    if column == 0:
                        out += " \b"
                    place = end

            out += _move(place, self._position(before)) + self._selection(view, before, after)
            self._is_decorated = bool(hint or menu or view.document.selection or column == 0)

        self._cursor = len(before)
        self._shown = line
        self._menu = view.menu
        terminal.write(out)  # last, because a script may answer it with a signal

    def _selection(self, view: PromptView, before: str, after: str) -> str:
        """The output that highlights the selected text, which begins or ends at the cursor."""
        document = view.document
        start, end = document.selection_range()
        if start == end:
            return ""

        length = len(_printed(document.text[start:end]))
        if start == document.cursor_position:
            head = before
            selected = after[:length]
        else:
            head = before[:-length]
            selected = before[-length:]

        move = _move(self._position(before), self._position(head))
        return f"{_SAVE_CURSOR}{move}{self._styled(selected, _REVERSE)}{_RESTORE_CURSOR}"

    def _visible_part(self, view: PromptView) -> tuple[str, str]:
        """Return the texts to show before and after the cursor.

        Text that is appended to the line usually scrolls the screen. After other edits of a line
        that is larger than the screen, only the part around the cursor is shown.
        """
        text = view.document.text
        cursor = view.document.cursor_position
        is_at_end = cursor == len(text)
        if is_at_end and (cursor <= _ECHO_MAXIMUM or not self._fits(self._shown)):
            line = view.prompt + _printed(text)
            if line.startswith(self._shown) or self._terminal.is_dumb:
                return line, ""

        radius = self._terminal.size.columns * self._terminal.size.lines
        while True:
            start = max(0, cursor - radius)
            end = cursor + radius
            start_mark = "..." if start else ""
            end_mark = "..." if end < len(text) else ""

            before = view.prompt + start_mark + _printed(text[start:cursor])
            after = _printed(text[cursor:end]) + end_mark
            if not radius or self._fits(before + after):
                return before, after
            radius = radius * 3 // 4

    def _change_to(self, prompt: str, line: str) -> str:
        """Return the terminal output that replaces the displayed line, hint and menu by `line`, and
        leaves the cursor at its end.
        """
        shown = self._shown
        was_decorated = self._is_decorated
        self._is_decorated = False
        self._columns = self._columns or self._terminal.size.columns

        if line.startswith(shown) and self._cursor == len(shown) and not was_decorated:
            return line[len(shown) :]
        if not self._fits(shown):
            return f"\n{line}"  # the cursor can't go back to its beginning

        head, last_break, _ = shown.rpartition(_NEXT_LINE)
        earlier_lines = head + last_break if last_break else prompt
        kept = next(
            text
            for text in (earlier_lines, prompt, "")
            if shown.startswith(text) and line.startswith(text)
        )

        if self._terminal.is_dumb:
            cursor_width = get_cwidth(shown[len(kept) : self._cursor])
            width = get_cwidth(shown[len(kept) :])
            erase = "\b" * cursor_width  # back to the end of what is kept
            erase += " " * width + "\b" * width
        else:
            if self._terminal.size.columns != self._columns:
                kept = ""  # the resize may have moved the prompt off the screen
            # Count from the margin, because terminals differ in the width of emoji.
            row, _ = self._position(shown[: self._cursor])
            erase = "\r" + _move((row, 0), self._position(kept)) + _ERASE_BELOW
            self._columns = self._terminal.size.columns
        return erase + line[len(kept) :]

    def _fits(self, line: str) -> bool:
        """Whether `line` fits on the screen (in one row on a dumb terminal), so that the cursor can
        reach all of it.
        """
        columns, rows = self._terminal.size
        if self._terminal.is_dumb:
            rows = 1
        if len(line) >= columns * rows:
            return False

        last_row, _ = self._position(line)
        return last_row < rows

    def _position(self, text: str) -> tuple[int, int]:
        """Return the cursor's row and column after the terminal has printed and wrapped `text`."""
        row = 0
        column = 0
        columns = self._terminal.size.columns
        for character in re.sub(r"\x1b\[[0-9;]*m", "", text):  # a user's prompt may have colours
            width = get_cwidth(character)
            if character == "\n" or column + width > columns:
                row += 1
                column = 0
            column += width

        return (row + 1, 0) if column >= columns else (row, column)

    def _menu_rows(self, view: PromptView, height: int | None) -> Sequence[str]:
        """Return the rows of one page of the menu, or all rows if `height` is None."""
        if view.menu is None or (height is not None and height < 1):
            return []

        choices = view.menu.completions
        selected = view.menu.complete_index
        height = height or len(choices)
        columns = self._terminal.size.columns - 1
        pages = range(0, len(choices), height)
        page = view.page % len(pages) if selected is None else selected // height
        first = pages[page]

        names = [_cut(f"  {visible(choice.display_text)}", columns) for choice in choices]
        width = min(columns, max(map(get_cwidth, names)) + 2)
        rows = []
        for number, name in enumerate(names[first : first + height], first):
            style = _REVERSE if number == selected else self._name_style
            help_text = _cut(choices[number].display_meta_text, columns - width)
            padded = name + " " * (width - get_cwidth(name))
            rows.append(self._styled(padded, style) + self._styled(help_text, self._help_style))

        if len(pages) > 1:
            more = f"  {first + 1}-{first + len(rows)} of {len(choices)}. Tab: more, Down: select"
            rows.append(self._styled(_cut(more, columns), self._help_style))
        return rows

    def _styled(self, text: str, style: str) -> str:
        return f"\x1b[{style}m{text}\x1b[m" if text and not self._terminal.is_dumb else text


def _printed(text: str) -> str:
    return _NEXT_LINE.join(map(visible, text.split("\n")))


def _cut(text: str, columns: int) -> str:
    """Shorten a text to a width, at a space if it has one."""
    if get_cwidth(text) <= columns:
        return text

    text = text[: max(0, columns)]
    while text and get_cwidth(text) > columns - len("..."):
        text = text[:-1]
    if not text:
        return ""

    separator = " [" if " [" in text else " "
    whole_words = text[: text.rfind(separator) + 1]
    kept = whole_words if whole_words.strip() else text
    return f"{kept}..."


def _move(start: tuple[int, int], end: tuple[int, int]) -> str:
    """The sequences that move the cursor from one row and column to another."""
    start_row, start_column = start
    end_row, end_column = end
    down = end_row - start_row
    right = end_column - start_column

    steps = ((-down, "A"), (down, "B"), (right, "C"), (-right, "D"))
    return "".join(f"\x1b[{count}{direction}" for count, direction in steps if count > 0)
